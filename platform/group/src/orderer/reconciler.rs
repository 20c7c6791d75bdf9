//! Changes the membership of a leader's core towards the [`Target`], one change at a time.
//!
//! 1. A new leader notes the last index of its log. The leader acts on a target only if the target was
//!    determined after that index had been applied. An older target could bring back former members, and
//!    those may be switched off. It would not be enough to wait for an entry with the leader's own ballot,
//!    because Multi-Paxos proposes old entries again under the new ballot.
//! 2. Before a change that takes away its own vote, a leader transfers its leadership. Otherwise the group
//!    would have no leader for an election timeout. If no voter takes over in time, the change is made
//!    anyway.
//! 3. Former members remove their replicas once a move is *settled*. A move settles in two steps: the core
//!    must have adopted and committed the target membership, and a quorum must then confirm the leadership.
//!    The confirmation rules out a deposed leader, whose membership may match the target merely because it
//!    has missed a later change.

use quorate_protocol::{Index, Membership, NodeId, Status};

use crate::target::Target;

#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Change the membership. A core may ignore a change or a leadership transfer, so the reconciler repeats
    /// both until they take effect.
    Change(Membership),
    Transfer(NodeId),
    /// Confirm with a linearizable read that this replica still leads, then call [`Reconciler::confirmed`].
    Confirm,
}

#[derive(Debug, Default)]
pub struct Reconciler {
    target: Target,
    /// The log index that this replica had applied when the target membership was determined.
    at: Index,
    leadership: Option<Leadership>,
    /// While a read is confirming the leadership: the round (Raft's term) and the version of the target
    /// membership at the start of that read.
    confirming: Option<(u64, u64)>,
}

#[derive(Debug, Default)]
struct Leadership {
    round: u64,
    /// The last index of the log when this leadership began.
    first: Index,
    /// The last index of the log when the core's membership was first seen to match the desired one.
    reached: Option<Index>,
    /// The tick at which this leader first tried to transfer its leadership.
    transfer_since: Option<u64>,
    /// The version of the last target membership that the group is confirmed to have reached.
    settled: Option<u64>,
}

impl Reconciler {
    pub fn set_target(&mut self, target: Target, at: Index) {
        self.at = self.at.max(at);
        if target.version >= self.target.version {
            self.target = target;
        }
    }

    pub fn has_observers(&self) -> bool {
        self.target.has_observers
    }

    /// Returns the round in which this replica leads.
    pub fn round(&self) -> Option<u64> {
        self.leadership.as_ref().map(|leadership| leadership.round)
    }

    /// Sets the round in which this replica leads, if any. `last` returns the last index of the log.
    pub fn set_round(&mut self, round: Option<u64>, last: impl FnOnce() -> Index) {
        if round != self.round() {
            self.leadership = round.map(|round| Leadership { round, first: last(), ..Leadership::default() });
        }
    }

    /// Returns true if this replica leads, and needs neither to change the membership nor to confirm its
    /// leadership.
    pub fn is_done(&self) -> bool {
        let has_reached = self.leadership.as_ref().is_some_and(|leadership| leadership.reached.is_some());
        has_reached && (!self.target.is_moving || self.settled().is_some())
    }

    /// Returns the version of the target membership if the move to that target has settled.
    pub fn settled(&self) -> Option<u64> {
        self.leadership.as_ref()?.settled.filter(|version| *version == self.target.version)
    }

    pub fn confirmed(&mut self, is_confirmed: bool) {
        if let Some((round, version)) = self.confirming.take().filter(|_| is_confirmed)
            && let Some(leadership) = self.leadership.as_mut().filter(|leadership| leadership.round == round)
        {
            leadership.settled = Some(version);
        }
    }

    pub fn reconcile(&mut self, status: &Status, now: u64, transfer_ticks: u64) -> Option<Action> {
        let needs_read = self.target.is_moving && self.settled().is_none() && self.confirming.is_none();
        let leadership = self.leadership.as_mut().filter(|leadership| self.at >= leadership.first)?;
        let present = &status.membership;
        if self.target.is_reached(present) {
            leadership.transfer_since = None;
            let is_committed = status.commit >= *leadership.reached.get_or_insert(status.last.index);
            return (is_committed && needs_read && !self.target.has_lagging_learner(status)).then(|| {
                self.confirming = Some((leadership.round, self.target.version));
                Action::Confirm
            });
        }
        leadership.reached = None;
        let next = self.target.next_membership(status);
        if next == *present || next.voters().is_empty() || present.is_joint() {
            return None;
        }
        let successor = self.target.successor(present, &status.peers);
        // After a quorum check, no peer is active until it has answered the next heartbeat.
        let awaits_answers = !status.peers.is_empty() && status.peers.iter().all(|peer| !peer.active);
        if !next.is_voter(status.id)
            && (successor.is_some() || awaits_answers)
            && now < *leadership.transfer_since.get_or_insert(now) + transfer_ticks
        {
            return successor.map(Action::Transfer);
        }
        Some(Action::Change(next))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::target::tests::{leader, members, target};

    fn leading(target: Target) -> Reconciler {
        let mut reconciler = Reconciler::default();
        reconciler.set_round(Some(1), || Index(7));
        reconciler.set_target(target, Index(7));
        reconciler
    }

    #[test]
    fn a_target_that_is_empty_or_overtaken_changes_nothing() {
        let status = leader(&[], &[500, 500]);
        assert_eq!(leading(target(&[])).reconcile(&status, 0, 30), None);
        let mut later = target(&[1, 2]);
        later.version = 9;
        let mut reconciler = leading(later);
        reconciler.set_target(target(&[1, 3]), Index(6));
        assert_eq!(reconciler.reconcile(&status, 0, 30), Some(Action::Change(members(&[1, 2], &[]))));
    }

    #[test]
    fn a_removed_leader_transfers_its_leadership_first() {
        let (mut reconciler, change) =
            (leading(target(&[2, 3])), Some(Action::Change(members(&[2, 3], &[]))));
        assert_eq!(reconciler.reconcile(&leader(&[], &[]), 0, 30), change, "nobody answers");
        let status = leader(&[], &[499, 500]);
        assert_eq!(reconciler.reconcile(&status, 40, 30), Some(Action::Transfer(NodeId(3))));
        assert_eq!(reconciler.reconcile(&status, 70, 30), change, "not for ever");
    }

    #[test]
    fn a_move_settles_once_it_is_committed_and_the_leadership_is_confirmed() {
        let mut moving = target(&[1, 2, 3]);
        (moving.is_moving, moving.version) = (true, 9);
        let (mut reconciler, status) = (leading(moving), leader(&[], &[500, 500]));
        assert_eq!(reconciler.reconcile(&Status { commit: Index(499), ..status.clone() }, 0, 30), None);
        for (is_confirmed, settled) in [(false, None), (true, Some(9))] {
            assert_eq!(reconciler.reconcile(&status, 0, 30), Some(Action::Confirm));
            reconciler.confirmed(is_confirmed);
            assert_eq!(reconciler.settled(), settled);
        }
        reconciler.set_round(Some(2), || Index(500));
        assert_eq!(reconciler.settled(), None);
    }
}
