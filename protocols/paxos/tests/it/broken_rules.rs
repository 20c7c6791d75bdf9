//! Tests that the checks of safety properties catch bugs. One bug is planted at a time: a broken rule of
//! `rules.rs`, or one of two bugs in the host. Each bug must be caught by a scripted scenario, or by random
//! runs within a thousand seeds. The same scenarios and seeds pass with the correct rules (`scripts.rs`,
//! `random.rs`).

use crate::common::Adapter;
use quorate_golden::broken::assert_chaos_fails;
use quorate_golden::{Planted, broken_rules};
use quorate_paxos::{Body, Message, Paper, Paxos, Rules};
use quorate_protocol::{
    Ballot, Config, Consensus, Entry, EntryKind, Event, Index, LogId, Membership, NodeId, Random, Recovered,
};

broken_rules! {
    fn may_accept(promised: Ballot, proposed: Ballot) -> bool {
        /// An acceptor accepts a proposal even if it has promised a greater ballot.
        IgnoresPromise => true,
    }
    fn reports_accepted() -> bool {
        /// A promise does not report the acceptor's accepted values.
        ReportsNothing => false,
    }
    fn outranks(other: &Entry, known: &Entry) -> bool {
        /// A leader proposes "the largest value accepted", as some textbooks put it, instead of the value
        /// with the greatest ballot.
        LargestValue => other.data > known.data,
    }
    fn closes_gaps() -> bool {
        /// The values after a hole are moved into earlier slots.
        ClosesGaps => true,
    }
    fn next_round(promised: Ballot, seen: u64) -> Option<u64> {
        /// A candidate reuses the round that it last promised.
        BeginsAgain => Some(promised.round.max(1)),
    }
    fn has_election_quorum(membership: &Membership, promised: impl Fn(NodeId) -> bool) -> bool {
        /// A leader is elected with one promise too few.
        ElectsTooEarly => {
    let voters = membership.voters();
                voters.has_at_least(voters.election_quorum(membership.write_quorum()) - 1, promised)
        },
    }
    fn follower_commit(commit: Index, matched: Index) -> Index {
        /// A follower adopts the leader's commit index, even for slots that hold another ballot's value.
        AppliesUnmatched => commit,
    }
    fn counts_lost_entries() -> bool {
        /// An acceptor whose disk has lost entries promises as if it had never held them.
        ForgetsWhatItHeld => false,
    }
    fn may_read(commit: Index, caught_up: Index) -> bool {
        /// A leader serves reads before the values that it found in phase 1 are chosen anew.
        ReadsBeforeItKnows => true,
    }
    fn read_needs_quorum() -> bool {
        /// A leader serves reads without checking that it still leads.
        ReadsAlone => false,
    }
    fn enter_joint(current: &Membership, target: &Membership) -> Membership {
        /// The voters are replaced in one step, without joint consensus.
        SkipsJoint => target.clone(),
    }
    fn may_change(commit: Index, last: Index, caught_up: Index) -> bool {
        /// A membership is proposed while earlier slots are not yet chosen.
        ChangesAtOnce => true,
    }
    fn lease_ticks(election_ticks: u32, drift_percent: u8) -> u32 {
        /// The lease lasts a whole election timeout, with no margin for clock drift or for nodes that tick at
        /// different instants.
        TrustsClocks => election_ticks,
    }
    fn revokes_lease_on_transfer() -> bool {
        /// The leader keeps its lease after it has asked the target of a leadership transfer to campaign.
        LeadsTwice => false,
    }
    fn honors_lease_after_restart() -> bool {
        /// A restarted acceptor ignores a lease that it may have granted before the restart.
        OwesNothing => false,
    }
}

/// If an error message of the checks contains one of these strings, a value was lost or replaced.
const UNSAFE: [&str; 7] = [
    "Chosen stays",
    "ChosenSafe",
    "StateMachineSafety",
    "LeaderCompleteness",
    "Durable commit",
    "another value was accepted",
    "what a leader proposes is under its ballot",
];

#[test]
fn accepting_less_than_was_promised_is_caught() {
    Bug::IgnoresPromise.fails_chaos(&["Promise: "]);
}

#[test]
fn promising_without_a_report_is_caught() {
    Bug::ReportsNothing.fails_chaos(&UNSAFE);
}

