//! The state machine of a keyspace: etcd's store ([`State`]), and its part in transactions across keyspaces
//! ([`Site`](quorate_commit::Site)). And where the replicas of keyspaces ought to be ([`placement`]).
//!
//! Both change by entries of the keyspace's log only. An entry has a command of a client, or a record of atomic commit.
//!
//! A prepared transaction has locked what it reads and writes, until the decision. Commands that touch any of that wait, in the
//! order of the log, and are carried out with the entry that brings the decision: on every replica alike. They are not refused,
//! since etcd's clients know no such error. Reads are the host's to hold back ([`Keyspace::is_locked_for`]). A keyspace without
//! such transactions pays a comparison for each command.
//!
//! # Invariants
//!
//! 1. The same entries give the same state, to the byte, also on a replica that began with an image.
//! 2. No command changes what a prepared transaction has locked, nor overtakes a waiting one that touches the same keys.
//! 3. Each command is carried out once.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod data;
pub mod placement;
mod spans;

use alloc::vec::Vec;
use core::ops::{Deref, DerefMut};

use bytes::Bytes;
use quorate_commit::{Config, Effects, Event, Record, Site, SiteId, Work};
use quorate_kv::{Applied, Command, Principal, Range, State, Storage, Txn, TxnOutcome};
use quorate_protocol::codec::{Malformed, Reader, Writer};

use data::{BlockedCommands, Data, Waiting};
pub use spans::{txn_work, work};

/// How the host writes what this state machine stores or sends as bytes.
pub trait Codec {
    /// The transaction in the payload of a [`Work`].
    fn decode_txn(payload: &Bytes) -> Option<Txn>;

    /// The result of a transaction at this keyspace, for the client.
    fn encode_result(revision: i64, outcome: TxnOutcome) -> Bytes;

    /// The command of an entry, and whose it is.
    fn decode_command(entry: &Bytes) -> Option<(Principal, Command)>;
}

/// A command that had to wait, and is carried out now.
#[derive(Clone, Debug)]
pub struct UnblockedCommand {
    /// The entry that it came with.
    pub entry: Bytes,
    pub command: Command,
    pub applied: Applied,
}

pub struct Keyspace<S: Storage, C: Codec> {
    site: Site<Data<S, C>>,
}

impl<S: Storage, C: Codec> Keyspace<S, C> {
    /// Restore the state machine from the store.
    ///
    /// # Errors
    /// [`Meta::transactions`](quorate_kv::Meta::transactions) is malformed, or has a command that this release does not know.
    pub fn restore(id: u32, state: State<S>) -> Result<Self, Malformed> {
        let config = Config { close_ticks: 0, ..Config::new(SiteId(id.into())) };
        let saved = state.meta().transactions.clone();
        let site: Site<Data<S, C>> = match saved.is_empty() {
            true => Site::new(config, Data::new(state)),
            false => Site::decode_part(config, &mut Reader::new(saved), |waits: BlockedCommands| {
                waits.complete(state)
            })?,
        };
        let is_known = |waiting: &Waiting| C::decode_command(&waiting.entry).is_some();
        match site.resource().waiting().iter().all(is_known) {
            true => Ok(Keyspace { site }),
            false => Err(Malformed("a waiting command")),
        }
    }

    /// Apply an entry with a command. Returns `None` if it has to wait: then it comes out of [`Keyspace::apply_record`].
    ///
    /// # Panics
    /// As [`State::apply_by`].
    pub fn apply(
        &mut self,
        principal: &Principal,
        index: u64,
        ballot: (u64, u64),
        command: &Command,
        entry: &Bytes,
    ) -> Option<Applied> {
        if self.site.has_locks() || self.site.resource().has_waiting() {
            let work = work(command, self);
            if self.site.conflicts(&work) || self.site.resource().is_behind(&work) {
                self.site.resource_mut().wait(Waiting { entry: entry.clone(), work });
                self.apply_noop(index, ballot);
                return None;
            }
        }
        Some(self.apply_by(principal, index, ballot, command))
    }

    /// Apply an entry with a record of atomic commit. Returns the commands that had waited for it.
    ///
    /// # Panics
    /// As [`State::apply_by`].
    pub fn apply_record(
        &mut self,
        index: u64,
        ballot: (u64, u64),
        record: Record,
        effects: &mut Effects,
    ) -> Vec<UnblockedCommand> {
        self.site.step(Event::Applied(record), effects);
        let mut late = Vec::new();
        while let Some(Waiting { entry, .. }) = self.next_free() {
            // It was decoded before it had to wait, or when the state was restored.
            let (principal, command) = C::decode_command(&entry).expect("a command that is known");
            let applied = self.execute_by(&principal, index, &command);
            late.push(UnblockedCommand { entry, command, applied });
        }
        self.apply_noop(index, ballot);
        late
    }

    /// The first waiting command that neither a lock nor another waiting command holds back.
    fn next_free(&mut self) -> Option<Waiting> {
        let waiting = self.site.resource().waiting();
        let is_free = |at: usize| {
            let work = &waiting[at].work;
            !self.site.conflicts(work) && !data::is_behind(&waiting[..at], work)
        };
        let free = (0..waiting.len()).find(|at| is_free(*at))?;
        Some(self.site.resource_mut().unblock(free))
    }

    /// Step the site with an event other than [`Event::Applied`].
    pub fn step(&mut self, event: Event, effects: &mut Effects) {
        self.site.step(event, effects);
    }

    pub fn site(&self) -> &Site<impl quorate_commit::Resource + use<S, C>> {
        &self.site
    }

    /// Returns true if a prepared transaction may still change what is read: the reader has to wait for the decision.
    pub fn is_locked_for(&self, range: &Range) -> bool {
        self.site.has_locks()
            && self.site.conflicts(&Work { reads: Vec::from([spans::span(&range.range)]), ..Work::default() })
    }

    /// The same for all that a transaction reads.
    pub fn is_locked_for_txn(&self, txn: &Txn) -> bool {
        self.site.has_locks() && self.site.conflicts(&txn_work(txn, Bytes::new()))
    }

    /// The changes that transactions have made since the last call, by revision.
    pub fn take_events(&mut self) -> Vec<(i64, Vec<quorate_kv::Event>)> {
        if self.site.resource().has_events() { self.site.resource_mut().take_events() } else { Vec::new() }
    }

    /// Put everything into the store that a checkpoint must have. Call it before each. Doing this with each entry would cost
    /// stores without transactions, too.
    pub fn save(&mut self) {
        if self.site.is_blank() && !self.site.resource().has_waiting() {
            return;
        }
        let mut out = Writer::new();
        self.site.encode(&mut out);
        self.set_transactions(out.into_bytes());
    }
}

impl<S: Storage, C: Codec> Deref for Keyspace<S, C> {
    type Target = State<S>;

    fn deref(&self) -> &State<S> {
        self.site.resource().state()
    }
}

impl<S: Storage, C: Codec> DerefMut for Keyspace<S, C> {
    fn deref_mut(&mut self) -> &mut State<S> {
        self.site.resource_mut().state_mut()
    }
}
