//! Makes a replica the only voter of its group, without consensus. See
//! [`recovery`](crate::cluster::recovery) for when that is done.

use alloc::vec::Vec;

use quorate_protocol::{Config, Consensus, Entry, EntryKind, Index, LogId, Membership, Random, Recovered};

use super::Orderer;

impl<C: Consensus> Orderer<C> {
    /// Returns true if the replica has its group's state, and `rebuild` has not yet added the entry at
    /// `index` that makes the replica the only voter.
    pub fn needs_rebuild(&self, index: Index) -> bool {
        let status = self.core.status();
        !status.membership.is_empty() && self.applied > Index(0) && status.last.index < index
    }

    /// Treats the log as committed up to its first hole, and adds an entry at `index` that makes this replica
    /// the only voter. A new consensus core starts after that entry. Requests in progress are forgotten. No
    /// write may be in progress, because the new core restarts the sequence numbers of writes.
    ///
    /// Returns the entries to apply, ending with the entry at `index`. Before the next input, the host must
    /// apply them, make the state durable, and then reset the log so that it continues after the last of
    /// these entries. If the member crashes before the state is durable, the rebuild must be repeated.
    pub fn rebuild(&mut self, index: Index, random: Random) -> Vec<Entry> {
        debug_assert!(self.needs_rebuild(index) && !self.is_writing());
        let status = self.core.status();
        let log = self.core.entries(self.applied.next(), status.last.index);
        let ballots = log.iter().map(|entry| entry.id.ballot);
        let ballot = ballots.fold(status.last.ballot.max(status.held.ballot), Ord::max);
        let is_next = |(entry, next): &(Entry, u64)| entry.id.index.0 == *next;
        let mut entries: Vec<Entry> =
            log.into_iter().zip(self.applied.0 + 1..).take_while(is_next).map(|(entry, _)| entry).collect();

        let id = LogId { ballot, index };
        let membership = Membership::new([status.id], []);
        entries.push(Entry { id, kind: EntryKind::Config, data: membership.to_bytes() });
        let recovered = Recovered {
            promised: status.promised,
            joined: ballot,
            base: id,
            applied: id,
            membership,
            ..Recovered::default()
        };
        let config: Config = self.core.config().clone();
        *self = Orderer::new(C::recover(config, recovered, random), self.limits);
        entries
    }
}
