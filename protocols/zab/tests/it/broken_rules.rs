//! Tests of the checks: each rule of `rules.rs` broken on its own, and two bugs in the host, must be caught by random
//! runs within a thousand seeds, or by a script where random runs hardly ever produce the scenario. The same scripts
//! and seeds pass under the paper's rules (`scripts.rs`, `random.rs`).

use std::path::Path;

use crate::common::Adapter;
use quorate_golden::chaos::chaos_with;
use quorate_golden::{Detail, Planted, Script, broken_rules};
use quorate_protocol::{Ballot, Index, Membership};
use quorate_zab::{History, Paper, Rules};

broken_rules! {
    fn may_lead(leader: History, own: History) -> bool {
        /// The elected node leads, whatever its history.
        AnyHistoryLeads => true,
        /// Histories are compared by their last zxid alone, as if currentEpoch said nothing.
        ForgetsCurrentEpoch => (leader.rank().1, leader.rank().2) >= (own.rank().1, own.rank().2),
    }
    fn promise_is_durable() -> bool {
        PromisesInMemory => false,
    }
    fn may_extend(known: Option<Ballot>, prev: Ballot) -> bool {
        /// ZOOKEEPER-1154: what the leader has at the follower's last zxid is not asked.
        KeepsOrphans => known.is_some(),
    }
    fn history_before_epoch() -> bool {
        /// ZOOKEEPER-4643.
        EpochFirst => false,
    }
    fn acknowledges_when_durable() -> bool {
        /// ZOOKEEPER-4646, 4785.
        AcknowledgesEarly => false,
    }
    fn may_establish(acknowledged: bool) -> bool {
        EstablishedAlone => true,
    }
    fn place(next: Index, told: Index) -> Option<Index> {
        /// ZOOKEEPER-4925: what arrives is appended, whether or not something is missing before it.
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
        /// A membership is proposed while the one before it is under way.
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

/// Steps of a run with faults.
const STEPS: usize = 2_000;

/// Seeds within which a bug must be caught.
const SEEDS: u64 = 1_000;

/// Runs seeds until a property is violated, and returns the error.
fn caught_by_chaos(bug: Bug, planted: Option<Planted>) -> String {
    BUG.set(bug);
    let broken =
        |seed| Some((seed, chaos_with::<Adapter<Broken>>(seed, STEPS, Detail::Silent, planted).err()?));
    let (seed, what) = (0..SEEDS).find_map(broken).expect("the bug is caught");
    println!("caught by seed {seed}: {what}");
    what
}

/// Run a script of `tests/scripts`; the answer is what it ended with.
fn caught_by_script(bug: Bug, name: &str) -> String {
    BUG.set(bug);
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts").join(name);
    let input = std::fs::read_to_string(&path).expect("the script is there");
    let mut script = Script::<Adapter<Broken>>::new(Detail::Full);
    goldenscript::generate(&mut script, &input).expect_err("the bug is caught").to_string()
}

#[track_caller]
fn names(what: &str, properties: &[&str]) {
    assert!(properties.iter().any(|property| what.contains(property)), "caught, but as: {what}");
}

/// The properties violated by a leader without committed entries.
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
    // A leader may also be so far behind that those who know more never join it.
    names(&caught_by_chaos(Bug::AnyHistoryLeads, None), &[&LOST[..], &["leaders after the faults"]].concat());
    names(&caught_by_script(Bug::AnyHistoryLeads, "better_history.txt"), &["expected leader 2"]);
}

#[test]
fn comparing_zxids_alone_is_caught() {
    names(&caught_by_script(Bug::ForgetsCurrentEpoch, "better_history.txt"), &["expected leader 2"]);
}

#[test]
fn promising_in_memory_is_caught() {
    names(&caught_by_chaos(Bug::PromisesInMemory, None), &["Durable before sent"]);
}

#[test]
fn an_orphan_left_inside_is_caught() {
    let properties = ["LogMatching", "StateMachineSafety", "LocalPrimaryOrder", "Agreement"];
    names(&caught_by_script(Bug::KeepsOrphans, "orphan.txt"), &properties);
}

#[test]
fn an_epoch_before_its_history_is_caught() {
    let early = "expected joined 3 1, but it is '2'";
    names(&caught_by_script(Bug::EpochFirst, "epoch_before_history.txt"), &[early]);
}

#[test]
fn acknowledging_newleader_early_is_caught() {
    names(&caught_by_chaos(Bug::AcknowledgesEarly, None), &["Durable before sent"]);
    names(&caught_by_script(Bug::AcknowledgesEarly, "newleader_before_disk.txt"), &["Durable before sent"]);
}

#[test]
fn establishing_without_a_quorum_is_caught() {
    names(&caught_by_chaos(Bug::EstablishedAlone, None), &LOST);
}

#[test]
fn closing_a_hole_is_caught() {
    names(&caught_by_chaos(Bug::ClosesHoles, None), &["LogMatching"]);
    names(&caught_by_script(Bug::ClosesHoles, "hole.txt"), &["LogMatching"]);
}

#[test]
fn committing_alone_is_caught() {
    names(&caught_by_chaos(Bug::CommitsAlone, None), &LOST);
}

#[test]
fn voting_as_a_shorter_log_after_damage_is_caught() {
    names(&caught_by_chaos(Bug::ForgetsWhatItHeld, None), &LOST);
}

#[test]
fn reading_without_a_quorum_is_caught() {
    names(&caught_by_chaos(Bug::ReadsAlone, None), &["Linearizable reads"]);
}

/// It does no harm here: a leader serves nothing before its epoch is established, and then it knows what is committed.
/// The script shows the difference all the same.
#[test]
fn reading_before_the_own_entry_is_seen() {
    let early = "expected read 2 1 waiting, but it is 'served'";
    names(&caught_by_script(Bug::ReadsBeforeItsEntry, "read_before_noop.txt"), &[early]);
}

#[test]
fn changing_voters_without_the_joint_step_is_caught() {
    let demand = "expected members 1 1 4 5 from 1 2 3, but it is '1 4 5'";
    names(&caught_by_script(Bug::SkipsJoint, "joint_needs_both.txt"), &[demand]);
    let properties = [&LOST[..], &["ElectionSafety"]].concat();
    names(&caught_by_chaos(Bug::SkipsJoint, None), &properties);
}

/// It does no harm here, either: docs/zab.md explains why. The script shows the difference.
#[test]
fn changing_before_the_last_change_is_committed_is_seen() {
    let early = "expected members 1 1 2 3 learners 4, but it is '1 2 from 1 2 3'";
    names(&caught_by_script(Bug::ChangesAtOnce, "change_waits.txt"), &[early]);
}

#[test]
fn leases_without_their_rules_are_caught() {
    let still = "expected read 1 3 waiting, but it is 'served'";
    names(&caught_by_script(Bug::TrustsClocks, "lease.txt"), &[still]);
    let still = "expected read 1 1 waiting, but it is 'served'";
    names(&caught_by_script(Bug::LeadsTwice, "lease_transfer.txt"), &[still]);
    names(&caught_by_script(Bug::OwesNothing, "lease_restart.txt"), &["expected round 2 1, but it is '2'"]);
}

#[test]
fn hosts_that_send_early_or_forget_are_caught() {
    names(&caught_by_chaos(Bug::None, Some(Planted::SendsEarly)), &["Durable before sent"]);
    let properties = ["votes for", "ElectionSafety", "goes back", "joined"];
    names(&caught_by_chaos(Bug::None, Some(Planted::ForgetsPromise)), &properties);
}
