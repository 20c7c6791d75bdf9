//! Tests of the checks: each rule of `rules.rs` broken on its own, and two bugs in the host, must be caught by random
//! runs within a thousand seeds and, where a script has the scenario, by that script. The same scripts
//! and seeds pass under the paper's rules (`scripts.rs`, `random.rs`). One rule is broken in `directed.rs`
//! instead: a follower that applies what it has not matched does no harm as long as leaders
//! send no commit index beyond what has been matched.

use std::path::Path;

use crate::common::Adapter;
use quorate_golden::chaos::chaos_with;
use quorate_golden::{Detail, Planted, Script, broken_rules};
use quorate_protocol::{Ballot, Index, LogId, Membership, NodeId};
use quorate_raft::{Paper, Rules, Term};

broken_rules! {
    fn is_up_to_date(candidate: LogId, own: LogId) -> bool {
        /// Votes are given without comparing logs.
        AnyLogWins => true,
    }
    fn may_commit(entry: Term, current: Term) -> bool {
        /// Replicas of old entries are counted.
        CountsOldEntries => true,
    }
    fn may_read(committed: Term, current: Term) -> bool {
        /// A leader trusts its commit index before an entry of its own term is committed.
        ReadsBeforeItKnows => true,
    }
    fn read_needs_quorum() -> bool {
        /// A leader does not ask whether it still leads.
        ReadsAlone => false,
    }
    fn can_vote_for(vote: Option<NodeId>, candidate: NodeId) -> bool {
        /// A vote is given to every candidate while no leader is known, as some textbooks have it.
        VotesAgain => true,
    }
    fn is_consistent(known: Option<Ballot>, prev: Ballot) -> bool {
        /// A log is extended without looking at what it is extended from.
        ExtendsAnything => known.is_some(),
    }
    fn enter_joint(current: &Membership, target: &Membership) -> Membership {
        /// The voters are replaced in one step.
        SkipsJoint => target.clone(),
    }
    fn may_change(committed: (Index, Term), since: Index, current: Term) -> bool {
        /// A second change begins before the first is settled, and before the leader's own entry is committed.
        ChangesTooSoon => true,
    }
    fn counts_lost_entries() -> bool {
        /// A damaged log votes as if it were short.
        ForgetsWhatItHeld => false,
    }
    fn lease_ticks(election_ticks: u32, drift_percent: u8) -> u32 {
        /// The lease lasts as long as the voters' promise, as if clocks were equal and ticks began together.
        TrustsClocks => election_ticks,
    }
    fn revokes_lease_on_transfer() -> bool {
        /// The lease outlives the word to the next leader.
        LeadsTwice => false,
    }
    fn honors_lease_after_restart() -> bool {
        /// A restarted voter ignores its promises.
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
    println!("caught by seed {seed}");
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

#[test]
fn votes_without_the_log_check_are_caught() {
    let properties = ["LeaderCompleteness", "StateMachineSafety", "Durable commit"];
    names(&caught_by_chaos(Bug::AnyLogWins, None), &properties);
    names(&caught_by_script(Bug::AnyLogWins, "parallel_fsync.txt"), &properties);
}

#[test]
fn counting_old_entries_is_caught() {
    names(&caught_by_chaos(Bug::CountsOldEntries, None), &["LeaderCompleteness", "StateMachineSafety"]);
    // The script's own demand, that "old" is not committed, comes first; the property comes after it.
    names(&caught_by_script(Bug::CountsOldEntries, "figure8.txt"), &["expected commit 1 0, but it is '2'"]);
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts/figure8.txt");
    let input = std::fs::read_to_string(path).expect("the script is there");
    let undemanding = input.lines().map(|line| if line.starts_with("expect") { "(queue)" } else { line });
    let undemanding: String = undemanding.map(|line| line.to_owned() + "\n").collect();
    let mut script = Script::<Adapter<Broken>>::new(Detail::Full);
    let what = goldenscript::generate(&mut script, &undemanding).expect_err("figure 8 is caught");
    names(&what.to_string(), &["LeaderCompleteness: 5 leads in round 4 without 2:1@1, committed in round 3"]);
}

#[test]
fn reading_before_the_term_has_committed_is_caught() {
    names(&caught_by_chaos(Bug::ReadsBeforeItKnows, None), &["Linearizable reads"]);
    names(&caught_by_script(Bug::ReadsBeforeItKnows, "read_before_noop.txt"), &["Linearizable reads"]);
}

#[test]
fn reading_without_a_quorum_is_caught() {
    names(&caught_by_chaos(Bug::ReadsAlone, None), &["Linearizable reads"]);
}

#[test]
fn acknowledging_before_the_disk_is_caught() {
    names(&caught_by_chaos(Bug::None, Some(Planted::SendsEarly)), &["Durable before sent"]);
}

#[test]
fn forgetting_the_vote_is_caught() {
    let properties = ["votes for", "ElectionSafety", "goes back"];
    names(&caught_by_chaos(Bug::None, Some(Planted::ForgetsPromise)), &properties);
}

#[test]
fn voting_twice_is_caught() {
    names(&caught_by_chaos(Bug::VotesAgain, None), &["votes for", "ElectionSafety"]);
}

#[test]
fn extending_without_the_consistency_check_is_caught() {
    names(&caught_by_chaos(Bug::ExtendsAnything, None), &["LogMatching", "StateMachineSafety"]);
}

#[test]
fn changing_voters_without_the_joint_step_is_caught() {
    let properties = ["ElectionSafety", "LeaderCompleteness", "StateMachineSafety", "Durable commit"];
    names(&caught_by_chaos(Bug::SkipsJoint, None), &properties);
    // 1 and its new voters decide among themselves what the old ones know nothing of.
    let demand = "expected members 1 1 4 5 from 1 2 3, but it is '1 4 5'";
    names(&caught_by_script(Bug::SkipsJoint, "joint_needs_both.txt"), &[demand]);
}

#[test]
fn changing_before_the_own_entry_is_committed_is_caught() {
    let demand = "expected members 2 1 2 3 4, but it is '2 3 4 6 from 1 2 3 4'";
    names(&caught_by_script(Bug::ChangesTooSoon, "one_change_at_a_time.txt"), &[demand]);
}

#[test]
fn voting_as_a_shorter_log_after_damage_is_caught() {
    let properties = ["LeaderCompleteness", "StateMachineSafety", "Durable commit"];
    names(&caught_by_chaos(Bug::ForgetsWhatItHeld, None), &properties);
    names(&caught_by_script(Bug::ForgetsWhatItHeld, "damaged.txt"), &properties);
}

#[test]
fn leases_without_their_rules_are_caught() {
    let still = "expected read 1 3 waiting, but it is 'served'";
    names(&caught_by_script(Bug::TrustsClocks, "lease.txt"), &[still]);
    let still = "expected read 1 1 waiting, but it is 'served'";
    names(&caught_by_script(Bug::LeadsTwice, "lease_transfer.txt"), &[still]);
    names(&caught_by_script(Bug::OwesNothing, "lease_restart.txt"), &["expected round 2 1, but it is '2'"]);
}
