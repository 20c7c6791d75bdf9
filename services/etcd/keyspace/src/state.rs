//! The replicated state of a keyspace.
//!
//! A prepared transaction locks the keys that it reads or writes, until it is committed or aborted. Commands
//! that touch those keys wait, in log order. They are executed when the log entry with the transaction's
//! decision is applied, identically on every replica. They wait instead of failing because etcd's API has no
//! error for a locked key. Reads do not pass through the log, so the host must delay them itself
//! ([`LockWait`](crate::LockWait)). In a keyspace without prepared transactions, the locking costs only one
//! comparison per command.
//!
//! # Invariants
//!
//! 1. The same entries give the same state, to the byte, even on a replica that started from a snapshot.
//! 2. No command changes a key that a prepared transaction has locked, or overtakes a waiting command that
//!    touches the same keys.
//! 3. Each command is carried out once.
//! 4. From [`READ_ONLY_LEVEL`](crate::READ_ONLY_LEVEL) on, no key or lease changes during the alarm
//!    `CORRUPT`, except by transactions that were prepared before it: other groups may have committed them.
//!    The target of `quorate follow` also takes the writes of that command.

use alloc::vec::Vec;
use core::ops::Deref;

use bytes::Bytes;
use quorate_commit::{Paper, Retirement, Span, Work};
use quorate_group::transactions::group_of;
use quorate_group::{GroupId, Replicated};
use quorate_kv::{Applied, Error, State, Storage};
use quorate_protocol::codec::{Malformed, Reader, Writer};

use crate::quota::is_forbidden;
use crate::request::{Request, decode_request};
use crate::resource::{BlockedCommand, Data};
use crate::spans::work;

/// A command that was carried out, or that the store has refused.
#[derive(Debug)]
pub struct Executed {
    pub request: Request,
    pub applied: Applied,
}

/// The replicated state of a keyspace. See the [module](self).
pub struct Keyspace<S> {
    pub(crate) site: quorate_commit::State<Data<S>>,
}

impl<S: Storage> Keyspace<S> {
    /// Executes a request. Returns `None` if the command has to wait for a transaction's locks;
    /// [`Keyspace::unblock`] then executes it later.
    pub(crate) fn execute(&mut self, index: u64, request: Request, entry: Bytes) -> Option<Executed> {
        let blocked = &self.site.resource().blocked;
        if (self.site.has_locks() || !blocked.is_empty()) && !self.is_forbidden(&request) {
            let work = work(&request.command, self);
            if self.must_wait(&work, blocked) {
                self.site.resource_mut().blocked.push(BlockedCommand { entry, work });
                return None;
            }
        }
        Some(self.run(index, request))
    }

    /// Executes the first blocked command that no longer needs to wait for locks.
    pub(crate) fn unblock(&mut self, index: u64) -> Option<Executed> {
        let blocked = &self.site.resource().blocked;
        let free = (0..blocked.len()).find(|&at| !self.must_wait(&blocked[at].work, &blocked[..at]))?;
        let entry = self.site.resource_mut().blocked.remove(free).entry;
        let request =
            decode_request(entry).expect("it was decoded when it came, or when the state was restored");
        Some(self.run(index, request))
    }

    fn run(&mut self, index: u64, request: Request) -> Executed {
        let applied = match self.is_forbidden(&request) {
            true => Applied { revision: self.revision(), outcome: Err(Error::Corrupt), events: Vec::new() },
            false => self.store_mut().execute_by(&request.principal, index, &request.command),
        };
        Executed { request, applied }
    }

    fn is_forbidden(&self, request: &Request) -> bool {
        is_forbidden(self.meta(), &request.principal, &request.command)
    }

    fn must_wait(&self, work: &Work, ahead: &[BlockedCommand]) -> bool {
        let touches =
            |one: &[Span], two: &[Span]| one.iter().any(|span| two.iter().any(|other| span.overlaps(other)));
        let conflicts = |BlockedCommand { work: before, .. }: &BlockedCommand| {
            touches(&before.writes, &work.writes)
                || touches(&before.writes, &work.reads)
                || touches(&before.reads, &work.writes)
        };
        self.site.conflicts(work) || ahead.iter().any(conflicts)
    }

    pub fn retirement(&self) -> Retirement {
        self.site.retirement()
    }

    /// Returns the coordinators and participants of the transactions that are undecided in this keyspace. A
    /// group may appear more than once.
    pub fn undecided_groups(&self) -> Vec<GroupId> {
        self.site.undecided_sites().map(group_of).collect()
    }

    /// Returns the number of commands that wait for locks.
    pub fn blocked_commands(&self) -> usize {
        self.site.resource().blocked.len()
    }
}

impl<S: Storage> Replicated for Keyspace<S> {
    type Storage = S;

    fn restore(store: State<S>) -> Result<Self, Malformed> {
        let mut saved = Reader::new(store.meta().transactions.clone());
        let mut data = Data { store, blocked: Vec::new(), events: Vec::new() };
        if saved.remaining() == 0 {
            return Ok(Keyspace { site: quorate_commit::State::new(data) });
        }
        data.blocked = saved.list()?;
        Ok(Keyspace { site: quorate_commit::State::decode_with::<Paper>(data, &mut saved)? })
    }

    fn store(&self) -> &State<S> {
        &self.site.resource().store
    }

    fn store_mut(&mut self) -> &mut State<S> {
        &mut self.site.resource_mut().store
    }

    /// Writes the state of transactions across keyspaces to the store, before each checkpoint. Doing so after
    /// each entry instead would slow down even keyspaces that have no transactions.
    fn save(&mut self) {
        if !self.site.is_blank() {
            let mut out = Writer::new();
            self.site.encode(&mut out);
            self.store_mut().set_transactions(out.into_bytes());
        }
    }
}

impl<S: Storage> Deref for Keyspace<S> {
    type Target = State<S>;

    fn deref(&self) -> &State<S> {
        self.store()
    }
}
