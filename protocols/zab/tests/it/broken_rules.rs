//! Tests that the checks catch bugs. One bug is planted at a time: a broken rule of `rules.rs`, or one of two
//! bugs in the host. Random runs must catch the bug within a thousand seeds. If they hardly ever produce the
//! scenario in which the bug shows, a script must catch the bug instead. The same scripts and seeds pass with
//! the correct rules, those of the Zab paper (`scripts.rs`, `random.rs`).

use crate::common::Adapter;
use quorate_golden::broken::assert_chaos_fails;
use quorate_golden::{Planted, broken_rules};
use quorate_protocol::{Ballot, Index, Membership};
use quorate_zab::{History, Paper, Rules};

broken_rules! {
    fn may_lead(leader: History, own: History) -> bool {
        /// The elected node leads even if a follower has a more recent log.
        AnyHistoryLeads => true,
        /// Histories are compared by their last zxid alone, ignoring currentEpoch.
        ForgetsCurrentEpoch => (leader.rank().1, leader.rank().2) >= (own.rank().1, own.rank().2),
    }
    fn promise_is_durable() -> bool {
        PromisesInMemory => false,
    }
    fn may_extend(known: Option<Ballot>, prev: Ballot) -> bool {
        /// ZOOKEEPER-1154: a follower keeps its last entry even if the leader's log has a different entry at
        /// that index.
        KeepsOrphans => known.is_some(),
    }
    fn history_before_epoch() -> bool {
        /// ZOOKEEPER-4643: currentEpoch is written before the history.
        EpochFirst => false,
    }
    fn acknowledges_when_durable() -> bool {
        /// ZOOKEEPER-4646, 4785: NEWLEADER is acknowledged before the history and the epoch are durable.
        AcknowledgesEarly => false,
    }
    fn may_establish(acknowledged: bool) -> bool {
        EstablishedAlone => true,
    }
    fn place(next: Index, told: Index) -> Option<Index> {
        /// ZOOKEEPER-4925: arriving entries are appended even if entries are missing before them.
        ClosesHoles => Some(told.min(next)),
    }
    fn may_commit(quorum: Index, own: Index) -> Index {
        CommitsAlone => quorum.max(own),
    }
    fn counts_lost_entries() -> bool {
        ForgetsWhatItHeld => false,
    }
    fn read_needs_quorum() -> bool {
        ReadsAlone => false,
    }
    fn enter_joint(current: &Membership, target: &Membership) -> Membership {
        SkipsJoint => target.clone(),
    }
    fn may_change(committed: (Index, u64), since: Index, current: u64) -> bool {
        /// A membership change begins while the previous one is still under way.
        ChangesAtOnce => true,
    }
    fn may_read(committed: u64, current: u64) -> bool {
        ReadsBeforeItsEntry => true,
    }
    fn lease_ticks(election_ticks: u32, drift: u8) -> u32 {
        TrustsClocks => election_ticks,
    }
    fn revokes_lease_on_transfer() -> bool {
        LeadsTwice => false,
    }
    fn honors_lease_after_restart() -> bool {
        OwesNothing => false,
    }
}

/// The properties that are violated if a leader lacks committed entries.
const LOST: [&str; 6] = [
    "LeaderCompleteness",
    "StateMachineSafety",
    "Durable commit",
    "LogMatching",
    "Agreement",
    "what is committed is in the log",
];

#[test]
fn leading_without_the_best_history_is_caught() {
    // The bug may also show as a cluster without a leader: the elected node is so far behind that the nodes
    // with better histories never follow it.
    Bug::AnyHistoryLeads.fails_chaos(&[&LOST[..], &["leaders after the faults"]].concat());
    Bug::AnyHistoryLeads.fails_script("better_history.txt", &["expected leader 2"]);
}

#[test]
fn comparing_zxids_alone_is_caught() {
    Bug::ForgetsCurrentEpoch.fails_script("better_history.txt", &["expected leader 2"]);
}

