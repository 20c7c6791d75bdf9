//! Decides how long a linearizable read must wait for transactions across keyspaces.
//!
//! A transaction that has locked a key here may have been acknowledged already, so a linearizable read must
//! wait until this keyspace has applied that transaction's decision.
//!
//! A read of one key waits only for the transaction that held the key's lock when the read first checked it.
//! A transaction that locks the key later was still undecided when the read began, and the key cannot change
//! while it is locked. So the read can be ordered just before that later transaction.
//!
//! A read of several keys waits until none of them is locked. Otherwise the read could miss a transaction's
//! write to one key, and yet see a later write to another key, even though that write began after the
//! transaction was acknowledged.

use alloc::vec::Vec;

use quorate_commit::{Span, TxnId, Work};
use quorate_kv::{Range, Storage, Txn};

use crate::spans::{span, txn_work};
use crate::state::Keyspace;

/// Tracks one read's wait for locks. Once the read's commit index is confirmed, the host checks whether the
/// read is blocked, and checks again whenever entries have been applied. As soon as the read is not blocked,
/// the host must answer it before the state changes.
#[derive(Clone, Copy, Debug, Default)]
pub struct LockWait {
    /// For a read of one key: the transaction that held the key's lock when the read first checked it.
    holder: Option<TxnId>,
}

impl LockWait {
    pub fn is_range_blocked<S: Storage>(&mut self, state: &Keyspace<S>, range: &Range) -> bool {
        self.is_blocked(state, || Work { reads: Vec::from([span(&range.range)]), ..Work::default() })
    }

    /// Returns true if the read-only `txn` must wait for the locks of a transaction across keyspaces.
    pub fn is_txn_blocked<S: Storage>(&mut self, state: &Keyspace<S>, txn: &Txn) -> bool {
        self.is_blocked(state, || txn_work(txn))
    }

    fn is_blocked<S: Storage>(&mut self, state: &Keyspace<S>, work: impl FnOnce() -> Work) -> bool {
        if !state.site.has_locks() {
            return false;
        }
        if let Some(holder) = self.holder {
            return state.site.has_locks_of(holder);
        }
        let work = work();
        let holder = state.site.holder(&work);
        let is_one_key = work.reads.iter().all(|span| matches!(span, Span::Key(_)) && *span == work.reads[0]);
        self.holder = holder.filter(|_| is_one_key);
        holder.is_some()
    }
}
