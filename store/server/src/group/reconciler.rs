//! Changes the membership in the consensus core to what the members table asks for, one change at a time.
//!
//! The table lists who should vote. Where the core's membership differs, the leader's replica is asked once to change it;
//! the replica remembers the target and repeats the change until it is in force or another node leads. A table that lags
//! behind the log could ask for an old membership. So nothing is asked before everything is applied that the log held when
//! this leadership began; the replica knows how far that was. A leader that is to lose its vote first tries to transfer its
//! leadership: the cluster would otherwise have no leader for an election timeout. If no voter takes over in time, the change
//! is made all the same.

use std::time::{Duration, Instant};

use quorate_group::Input;
use quorate_protocol::{Index, Membership, NodeId, Status};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Until the next check after a change was begun.
const RECHECK_DELAY: Duration = Duration::from_millis(10);

/// How long a leader that is being removed tries to transfer its leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub struct MembershipReconciler {
    /// The members table contains everything up to here.
    applied: Index,
    next_check: Instant,
    /// When this leader began to transfer its leadership because it is being removed.
    transfer_since: Option<Instant>,
}

impl MembershipReconciler {
    pub fn new() -> Self {
        MembershipReconciler { applied: Index(0), next_check: Instant::now(), transfer_since: None }
    }

    /// News of a keyspace can come in another order than it happened.
    pub fn members_applied(&mut self, index: Index) {
        self.applied = self.applied.max(index);
        self.check_now();
    }

    pub fn applied(&self) -> Index {
        self.applied
    }

    /// Make the next [`is_due`](Self::is_due) return true.
    pub fn check_now(&mut self) {
        self.next_check = Instant::now();
    }

    /// A change was begun: check soon whether it is in force.
    pub fn recheck_soon(&mut self) {
        self.next_check = Instant::now() + RECHECK_DELAY;
    }

    /// Returns true once in each interval.
    pub fn is_due(&mut self) -> bool {
        let now = Instant::now();
        let due = now >= self.next_check;
        if due {
            self.next_check = now + CHECK_INTERVAL;
        }
        due
    }

    /// This node does not lead.
    pub fn reset(&mut self) {
        self.transfer_since = None;
    }

    /// What to ask of the leader's replica so that `desired` comes into force, if anything. `pending` is the target that the
    /// replica is working towards; `transfer_target` the voter that would take over.
    pub fn reconcile<M>(
        &mut self,
        status: &Status,
        desired: Membership,
        pending: Option<&Membership>,
        transfer_target: impl FnOnce() -> Option<NodeId>,
    ) -> Option<Input<M>> {
        // A target that the table has gone back on is replaced, too.
        let is_reconciled = *pending.unwrap_or(&status.membership) == desired;
        if is_reconciled || desired.voters().is_empty() {
            return None;
        }
        if desired.is_voter(status.id) || status.membership.is_joint() {
            return Some(Input::Change { target: desired, at: self.applied });
        }
        let since = *self.transfer_since.get_or_insert_with(Instant::now);
        match transfer_target().filter(|_| since.elapsed() < TRANSFER_TIMEOUT) {
            Some(target) => Some(Input::Transfer(target)),
            None => Some(Input::Change { target: desired, at: self.applied }),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::{Ballot, LogId, Role};

    use super::*;

    fn membership(voters: &[u64]) -> Membership {
        Membership::new(voters.iter().copied().map(NodeId), [])
    }

    fn leader(membership: Membership) -> Status {
        let id = LogId::default();
        Status {
            id: NodeId(1),
            role: Role::Leader,
            promised: Ballot { round: 1, node: NodeId(1) },
            leader: Some(NodeId(1)),
            base: id,
            last: id,
            commit: Index(0),
            membership,
            held: id,
            repairing: false,
            peers: Vec::new(),
            timer: (0, 0),
        }
    }

    fn step(
        reconciler: &mut MembershipReconciler,
        status: &Status,
        desired: &[u64],
        pending: Option<&[u64]>,
    ) -> String {
        let pending = pending.map(membership);
        format!("{:?}", reconciler.reconcile::<()>(status, membership(desired), pending.as_ref(), || None))
    }

    #[test]
    fn a_difference_is_reconciled_once() {
        let mut reconciler = MembershipReconciler::new();
        let before = leader(membership(&[1]));
        reconciler.members_applied(Index(7));
        let change = step(&mut reconciler, &before, &[1, 2], None);
        assert!(change.contains("at: Index(7)"), "{change}: the replica learns how current the table is");
        assert!(step(&mut reconciler, &before, &[1, 2], None).starts_with("Some(Change"));
        assert_eq!(step(&mut reconciler, &before, &[1, 2], Some(&[1, 2])), "None", "the change is pending");
        assert_eq!(step(&mut reconciler, &leader(membership(&[1, 2])), &[1, 2], None), "None");
        let replaced = step(&mut reconciler, &before, &[1], Some(&[1, 2]));
        assert!(replaced.starts_with("Some(Change"), "{replaced}: the table has gone back on it");
        assert_eq!(step(&mut reconciler, &before, &[], None), "None", "the table is empty");
    }

    #[test]
    fn news_that_is_overtaken_changes_nothing() {
        let mut reconciler = MembershipReconciler::new();
        for index in [17, 16] {
            reconciler.members_applied(Index(index));
        }
        assert_eq!(reconciler.applied(), Index(17));
    }

    #[test]
    fn a_removed_leader_transfers_its_leadership_first() {
        let mut reconciler = MembershipReconciler::new();
        let before = leader(membership(&[1, 2, 3]));
        let step = |reconciler: &mut MembershipReconciler, target: Option<u64>| {
            let target = || target.map(NodeId);
            format!("{:?}", reconciler.reconcile::<()>(&before, membership(&[2, 3]), None, target))
        };
        assert_eq!(step(&mut reconciler, Some(3)), "Some(Transfer(NodeId(3)))");
        assert!(step(&mut reconciler, None).starts_with("Some(Change"));
        reconciler.transfer_since = Instant::now().checked_sub(TRANSFER_TIMEOUT);
        assert!(step(&mut reconciler, Some(3)).starts_with("Some(Change"), "not for ever");
    }
}
