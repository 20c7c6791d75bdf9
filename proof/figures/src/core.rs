//! The consensus cores that are measured, and their variants.
//!
//! The papers measured Raft's basic algorithm. In it, a follower starts a term as soon as its timeout
//! expires, refusing a vote does not reset the timer, and each experiment chooses its range of timeouts.
//! Quorate's production core uses PreVote (Ongaro's dissertation, §9.6), resets its timer whenever a later
//! term begins, and draws timeouts between the shortest timeout and twice that value. Each of these three
//! differences is a method of [`Rules`], so the same core can be measured both ways. This crate's other
//! modules about consensus do not use the type of a particular core.

use std::cell::Cell;

use quorate_paxos::Paxos;
use quorate_protocol::{Index, Random};
use quorate_raft::{Body, Message, Raft, Rules, Term};
use quorate_zab::Zab;

use crate::compare::Contender;
use crate::election::{Election, ElectionResult, elect};
use crate::experiment::ExperimentCore;
use crate::fsync::{Timing, one_at_a_time};

thread_local! {
    /// The width of the range of timeouts in this thread's election, in ticks. It is thread-local because the
    /// methods of [`Rules`] take no `self` that could hold it.
    static SPREAD: Cell<u32> = const { Cell::new(0) };
}

/// The rules of Raft's basic algorithm. An election timeout is the shortest timeout plus a random time that
/// is uniform over `SPREAD` ticks.
struct Basic;

impl Rules for Basic {
    fn pre_vote() -> bool {
        false
    }

    fn resets_timeout_on_refusal() -> bool {
        false
    }

    fn timeout(election_ticks: u32, random: &mut Random) -> u32 {
        spread(election_ticks, SPREAD.get(), random)
    }
}

/// The rules of the core as shipped, including PreVote, but with timeouts drawn as in [`Basic`].
struct PreVoting;

impl Rules for PreVoting {
    fn timeout(election_ticks: u32, random: &mut Random) -> u32 {
        spread(election_ticks, SPREAD.get(), random)
    }
}

fn spread(least: u32, spread: u32, random: &mut Random) -> u32 {
    let drawn = if spread == 0 { 0 } else { random.below(u64::from(spread)) };
    least + drawn as u32
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Variant {
    /// Raft's basic algorithm as published, without PreVote.
    Basic,
    PreVote,
}

/// Runs one election. Each node's timeout is the shortest one plus a random time of less than `ticks` ticks.
pub(crate) fn election(ticks: u32, variant: Variant, setup: &Election, seed: u64) -> ElectionResult {
    SPREAD.set(ticks);
    match variant {
        Variant::Basic => elect::<Raft<Basic>>(setup, seed),
        Variant::PreVote => elect::<Raft<PreVoting>>(setup, seed),
    }
}

/// Returns the protocols that are compared.
pub(crate) fn contenders() -> Vec<Contender> {
    vec![Contender::of::<Raft>(), Contender::of::<Paxos>(), Contender::of::<Zab>()]
}

/// Measures the time per operation with one operation outstanding, in nanoseconds.
pub(crate) fn time_per_op(timing: &Timing, ops: u64, seed: u64) -> f64 {
    one_at_a_time::<Raft>(timing, ops, seed)
}

impl<R: Rules> ExperimentCore for Raft<R> {
    fn heartbeat() -> Message {
        Message { term: Term(1), body: Body::Heartbeat { commit: Index(0), round: 0 } }
    }

    fn is_request(message: &Message) -> bool {
        matches!(
            message.body,
            Body::PreVote { .. } | Body::Vote { .. } | Body::Append { .. } | Body::Heartbeat { .. }
        )
    }
}