#[test]
fn promising_in_memory_is_caught() {
    Bug::PromisesInMemory.fails_chaos(&["Durable before sent"]);
}

#[test]
fn an_orphan_left_inside_is_caught() {
    let properties = ["LogMatching", "StateMachineSafety", "LocalPrimaryOrder", "Agreement"];
    Bug::KeepsOrphans.fails_script("orphan.txt", &properties);
}

#[test]
fn an_epoch_before_its_history_is_caught() {
    let early = "expected joined 3 1, but it is '2'";
    Bug::EpochFirst.fails_script("epoch_before_history.txt", &[early]);
}

#[test]
fn acknowledging_newleader_early_is_caught() {
    Bug::AcknowledgesEarly.fails_chaos(&["Durable before sent"]);
    Bug::AcknowledgesEarly.fails_script("newleader_before_disk.txt", &["Durable before sent"]);
}

#[test]
fn establishing_without_a_quorum_is_caught() {
    Bug::EstablishedAlone.fails_chaos(&LOST);
}

#[test]
fn closing_a_hole_is_caught() {
    Bug::ClosesHoles.fails_chaos(&["LogMatching"]);
    Bug::ClosesHoles.fails_script("hole.txt", &["LogMatching"]);
}

#[test]
fn committing_alone_is_caught() {
    Bug::CommitsAlone.fails_chaos(&LOST);
}

#[test]
fn voting_as_a_shorter_log_after_damage_is_caught() {
    Bug::ForgetsWhatItHeld.fails_chaos(&LOST);
}

#[test]
fn reading_without_a_quorum_is_caught() {
    Bug::ReadsAlone.fails_chaos(&["Linearizable reads"]);
}

/// Serving reads before the leader's own entry is committed is harmless in Zab. A leader serves nothing
/// before its epoch is established, and by then it knows what is committed. The script only shows that
/// the behaviour differs.
#[test]
fn reading_before_the_own_entry_is_seen() {
    let early = "expected read 2 1 waiting, but it is 'served'";
    Bug::ReadsBeforeItsEntry.fails_script("read_before_noop.txt", &[early]);
}

/// Beginning a membership change before the previous one is committed is harmless in Zab; `docs/learn/zab.md`
/// explains why. The script only shows that the behaviour differs.
#[test]
fn changing_before_the_last_change_is_committed_is_seen() {
    let early = "expected members 1 1 2 3 learners 4, but it is '1 2 from 1 2 3'";
    Bug::ChangesAtOnce.fails_script("change_waits.txt", &[early]);
}

#[test]
fn leases_without_their_rules_are_caught() {
    let still = "expected read 1 3 waiting, but it is 'served'";
    Bug::TrustsClocks.fails_script("lease.txt", &[still]);
    let still = "expected read 1 1 waiting, but it is 'served'";
    Bug::LeadsTwice.fails_script("lease_transfer.txt", &[still]);
    Bug::OwesNothing.fails_script("lease_restart.txt", &["expected round 2 1, but it is '2'"]);
}

#[test]
fn hosts_that_send_early_or_forget_are_caught() {
    assert_chaos_fails::<Adapter>(Some(Planted::SendsEarly), &["Durable before sent"]);
    let properties = ["votes for", "ElectionSafety", "goes back", "joined"];
    assert_chaos_fails::<Adapter>(Some(Planted::ForgetsPromise), &properties);
}

mod long {
    use super::*;

    #[test]
    fn changing_voters_without_the_joint_step_is_caught() {
        let demand = "expected members 1 1 4 5 from 1 2 3, but it is '1 4 5'";
        Bug::SkipsJoint.fails_script("joint_needs_both.txt", &[demand]);
        let properties = [&LOST[..], &["ElectionSafety"]].concat();
        Bug::SkipsJoint.fails_chaos(&properties);
    }
}
