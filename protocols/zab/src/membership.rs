//! Changes the membership through a *joint membership*, which needs a quorum of both the old and the new
//! voters.
//!
//! A change of voters takes two entries. The first makes the membership joint. Once it is committed, the
//! second entry switches to the new voters alone. Each entry takes effect on a node as soon as that node
//! appends it. A candidate counts quorums by the last membership in its own history. If that membership is
//! outdated, each of its quorums contains a node with a more up-to-date history, so the candidate cannot
//! lead. (ZooKeeper's own reconfiguration, of 2012, works differently: a quorum of the new configuration
//! acknowledges the history of the old one. Joint memberships are used here because this project's Raft and
//! Paxos use them too.)
//!
//! A change of learners (the papers call them observers) takes one entry. A new leader that inherits a joint
//! membership appends the second entry as soon as an entry of its own epoch is committed. If the new
//! membership excludes the leader, the leader stays in office until that membership is committed, without
//! counting itself in quorums. It then steps down.

use quorate_protocol::{EntryKind, Membership};

use crate::core::{Out, RoleState, Zab};
use crate::message::Body;
use crate::rules::Rules;

impl<R: Rules> Zab<R> {
    /// Begins a membership change to `target`, if that is possible now.
    pub(crate) fn change(&mut self, target: &Membership, out: Out) {
        let committed = (self.node.commit, self.log.round(self.node.commit));
        if matches!(&self.state, RoleState::Leading(leader) if leader.established)
            && !self.is_transferring()
            && target.write_quorum() == 0
            && R::may_change(committed, self.log.members().since(), self.promised.round)
            && let Some(next) = self.log.membership().next_towards(target, R::enter_joint)
        {
            self.append_own(EntryKind::Config, [next.to_bytes()], out);
        }
    }

    /// Acts once the current membership is committed. If it is joint, ends the joint phase. Otherwise removes
    /// the peers that are no longer members.
    pub(crate) fn on_membership_committed(&mut self, out: Out) {
        if self.log.members().since() > self.node.commit {
            return;
        }
        let RoleState::Leading(leader) = &mut self.state else { return };
        let membership = self.log.membership();
        if membership.is_joint() {
            let next = membership.leave_joint().to_bytes();
            return self.append_own(EntryKind::Config, [next], out);
        }
        let removed = leader.remove_peers(membership);
        let remains = membership.is_voter(self.node.id());
        for (id, peer) in removed {
            // The last message to a removed member tells it that its removal is committed.
            let (session, commit) = (peer.extra.number, self.node.commit.min(peer.matched));
            self.send(id, Body::Commit { session, commit }, self.node.meta_seq, out);
        }
        match remains {
            // Pending reads may have been waiting only for a removed member, so check the quorum again.
            true => self.confirm_read_round(out),
            false => self.leave(out),
        }
    }
}
