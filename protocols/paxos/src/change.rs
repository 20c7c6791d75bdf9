//! Changing the membership.
//!
//! As in the other protocols, a change of voters takes two entries. The first makes the membership joint.
//! Once it is chosen, the second entry ends the joint membership. Each entry is in force from the moment its
//! slot is filled. A change that affects only learners takes one entry.
//!
//! Paxos needs two more rules, because its slots are filled in any order, and because accepted values are
//! never truncated:
//!
//! * **A membership is proposed only when everything before it is chosen** ([`Rules::may_change`]); proposals
//!   that arrive meanwhile are held back, for one round trip. Otherwise one acceptor might accept a
//!   membership far ahead in the log, and a new leader might not find it in phase 1. Many changes later, when
//!   the log has grown to that slot, that obsolete membership could take effect, although its quorums
//!   intersect none of the present ones. With the rule, a slot that holds a membership proves that all
//!   earlier slots were chosen when that membership was proposed. So the memberships found in a log, chosen
//!   or not, always form one sequence of changes. (Lamport, Malkhi and Zhou, "Reconfiguring a State Machine",
//!   2010, §4, bounds the slots in flight after a change; here no slot before the change may be in flight.)
//! * **A joint membership ends only when enough of the incoming voters have the whole log up to its entry.**
//!   Having that entry alone is not enough. Afterwards phase 1 no longer asks the outgoing voters, so the
//!   incoming voters must be able to report every slot. (Raft gets this from its consistency check.)

use alloc::vec::Vec;
use bytes::Bytes;

use quorate_protocol::{DropReason, Effect, Entry, EntryKind, Membership, Peer};

use crate::core::{Out, Paxos, RoleState};
use crate::message::Body;
use crate::rules::Rules;

impl<R: Rules> Paxos<R> {
    /// Begins a membership change to `target`, if that is possible now.
    pub(crate) fn change(&mut self, target: &Membership, out: Out) {
        let commit = self.node.commit;
        let RoleState::Leader(leader) = &mut self.state else { return };
        if commit >= leader.caught_up
            && self.members.since() <= commit
            && leader.change.is_none()
            && !leader.transfer.is_active()
            && let Some(next) = self.members.current().next_towards(target, R::enter_joint)
        {
            leader.change = Some(next);
            self.advance_change(out);
        }
    }

    /// Proposes the pending membership change if that is allowed now, followed by the commands that waited
    /// for it.
    pub(crate) fn advance_change(&mut self, out: Out) {
        let (own, last) = (self.node.id(), self.slots.last().index);
        let RoleState::Leader(leader) = &mut self.state else { return };
        if leader.change.is_none() || !R::may_change(self.node.commit, last, leader.caught_up) {
            return;
        }
        let (current, since) = (self.members.current(), self.members.since());
        if current.is_joint() && !current.has_write_quorum(|node| leader.durable_at(own, node) >= since) {
            return;
        }
        let Some(membership) = leader.change.take() else { return };
        let commands = core::mem::take(&mut leader.held_back).into_iter().map(|(_, data)| data);
        let mut entries = Entry::after(last, self.promised, EntryKind::Config, [membership.to_bytes()]);
        entries.extend(Entry::after(last.next(), self.promised, EntryKind::Command, commands));
        self.put_own(entries, out);
    }

    /// Drops the proposals that were held back for a membership change. Called when the leadership ends.
    /// Proposals from this node's own host are handed back to the host as [`Effect::Dropped`].
    pub(crate) fn drop_held_back(&mut self, out: Out) {
        let RoleState::Leader(leader) = &mut self.state else { return };
        let own = core::mem::take(&mut leader.held_back).into_iter().filter(|(is_own, _)| *is_own);
        let proposals: Vec<Bytes> = own.map(|(_, data)| data).collect();
        if !proposals.is_empty() {
            out.push(Effect::Dropped { proposals, reason: DropReason::NoLeader });
        }
    }

    /// Makes a leader track the new members as peers. Former members stay peers until their removal is
    /// chosen.
    pub(crate) fn add_peers(&mut self) {
        let next = self.slots.last().index;
        if let RoleState::Leader(leader) = &mut self.state {
            leader.add_peers(self.node.id(), self.members.current(), || Peer::new(next));
        }
    }

    /// Does nothing until the current membership is chosen. Then, if that membership is joint, schedules the
    /// entry that ends the joint phase. Otherwise removes the peers that are no longer members.
    pub(crate) fn on_membership_committed(&mut self, out: Out) {
        if self.members.since() > self.node.commit {
            return;
        }
        let membership = self.members.current();
        let RoleState::Leader(leader) = &mut self.state else { return };
        if membership.is_joint() {
            leader.change = Some(membership.leave_joint());
            return;
        }
        let (removed, round) = (leader.remove_peers(membership), leader.reads.round());
        let remains = membership.is_voter(self.node.id());
        for (id, peer) in removed {
            // The last message to a removed member tells it that its removal is chosen.
            let commit = self.node.commit.min(peer.matched);
            self.send(id, Body::Heartbeat { commit, round }, self.node.meta_seq, out);
        }
        match remains {
            // Pending reads may have been waiting only for a removed member, so check the quorum again.
            true => self.confirm_read_round(out),
            false => self.follow(None, out),
        }
    }
}
