//! Tests that the checks catch bugs. One bug is planted at a time: a broken rule of `rules.rs`, or one of two
//! bugs in the host. Random runs must catch the bug within a thousand seeds. If a script covers the scenario
//! in which the bug shows, that script must catch the bug too. The same scripts and seeds pass with the
//! correct rules, those of the Raft paper (`scripts.rs`, `random.rs`).
//!
//! One rule is tested in `directed.rs` instead: a follower commits only up to its match index. Breaking that
//! rule has no effect in these runs, because leaders never send a commit index beyond the match index.

use crate::common::Adapter;
use quorate_golden::broken::{assert_chaos_fails, assert_script_fails, read_script};
use quorate_golden::{Planted, broken_rules};
use quorate_protocol::{Ballot, Index, LogId, Membership, NodeId};
use quorate_raft::{Paper, Rules, Term};

broken_rules! {
    fn is_up_to_date(candidate: LogId, own: LogId) -> bool {
        /// Votes are given without comparing logs.
        AnyLogWins => true,
    }
    fn may_commit(entry: Term, current: Term) -> bool {
        /// An entry of an earlier term is committed by counting its replicas.
        CountsOldEntries => true,
    }
    fn may_read(committed: Term, current: Term) -> bool {
        /// A leader trusts its commit index before an entry of its own term is committed.
        ReadsBeforeItKnows => true,
    }
    fn read_needs_quorum() -> bool {
        /// A leader serves reads without checking that it still leads.
        ReadsAlone => false,
    }
    fn can_vote_for(vote: Option<NodeId>, candidate: NodeId) -> bool {
        /// While no leader is known, a node votes for every candidate, as in some textbooks.
        VotesAgain => true,
    }
    fn is_consistent(known: Option<Ballot>, prev: Ballot) -> bool {
        /// A follower appends entries without checking the term of the preceding entry.
        ExtendsAnything => known.is_some(),
    }
    fn enter_joint(current: &Membership, target: &Membership) -> Membership {
        /// The voters are replaced in one step, without joint consensus.
        SkipsJoint => target.clone(),
    }
    fn may_change(committed: (Index, Term), since: Index, current: Term) -> bool {
        /// A membership change may begin before the previous one is committed, and before an entry of the
        /// leader's own term is committed.
        ChangesTooSoon => true,
    }
    fn counts_lost_entries() -> bool {
        /// A node whose disk has lost entries votes as if it had never held them.
        ForgetsWhatItHeld => false,
    }
    fn lease_ticks(election_ticks: u32, drift_percent: u8) -> u32 {
        /// The leader's lease lasts as long as the voters' promise to elect no other node. This wrongly
        /// assumes that all clocks run at the same rate and tick at the same moments.
        TrustsClocks => election_ticks,
    }
    fn revokes_lease_on_transfer() -> bool {
        /// The leader keeps its lease after it has asked the target of a leadership transfer to campaign.
        LeadsTwice => false,
    }
    fn honors_lease_after_restart() -> bool {
        /// A restarted voter ignores a lease that it may have granted before the restart.
        OwesNothing => false,
    }
}

#[test]
fn votes_without_the_log_check_are_caught() {
    let properties = ["LeaderCompleteness", "StateMachineSafety", "Durable commit"];
    Bug::AnyLogWins.fails_chaos(&properties);
    Bug::AnyLogWins.fails_script("parallel_fsync.txt", &properties);
}

#[test]
fn counting_old_entries_is_caught() {
    Bug::CountsOldEntries.fails_chaos(&["LeaderCompleteness", "StateMachineSafety"]);
    // The script expects that the entry "old" is not committed, and stops there, before any property is
    // violated. So run it a second time without its `expect` lines, to see LeaderCompleteness fail.
    Bug::CountsOldEntries.fails_script("figure8.txt", &["expected commit 1 0, but it is '2'"]);
    let input = read_script("figure8.txt");
    let undemanding = input.lines().map(|line| if line.starts_with("expect") { "(queue)" } else { line });
    let undemanding: String = undemanding.map(|line| line.to_owned() + "\n").collect();
    let lost = "LeaderCompleteness: 5 leads in round 4 without 2:1@1, committed in round 3";
    assert_script_fails::<Adapter<Broken>>(&undemanding, &[lost]);
}

#[test]
fn reading_before_the_term_has_committed_is_caught() {
    Bug::ReadsBeforeItKnows.fails_chaos(&["Linearizable reads"]);
    Bug::ReadsBeforeItKnows.fails_script("read_before_noop.txt", &["Linearizable reads"]);
}

#[test]
fn reading_without_a_quorum_is_caught() {
    Bug::ReadsAlone.fails_chaos(&["Linearizable reads"]);
}

#[test]
fn acknowledging_before_the_disk_is_caught() {
    assert_chaos_fails::<Adapter>(Some(Planted::SendsEarly), &["Durable before sent"]);
}

#[test]
fn forgetting_the_vote_is_caught() {
    let properties = ["votes for", "ElectionSafety", "goes back"];
    assert_chaos_fails::<Adapter>(Some(Planted::ForgetsPromise), &properties);
}

#[test]
fn voting_twice_is_caught() {
    Bug::VotesAgain.fails_chaos(&["votes for", "ElectionSafety"]);
}

#[test]
fn extending_without_the_consistency_check_is_caught() {
    Bug::ExtendsAnything.fails_chaos(&["LogMatching", "StateMachineSafety"]);
}

#[test]
fn changing_voters_without_the_joint_step_is_caught() {
    let properties = ["ElectionSafety", "LeaderCompleteness", "StateMachineSafety", "Durable commit"];
    Bug::SkipsJoint.fails_chaos(&properties);
    // The script cuts node 1 off from the other old voters, and expects the change to stay joint. With the
    // bug, node 1 switches to the new voters alone, so that expectation fails.
    let demand = "expected members 1 1 4 5 from 1 2 3, but it is '1 4 5'";
    Bug::SkipsJoint.fails_script("joint_needs_both.txt", &[demand]);
}

#[test]
fn changing_before_the_own_entry_is_committed_is_caught() {
    let demand = "expected members 2 1 2 3 4, but it is '2 3 4 6 from 1 2 3 4'";
    Bug::ChangesTooSoon.fails_script("one_change_at_a_time.txt", &[demand]);
}

#[test]
fn voting_as_a_shorter_log_after_damage_is_caught() {
    let properties = ["LeaderCompleteness", "StateMachineSafety", "Durable commit"];
    Bug::ForgetsWhatItHeld.fails_chaos(&properties);
    Bug::ForgetsWhatItHeld.fails_script("damaged.txt", &properties);
}

#[test]
fn leases_without_their_rules_are_caught() {
    let still = "expected read 1 3 waiting, but it is 'served'";
    Bug::TrustsClocks.fails_script("lease.txt", &[still]);
    let still = "expected read 1 1 waiting, but it is 'served'";
    Bug::LeadsTwice.fails_script("lease_transfer.txt", &[still]);
    Bug::OwesNothing.fails_script("lease_restart.txt", &["expected round 2 1, but it is '2'"]);
}
