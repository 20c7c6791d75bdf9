//! Planted bugs: variants of Zab that each break one rule.

use quorate_protocol::{Index, Membership};
use quorate_zab::{History, Paper, Rules, Zab};

broken_rules! {
    Zab:
    fn may_lead(leader: History, own: History) -> bool { LeadWithoutHistory => true }
    fn promise_is_durable() -> bool { EpochAckedEarly => false }
    fn history_before_epoch() -> bool { EpochBeforeHistory => false }
    fn acknowledges_when_durable() -> bool { NewLeaderAckedEarly => false }
    fn may_establish(acknowledged: bool) -> bool { EstablishedEarly => true }
    fn place(next: Index, told: Index) -> Option<Index> { HoleClosed => Some(told.min(next)) }
    fn may_commit(quorum: Index, own: Index) -> Index { CommitWithoutQuorum => own }
    fn follower_commit(commit: Index, matched: Index) -> Index { ApplyUnmatched => commit }
    fn counts_lost_entries() -> bool { DamageForgotten => false }
    fn may_read(committed: u64, current: u64) -> bool { ReadBeforeNoop => true }
    fn read_needs_quorum() -> bool { ReadWithoutQuorumRound => false }
    fn first_read_token(drawn: u64) -> u64 { ReadTokensReused => 0 }
    fn lease_ticks(election_ticks: u32, drift_percent: u8) -> u32 { LeaseWithoutBound => election_ticks }
    fn honors_lease_after_restart() -> bool { VoteUnderLease => false }
    fn revokes_lease_on_transfer() -> bool { LeaseKeptOnTransfer => false }
    fn enter_joint(current: &Membership, target: &Membership) -> Membership { JointSkipped => target.clone() }
}
