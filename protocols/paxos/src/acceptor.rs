//! Accepting a leader's proposals (phase 2b), and learning what is chosen.
//!
//! Slots are accepted in any order. An acceptor reports the slots that it has just accepted, and the index up
//! to which it has no holes. It learns what is chosen from the leader's commit index. It commits only the
//! slots that hold *this* leader's proposal, because other slots may hold a different value, accepted under a
//! lesser ballot. Once a slot's value is chosen, every later leader proposes only that value there. So if a
//! follower has missed a chosen value, the leader can send it as an ordinary proposal.

use alloc::vec::Vec;

use quorate_protocol::{Ballot, Effect, Entry, Index, LogId, Membership, NodeId, WriteOp};

use crate::core::{Out, Paxos};
use crate::message::{Body, Message};
use crate::preparing::is_readable;
use crate::rules::Rules;
use crate::slots::same_value;

impl<R: Rules> Paxos<R> {
    pub(crate) fn accept(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        entries: Vec<Entry>,
        commit: Index,
        out: Out,
    ) {
        if !are_proposals(&entries, ballot) {
            return;
        }
        if ballot == self.promised {
            self.heard_leader(from, out);
        }
        let first = entries.first().map_or(Index(0), |entry| entry.id.index);
        let last = entries.last().map_or(Index(0), |entry| entry.id.index);
        let Some(new) = self.unknown(entries) else { return };
        if !self.put(new, out) {
            return;
        }
        self.take_commit(commit, out);
        // Acknowledge only the run of stored slots that begins at `first`. The run may end before `last`:
        // entries too far ahead (`slots::WINDOW`) were dropped, and the message may have had holes.
        let held = |index| index <= self.node.commit || self.slots.ballot(index) == Some(ballot);
        let taken = (first.0..=last.0).take_while(|index| held(Index(*index))).last();
        let (first, upto) = taken.map_or((Index(0), Index(0)), |upto| (first, Index(upto)));
        let body = Body::Accepted { from: first, upto, matched: self.matched };
        out.push(Effect::Send { to: from, message: Message { ballot, body }, after: self.node.seq });
    }

    /// Returns the entries that must be stored. An entry is left out if it is already committed here, already
    /// accepted under the same ballot, or too far ahead. Returns `None` if an entry contradicts a chosen
    /// value.
    fn unknown(&mut self, entries: Vec<Entry>) -> Option<Vec<Entry>> {
        let mut new = entries;
        let mut contradicted = false;
        new.retain(|entry| {
            let held = self.slots.get(entry.id.index);
            let chosen = entry.id.index <= self.node.commit;
            contradicted |= chosen && held.is_some_and(|held| !same_value(held, entry));
            let known = held.is_some_and(|held| held.id.ballot == entry.id.ballot && same_value(held, entry));
            !chosen && !known && self.slots.within(entry.id.index)
        });
        if contradicted {
            self.node.violate("ChosenSafe: a leader proposes another value for what is chosen");
            return None;
        }
        Some(new)
    }

    /// Adopts the leader's commit index, but only up to the slots that are known to hold that leader's
    /// proposals.
    fn take_commit(&mut self, commit: Index, out: Out) {
        let upto = R::follower_commit(commit, self.matched).min(self.slots.dense());
        self.commit_to(upto, out);
    }

    pub(crate) fn heartbeat(&mut self, from: NodeId, commit: Index, round: u64, out: Out) {
        self.heard_leader(from, out);
        self.take_commit(commit, out);
        self.node.lease.promise_to(from);
        let (matched, lost_upto, priority) = (self.matched, self.lost.index, self.node.config.priority);
        let unsure = commit > self.node.commit || self.has_lost_entries();
        let body = Body::HeartbeatReply { round, matched, unsure, lost_upto, priority };
        self.send(from, body, self.node.meta_seq, out);
    }

    /// Handles a snapshot from the leader. Every slot that the snapshot covers is chosen. Entries accepted in
    /// later slots are kept, because they may be chosen too.
    pub(crate) fn snapshot(&mut self, from: NodeId, id: LogId, membership: Membership, out: Out) {
        if !id.can_end_snapshot(u64::MAX) {
            return;
        }
        self.heard_leader(from, out);
        if id.index > self.node.commit && id.index <= self.matched {
            // The slots up to `id` already hold this leader's proposals, so the snapshot is not needed.
            self.commit_to(id.index, out);
        } else if id.index > self.node.commit {
            self.slots.purge(id);
            self.members.install(id.index, membership);
            self.node.commit = id.index;
            self.advance_matched();
            self.on_entries_restored();
            out.push(Effect::InstallSnapshot(id));
            self.node.write(alloc::vec![WriteOp::Purge { id }], out);
        }
        let body = Body::Accepted { from: Index(0), upto: Index(0), matched: self.matched };
        self.send(from, body, self.node.seq, out);
    }
}

/// Returns true if the entries have ascending indexes, are all proposed under `ballot`, and can be decoded.
fn are_proposals(entries: &[Entry], ballot: Ballot) -> bool {
    let mut last = 0;
    entries.iter().all(|entry| {
        let fits = entry.id.ballot == ballot && entry.id.index.0 > last && is_readable(entry);
        last = entry.id.index.0;
        fits
    })
}
