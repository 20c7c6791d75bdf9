//! Changing the membership (Raft paper, §6; Ongaro's dissertation, chapter 4).
//!
//! A change of voters takes two entries. The first makes the membership *joint*: it then needs a quorum of
//! both the old and the new voters. Once that entry is committed, the second switches to the new voters
//! alone. Each entry takes effect on a node as soon as that node appends it. A change of learners alone takes
//! one entry, because no quorum changes. A new leader that inherits a joint membership appends the second
//! entry as soon as the first is committed (etcd issue 12136). If the new membership excludes the leader, the
//! leader stays in office until that membership is committed, without counting itself in quorums. It then
//! steps down (§6, etcd issue 11038).
//!
//! A node that is asked for a vote answers even if it is not a member according to its own log: it may have
//! been made a voter by an entry that it does not have yet (§6: "servers ... accept ... messages from servers
//! not in the current configuration").

use quorate_protocol::{EntryKind, Membership};

use crate::core::{Out, Raft, RoleState};
use crate::message::{Body, Term};
use crate::rules::Rules;

impl<R: Rules> Raft<R> {
    /// Begins a membership change to `target`, if that is possible now.
    pub(crate) fn change(&mut self, target: &Membership, out: Out) {
        let commit = self.node.commit;
        let committed = (commit, Term(self.log.round(commit)));
        if matches!(self.state, RoleState::Leader(_))
            && !self.is_transferring()
            && target.write_quorum() == 0
            && R::may_change(committed, self.log.members().since(), self.term)
            && let Some(next) = self.log.membership().next_towards(target, R::enter_joint)
        {
            self.append_own(EntryKind::Config, [next.to_bytes()], out);
        }
    }

    /// Takes the next step once a membership is committed. The leader ends a joint membership, or else
    /// removes the peers that the new membership excludes.
    pub(crate) fn on_membership_committed(&mut self, out: Out) {
        if self.log.members().since() > self.node.commit {
            return;
        }
        let RoleState::Leader(leader) = &mut self.state else { return };
        let membership = self.log.membership();
        if membership.is_joint() {
            let next = membership.leave_joint().to_bytes();
            return self.append_own(EntryKind::Config, [next], out);
        }
        let (removed, round) = (leader.remove_peers(membership), leader.reads.round());
        let remains = membership.is_voter(self.node.id());
        for (id, peer) in removed {
            // The last message to a removed member tells it that its removal is committed.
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
