//! Measures what each planted bug in the commit protocol costs: how many *storms* (runs with random faults)
//! end with a wrong decision, a wrong read, or no decision at all. Prints the table in
//! `docs/learn/commit.md`: `cargo run --release -p quorate-commit --example costs`.

#[allow(dead_code)]
#[path = "../tests/it/common/mod.rs"]
mod common;

use std::collections::BTreeMap;

use common::broken::{Broken, break_rule};
use common::storm::{Weather, storm};
use quorate_commit::{Paper, Protocol, Rules, Termination};

/// The number of *storms* (runs with random faults) for each row of the table.
const STORMS: u64 = 500;

/// Prints one row of the table. Simulates `STORMS` runs with random faults under the rules `R`, and counts
/// how many runs violate each property.
fn costs<R: Rules>(name: &str, weather: Weather) {
    let mut broken: BTreeMap<String, u64> = BTreeMap::new();
    let weather = Weather { blind: true, ..weather };
    for seed in 0..STORMS {
        if let Err(what) = storm::<R>(seed, weather) {
            let what = what.split_once(": ").map_or(what.as_str(), |(_, what)| what);
            let property = what.split([':', '\n']).next().unwrap_or(what);
            *broken.entry(property.to_owned()).or_default() += 1;
        }
    }
    let all: u64 = broken.values().sum();
    let parts: Vec<String> = broken.iter().map(|(property, times)| format!("{property} {times}")).collect();
    println!("| {name} | {:.1} % | {} |", 100.0 * all as f64 / STORMS as f64, parts.join(", "));
}

macro_rules! broken {
    ($($name:literal: $rule:ident, $replicas:literal, $protocol:expr;)*) => {$({
        break_rule(stringify!($rule));
        costs::<Broken>($name, Weather::all($replicas, $protocol));
    })*};
}

fn main() {
    let quorum = Protocol::ThreePhase(Termination::Quorum);
    println!("| mistake | storms with a violation | violations |\n|---|---:|---|");
    costs::<Paper>("none, two phases", Weather::all(1, Protocol::TwoPhase));
    costs::<Paper>("none, two phases in parallel", Weather::all(1, Protocol::Parallel));
    costs::<Paper>("none, three phases with quorums", Weather::all(1, quorum));
    broken! {
        "the participant's Yes is not durable": records_its_yes, 1, Protocol::TwoPhase;
        "an enquiry is answered before the fence is durable (groups of 3)": fences_before_answering, 3, Protocol::TwoPhase;
        "commit is sent before it is decided": decides_before_telling, 1, Protocol::TwoPhase;
        "the decision ignores a missing vote": needs_all_votes, 1, Protocol::TwoPhase;
        "the last decision counts, not the first (groups of 3)": decision_is_final, 3, Protocol::TwoPhase;
        "a participant in doubt aborts": asks_when_in_doubt, 1, Protocol::TwoPhase;
        "range reads are not locked": locks_ranges, 1, Protocol::TwoPhase;
        "locks are released after Yes": holds_until_decided, 1, Protocol::TwoPhase;
        "prepares below the closed timestamp": prepares_above_closed, 1, Protocol::TwoPhase;
        "commits at the earliest prepare timestamp": commits_at_latest, 1, Protocol::TwoPhase;
        "ids below the floor are accepted": refuses_below_floor, 1, Protocol::TwoPhase;
        "parallel: the client is told before the staging record is durable": tells_once_staged, 1, Protocol::Parallel;
        "parallel: late votes lead to an abort": staged_waits_for_a_no, 1, Protocol::Parallel;
        "the third round is a rollback": third_round_commits, 1, quorum;
        "participants join earlier attempts": joins_later_attempts_only, 1, quorum;
        "an attempt always aborts": takes_up_latest_attempt, 1, quorum;
    }
    for (name, termination) in [("classical", Termination::Classical), ("Skeen's", Termination::Skeen)] {
        let all = Weather::all(1, Protocol::ThreePhase(termination));
        let prompt = Weather { partitions: false, losses: false, prompt: true, ..all };
        costs::<Paper>(&format!("{name} termination, only site failures"), prompt);
        costs::<Paper>(
            &format!("{name} termination, and partitions"),
            Weather { partitions: true, ..prompt },
        );
        costs::<Paper>(&format!("{name} termination, and losses and delays"), all);
    }
}
