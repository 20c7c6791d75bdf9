//! Checks that the small worlds violate no property, and that their numbers of states are as documented.

use quorate_search::{Bounds, Scenario, SearchReport, Searched};

fn searched(protocol: &str, name: &str, states: usize) -> SearchReport {
    let protocol = Searched::named(protocol).expect("the protocol exists");
    let scenario = Scenario::named(name).expect("the scenario exists");
    protocol.run(&scenario, None, Bounds { states, depth: 1_000 }, |_, _| {})
}

#[test]
fn a_round_of_raft_has_the_documented_states() {
    let outcome = searched("raft", "stale", 100_000);
    assert_eq!(outcome.counterexample, None);
    assert_eq!((outcome.states, outcome.depth, outcome.complete), (14_632, 19, true));
}

/// The scenario covers one epoch among three nodes, with one campaign and one command.
#[test]
fn an_epoch_of_zab_has_the_documented_states() {
    let outcome = searched("zab", "one-leader", 100_000);
    assert_eq!(outcome.counterexample, None);
    assert_eq!((outcome.states, outcome.depth, outcome.complete), (18_656, 20, true));
}

#[test]
fn searches_are_deterministic() {
    assert_eq!(searched("zab", "crashes", 5_000), searched("zab", "crashes", 5_000));
}

mod long {
    use super::*;

    /// Only the first 10,000 states of each scenario are searched here; `quorate-lab search` visits the rest.
    #[test]
    fn the_first_states_of_every_scenario_have_no_violation() {
        for protocol in Searched::ALL {
            for scenario in Scenario::ALL {
                let outcome = searched(protocol.name, scenario.name, 10_000);
                assert_eq!(outcome.counterexample, None, "{}, {}", protocol.name, scenario.name);
            }
        }
    }
}
