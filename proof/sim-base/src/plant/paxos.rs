//! Paxos with a planted bug, which breaks one of the protocol's rules.

use quorate_paxos::{Paper, Paxos, Rules};
use quorate_protocol::{Ballot, Entry, Index, Membership, NodeId};

broken_rules! {
    Paxos:
    fn follower_commit(commit: Index, matched: Index) -> Index { ApplyUnmatched => commit }
    fn read_needs_quorum() -> bool { ReadWithoutQuorumRound => false }
    fn first_read_token(drawn: u64) -> u64 { ReadTokensReused => 0 }
    fn may_read(commit: Index, caught_up: Index) -> bool { ReadBeforeNoop => true }
    fn lease_ticks(election_ticks: u32, drift_percent: u8) -> u32 { LeaseWithoutBound => election_ticks }
    fn revokes_lease_on_transfer() -> bool { LeaseKeptOnTransfer => false }
    fn honors_lease_after_restart() -> bool { VoteUnderLease => false }
    fn enter_joint(current: &Membership, target: &Membership) -> Membership { JointSkipped => target.clone() }
    fn counts_lost_entries() -> bool { DamageForgotten => false }
    fn may_promise(promised: Ballot, asked: Ballot) -> bool { PromiseAnyBallot => true }
    fn may_accept(promised: Ballot, proposed: Ballot) -> bool { AcceptAnyBallot => true }
    fn reports_accepted() -> bool { PromiseWithoutReport => false }
    fn outranks(other: &Entry, known: &Entry) -> bool { LargestValue => other.data > known.data }
    fn closes_gaps() -> bool { GapsClosed => true }
    fn next_round(promised: Ballot, seen: u64) -> Option<u64> { RoundReused => Some(promised.round.max(seen).max(1)) }
    fn has_election_quorum(membership: &Membership, promised: impl Fn(NodeId) -> bool) -> bool { QuorumsDisjoint => membership.has_write_quorum(promised) }
}
