//! Permissions of commands and reads (`docs/etcd/reference.md`, Users and roles).
//!
//! A command is checked when it is applied. A read is checked against the same state that it reads, so the
//! permissions cannot change between the check and the read. While authentication is off, either check costs
//! one comparison.

use alloc::sync::Arc;

use quorate_directory::{Directory, levels};

use super::State;
use crate::Error;
use crate::auth::{Access, Auth, Principal};
use crate::command::{Command, Op, Range, Txn};
use crate::outcome::{RangeOutcome, TxnOutcome};
use crate::record::LeaseId;
use crate::storage::Storage;

impl<S: Storage> State<S> {
    /// Returns true if the keyspaces without users of their own require those of this one, which must be the
    /// default keyspace.
    pub fn closes_keyspaces(&self) -> bool {
        let is_closing = |directory: &Directory| directory.are_keyspaces_closed(self.meta.level);
        self.meta.auth.is_enabled()
            && self.meta.directory.as_deref().map_or_else(|| is_closing(&Directory::default()), is_closing)
    }

    /// Prepares the rise to `level`. Below level 8, only the event log tells that an operator has opened the
    /// keyspaces.
    pub(super) fn keep_keyspaces_open(&mut self, level: u32) {
        if self.meta.level >= levels::CLOSED_KEYSPACES || level < levels::CLOSED_KEYSPACES {
            return;
        }
        let mut events = self.meta.events.iter().flat_map(|log| log.iter());
        let last = events.rfind(|(_, event)| event.action == "auth keyspaces");
        let was_opened = last.is_some_and(|(_, event)| event.detail == "open" && !event.is_uncertain);
        if let Some(directory) =
            self.meta.directory.as_mut().filter(|it| was_opened && !it.has_closed_keyspaces())
        {
            Arc::make_mut(directory).open_keyspaces();
        }
    }

    /// Executes [`State::range`] on behalf of a principal.
    ///
    /// # Errors
    /// Fails if the principal may not read the range, or if [`State::range`] fails.
    pub fn range_by(&self, principal: &Principal, query: &Range) -> Result<RangeOutcome, Error> {
        self.meta.auth.access(principal)?.read(&query.range)?;
        self.range(query)
    }

    /// Executes [`State::txn_read`] on behalf of a principal.
    ///
    /// # Errors
    /// Fails if the principal lacks a permission that either branch needs, or if [`State::txn_read`] fails.
    pub fn txn_read_by(&self, principal: &Principal, txn: &Txn) -> Result<TxnOutcome, Error> {
        self.meta.auth.access(principal)?.txn(txn)?;
        self.txn_read(txn)
    }

    /// Checks that a principal may execute a command now.
    ///
    /// # Errors
    /// Fails if the principal lacks a permission that the command needs.
    pub fn check_command(&self, principal: &Principal, command: &Command) -> Result<(), Error> {
        self.check_command_under(&self.meta.auth, principal, command)
    }

    /// Like [`check_command`](Self::check_command), but checks against `auth`, not the state's own users.
    ///
    /// # Errors
    /// Fails if the principal lacks a permission that the command needs.
    pub fn check_command_under(
        &self,
        auth: &Auth,
        principal: &Principal,
        command: &Command,
    ) -> Result<(), Error> {
        if !auth.is_enabled() {
            return Ok(());
        }
        auth.check_command(principal, command)?;
        match command {
            Command::Put(put) => self.check_lease_keys(auth.access(principal)?, put.lease),
            Command::Txn(txn) => self.check_leases_of(auth.access(principal)?, txn),
            Command::LeaseRevoke { id } => self.check_lease_write_under(auth, principal, *id),
            _ => Ok(()),
        }
    }

    /// Checks that a principal may renew or revoke a lease: it must be allowed to write all keys that the
    /// lease holds.
    ///
    /// # Errors
    /// Fails unless the principal may write all of these keys.
    pub fn check_lease_write(&self, principal: &Principal, id: LeaseId) -> Result<(), Error> {
        self.check_lease_write_under(&self.meta.auth, principal, id)
    }

    /// Like [`check_lease_write`](Self::check_lease_write), but checks against `auth`, not the state's users.
    ///
    /// # Errors
    /// Fails unless the principal may write all of the lease's keys.
    pub fn check_lease_write_under(
        &self,
        auth: &Auth,
        principal: &Principal,
        id: LeaseId,
    ) -> Result<(), Error> {
        auth.check_writer(principal)?;
        match self.leases.get(&id) {
            Some(lease) if !lease.keys().is_empty() => auth.access(principal)?.write_all(lease.keys()),
            _ => Ok(()),
        }
    }

    /// Checks that a principal may see the keys that a lease holds.
    ///
    /// # Errors
    /// Fails unless the principal may read all of these keys.
    pub fn check_lease_read(&self, principal: &Principal, id: LeaseId) -> Result<(), Error> {
        self.check_lease_read_under(&self.meta.auth, principal, id)
    }

    /// Like [`check_lease_read`](Self::check_lease_read), but checks against `auth`, not the state's users.
    ///
    /// # Errors
    /// Fails unless the principal may read all of the lease's keys.
    pub fn check_lease_read_under(
        &self,
        auth: &Auth,
        principal: &Principal,
        id: LeaseId,
    ) -> Result<(), Error> {
        auth.check_known(principal)?;
        match self.leases.get(&id) {
            Some(lease) if !lease.keys().is_empty() => auth.access(principal)?.read_all(lease.keys()),
            _ => Ok(()),
        }
    }

    /// Checks that a put may attach its key to a lease: the principal must be allowed to write all keys that
    /// are already attached. Revoking the lease needs the same permission.
    fn check_lease_keys(&self, access: Access<'_>, id: LeaseId) -> Result<(), Error> {
        self.leases.get(&id).map_or(Ok(()), |lease| access.write_all(lease.keys()))
    }

    fn check_leases_of(&self, access: Access<'_>, txn: &Txn) -> Result<(), Error> {
        txn.success.iter().chain(&txn.failure).try_for_each(|op| match op {
            Op::Put(put) => self.check_lease_keys(access, put.lease),
            Op::Txn(nested) => self.check_leases_of(access, nested),
            _ => Ok(()),
        })
    }
}
