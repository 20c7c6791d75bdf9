//! Reads by lease (Raft §8; Ongaro's dissertation §6.4.1).
//!
//! A voter that answers a heartbeat promises to refuse other candidates for an election timeout. As long as
//! the promises of a quorum last, no other node can have been elected, and the leader may serve reads at
//! once. The leader counts its lease from the tick in which it *sent* the heartbeat.
//!
//! A promise stays in force when the leader is deposed, and when the voter restarts. A restarted voter does
//! not know whether it has given a promise, so it refuses all candidates for a whole election timeout.
//!
//! Each consensus protocol decides how many ticks a lease lasts, and what a promise forbids.

use alloc::collections::VecDeque;
use core::hash::{Hash, Hasher};

use crate::contract::Config;
use crate::ids::NodeId;

/// The maximum number of heartbeat rounds that are remembered. A lease that depends on an older round has
/// long expired.
const MAX_ROUNDS: usize = 64;

/// The leader's side of a read lease, under which it serves reads without a round of heartbeats.
#[derive(Clone, Debug, Default, Hash)]
pub struct Lease {
    /// The number of each recent heartbeat round, and the tick in which it was sent.
    sent: VecDeque<(u64, u64)>,
    revoked: bool,
}

impl Lease {
    /// Records that a round of heartbeats was sent.
    pub fn sent(&mut self, round: u64, tick: u64) {
        if self.sent.len() == MAX_ROUNDS {
            self.sent.pop_front();
        }
        self.sent.push_back((round, tick));
    }

    /// Gives up the read lease for the rest of this leadership.
    pub fn revoke(&mut self) {
        self.revoked = true;
    }

    /// Returns true if the lease is valid at tick `now`: it is not revoked, and a quorum has `confirmed` a
    /// round of heartbeats that was sent less than `ticks` ago.
    pub fn is_valid(&self, now: u64, ticks: u32, confirmed: impl Fn(u64) -> bool) -> bool {
        let mut since = self.sent.iter().rev().take_while(|(_, tick)| now - tick < u64::from(ticks));
        !self.revoked && since.any(|(round, _)| confirmed(*round))
    }
}

/// A voter's promise to refuse all candidates other than `to` until tick `until`.
#[derive(Clone, Copy, Debug, Default, Hash)]
struct Promise {
    to: Option<NodeId>,
    until: u64,
}

/// The voter's side of a read lease, and the clock that this node uses both as voter and as leader.
#[derive(Clone, Debug)]
pub struct VoterLease {
    enabled: bool,
    /// How long a voter's promise to refuse other candidates lasts.
    promised_ticks: u64,
    /// Ticks since the node started.
    clock: u64,
    promise: Promise,
}

impl VoterLease {
    /// Creates the state of a voter that has just started. Before a restart, the voter may have promised a
    /// leader to refuse other candidates. So if `keeps_promises` is true, it refuses all candidates until any
    /// such promise has expired.
    pub fn new(config: &Config, keeps_promises: bool) -> Self {
        let promised_ticks = u64::from(config.election_ticks);
        let promise = match keeps_promises {
            true => Promise { to: None, until: promised_ticks },
            false => Promise::default(),
        };
        VoterLease { enabled: config.lease_drift_percent.is_some(), promised_ticks, clock: 0, promise }
    }

    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Returns the ticks since the node started.
    pub fn now(&self) -> u64 {
        self.clock
    }

    pub fn tick(&mut self) {
        self.clock += 1;
    }

    /// Promises to refuse all candidates except `leader` for one election timeout. Called when this voter
    /// answers a heartbeat from `leader`.
    pub fn promise_to(&mut self, leader: NodeId) {
        if self.enabled {
            self.promise = Promise { to: Some(leader), until: self.clock + self.promised_ticks };
        }
    }

    /// Returns the number of ticks until this voter's promise to refuse other candidates expires.
    pub fn remaining_ticks(&self) -> u32 {
        let ticks = if self.enabled { self.promise.until.saturating_sub(self.clock) } else { 0 };
        ticks.try_into().unwrap_or(u32::MAX)
    }

    /// Returns true if this voter has promised to refuse `candidate`, and the promise has not expired.
    pub fn forbids(&self, candidate: NodeId) -> bool {
        self.enabled && self.clock < self.promise.until && self.promise.to != Some(candidate)
    }
}

/// Hashes only the promise to refuse other candidates, and leaves out the configuration and the clock.
impl Hash for VoterLease {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.promise.hash(state);
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    #[test]
    fn a_lease_counts_from_when_the_confirmed_heartbeat_went_out() {
        let mut lease = Lease::default();
        lease.sent(1, 10);
        lease.sent(2, 20);
        let is_valid = |lease: &Lease, confirmed, now| lease.is_valid(now, 5, |round| round <= confirmed);
        assert!(!is_valid(&lease, 0, 20), "no round is confirmed");
        assert!(!is_valid(&lease, 1, 20), "the one confirmed is too old");
        assert!(is_valid(&lease, 2, 20) && is_valid(&lease, 2, 24) && !is_valid(&lease, 2, 25));
        assert!(
            is_valid(&lease, 9, 24),
            "a later round, which went out for reads, confirms the earlier ones"
        );
        lease.revoke();
        assert!(!is_valid(&lease, 2, 20));
    }

    #[test]
    fn an_earlier_heartbeat_suffices_while_it_is_recent() {
        let mut lease = Lease::default();
        (1..=4).for_each(|round| lease.sent(round, 10 * round));
        assert!(lease.is_valid(40, 21, |round| round <= 2));
        assert!(!lease.is_valid(40, 20, |round| round <= 2));
    }

    #[test]
    fn old_heartbeats_are_forgotten() {
        let mut lease = Lease::default();
        (1..=MAX_ROUNDS as u64 + 1).for_each(|round| lease.sent(round, 7));
        assert!(!lease.is_valid(7, 5, |round| round <= 1) && lease.is_valid(7, 5, |round| round <= 2));
    }

    fn voter(drift: Option<u8>, keeps_promises: bool) -> VoterLease {
        let config =
            Config { election_ticks: 3, lease_drift_percent: drift, ..Config::new(NodeId(9), vec![]) };
        VoterLease::new(&config, keeps_promises)
    }

    #[test]
    fn a_promise_forbids_all_other_candidates_while_it_lasts() {
        let mut voter = voter(Some(0), false);
        assert!(voter.is_enabled() && !voter.forbids(NodeId(1)), "nothing is promised yet");
        voter.tick();
        voter.promise_to(NodeId(1));
        (0..2).for_each(|_| voter.tick());
        assert!(voter.forbids(NodeId(2)) && !voter.forbids(NodeId(1)));
        voter.tick();
        assert_eq!((voter.now(), voter.forbids(NodeId(2))), (4, false));
    }

    #[test]
    fn a_restart_keeps_promises_that_may_have_been_given() {
        let mut voter = voter(Some(0), true);
        (0..2).for_each(|_| voter.tick());
        assert!(voter.forbids(NodeId(1)) && voter.forbids(NodeId(2)));
        voter.tick();
        assert!(!voter.forbids(NodeId(1)));
    }

    #[test]
    fn without_leases_nothing_is_promised() {
        let mut voter = voter(None, true);
        assert!(!voter.is_enabled() && !voter.forbids(NodeId(1)));
        voter.promise_to(NodeId(1));
        assert!(!voter.forbids(NodeId(2)));
    }
}