#[test]
fn proposing_the_largest_value_is_caught() {
    Bug::LargestValue.fails_chaos(&UNSAFE);
    let demand = "expected applied 1 y, but it is 'x y'";
    Bug::LargestValue.fails_script("highest_ballot.txt", &[demand]);
}

#[test]
fn beginning_a_ballot_again_is_caught() {
    let demand = "expected round 1 2, but it is '1'";
    Bug::BeginsAgain.fails_script("round_is_kept.txt", &[demand, "goes back"]);
}

#[test]
fn leading_with_too_few_promises_is_caught() {
    Bug::ElectsTooEarly.fails_chaos(&UNSAFE);
}

/// Returns the commit index of node 3 after this scenario: node 3 accepts x in slot 1 under ballot 1, and
/// then the leader of ballot 2 tells it that slot 1 is chosen.
fn told_of_unmatched_commit(bug: Bug) -> Index {
    BUG.set(bug);
    let mut paxos: Paxos<Broken> = Paxos::recover(
        Config::new(NodeId(3), (1..=3).map(NodeId).collect()),
        Recovered::default(),
        Random::new(1),
    );
    let ballot = |round| Ballot { round, node: NodeId(round) };
    let id = LogId { ballot: ballot(1), index: Index(1) };
    let entries = vec![Entry { id, kind: EntryKind::Command, data: "x".into() }];
    let mut hear = |round: u64, body| {
        let message = Message { ballot: ballot(round), body };
        paxos.step(Event::Receive { from: NodeId(round), message }, &mut Vec::new());
        paxos.status().commit
    };
    hear(1, Body::Accept { entries, commit: Index(0) });
    hear(2, Body::Heartbeat { commit: Index(1), round: 0 })
}

/// The test builds the heartbeat itself, because a correct leader never sends a follower a commit index
/// beyond that follower's match index.
#[test]
fn applying_what_was_accepted_under_another_ballot_is_caught() {
    assert_eq!(told_of_unmatched_commit(Bug::None), Index(0));
    assert_eq!(told_of_unmatched_commit(Bug::AppliesUnmatched), Index(1), "the rule is what prevents it");
}

#[test]
fn promising_with_a_damaged_disk_is_caught() {
    Bug::ForgetsWhatItHeld.fails_chaos(&UNSAFE);
}

#[test]
fn reading_before_it_is_known_what_is_chosen_is_caught() {
    Bug::ReadsBeforeItKnows.fails_chaos(&["Linearizable reads"]);
}

#[test]
fn reading_without_a_quorum_is_caught() {
    Bug::ReadsAlone.fails_chaos(&["Linearizable reads"]);
}

#[test]
fn changing_voters_without_the_joint_step_is_caught() {
    Bug::SkipsJoint.fails_chaos(&UNSAFE);
}

#[test]
fn sending_before_the_disk_is_caught() {
    assert_chaos_fails::<Adapter>(Some(Planted::SendsEarly), &["Durable before sent"]);
}

#[test]
fn forgetting_the_promise_is_caught() {
    let properties = ["goes back", "Durable before sent", "Promise: ", "One value"];
    assert_chaos_fails::<Adapter>(Some(Planted::ForgetsPromise), &properties);
}

#[test]
fn proposing_a_membership_among_slots_in_flight_is_caught() {
    let demand = "expected members 1 1 2 3, but it is '1 4 5 from 1 2 3'";
    Bug::ChangesAtOnce.fails_script("far_membership.txt", &[demand]);
}

#[test]
fn leases_without_their_rules_are_caught() {
    let still = "expected read 1 3 waiting, but it is 'served'";
    Bug::TrustsClocks.fails_script("lease.txt", &[still]);
    let still = "expected read 1 1 waiting, but it is 'served'";
    Bug::LeadsTwice.fails_script("lease_transfer.txt", &[still]);
    Bug::OwesNothing.fails_script("lease_restart.txt", &["expected round 2 "]);
}

mod long {
    use super::*;

    /// A value that has moved to an earlier slot can also be chosen in its original slot.
    #[test]
    fn closing_gaps_is_caught() {
        Bug::ClosesGaps.fails_chaos(&[&UNSAFE[..], &["is committed twice"]].concat());
    }
}
