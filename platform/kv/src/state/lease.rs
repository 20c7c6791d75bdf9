//! Leases and their attached keys (`docs/etcd/reference.md`, Leases).
//!
//! The replicated state has no clock: it stores a lease's granted time to live, but not the remaining time.
//! The leader's host decides *when* a lease has expired, and then proposes to revoke it.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use bytes::Bytes;

use super::State;
use super::write::Change;
use crate::Error;
use crate::outcome::Outcome;
use crate::record::LeaseId;
use crate::span::Span;
use crate::storage::Storage;

/// The maximum time to live in seconds.
pub const MAX_TTL: i64 = 9_000_000_000;

/// Returns the time to live that is granted if a client asks for `asked` seconds. The result is never less
/// than `least`.
///
/// # Errors
/// Returns [`Error::LeaseTtlTooLarge`] if `asked` exceeds [`MAX_TTL`].
pub fn clamp_ttl(asked: i64, least: i64) -> Result<i64, Error> {
    if asked > MAX_TTL { Err(Error::LeaseTtlTooLarge) } else { Ok(asked.max(least)) }
}

#[derive(Clone, Debug, Default)]
pub struct Lease {
    ttl: i64,
    keys: BTreeSet<Box<[u8]>>,
}

impl Lease {
    pub fn ttl(&self) -> i64 {
        self.ttl
    }

    pub fn keys(&self) -> &BTreeSet<Box<[u8]>> {
        &self.keys
    }
}

/// A lease and its keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseView {
    /// The granted time to live in seconds.
    pub ttl: i64,
    /// The attached keys, ascending.
    pub keys: Vec<Bytes>,
}

impl<S: Storage> State<S> {
    /// Rebuilds the leases from their stored ids and TTLs. Finds each lease's attached keys in the index.
    pub(super) fn rebuild_leases(&mut self, stored: Vec<(LeaseId, i64)>) {
        let mut leases: BTreeMap<LeaseId, Lease> =
            stored.into_iter().map(|(id, ttl)| (id, Lease { ttl, keys: BTreeSet::new() })).collect();
        if !leases.is_empty() {
            self.each_live(Span::ALL, |key, head| {
                if head.lease != 0
                    && let Some(lease) = leases.get_mut(&head.lease)
                {
                    lease.keys.insert(key.into());
                }
                true
            });
        }
        self.leases = leases;
    }

    /// Returns a lease, if it exists.
    pub fn lease(&self, id: LeaseId) -> Option<LeaseView> {
        let lease = self.leases.get(&id)?;
        let keys = lease.keys.iter().map(|key| Bytes::copy_from_slice(key)).collect();
        Some(LeaseView { ttl: lease.ttl, keys })
    }

    /// Returns all leases in ascending order of id, with their granted time to live in seconds.
    pub fn leases(&self) -> impl Iterator<Item = (LeaseId, i64)> {
        self.leases.iter().map(|(id, lease)| (*id, lease.ttl))
    }

    /// Returns the granted time to live of a lease in seconds, if it exists.
    pub fn lease_ttl(&self, id: LeaseId) -> Option<i64> {
        self.leases.get(&id).map(|lease| lease.ttl)
    }

    pub(super) fn lease_grant(&mut self, id: LeaseId, ttl: i64) -> Result<Outcome, Error> {
        if id == 0 {
            return Err(Error::LeaseNotFound);
        }
        if ttl > MAX_TTL {
            return Err(Error::LeaseTtlTooLarge);
        }
        if self.leases.contains_key(&id) {
            return Err(Error::LeaseExists);
        }
        self.discard_load();
        self.leases.insert(id, Lease { ttl, keys: BTreeSet::new() });
        self.storage.put_lease(id, ttl);
        Ok(Outcome::LeaseGrant { id, ttl })
    }

    /// Revokes a lease and deletes its keys in ascending order, all in one revision.
    pub(super) fn lease_revoke(&mut self, id: LeaseId, change: &mut Change) -> Result<Outcome, Error> {
        let lease = self.leases.remove(&id).ok_or(Error::LeaseNotFound)?;
        for key in lease.keys {
            self.delete(key.into(), change);
        }
        self.storage.remove_lease(id);
        Ok(Outcome::LeaseRevoke)
    }

    /// Moves a key from one lease to another; 0 means no lease.
    pub(super) fn move_lease(&mut self, key: &[u8], from: LeaseId, to: LeaseId) {
        if from == to {
            return;
        }
        if from != 0
            && let Some(lease) = self.leases.get_mut(&from)
        {
            lease.keys.remove(key);
        }
        if to != 0
            && let Some(lease) = self.leases.get_mut(&to)
        {
            lease.keys.insert(key.into());
        }
    }
}
