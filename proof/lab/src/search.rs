//! `quorate-lab search`: exhaustive search of small worlds.

use std::io::{IsTerminal, stderr};
use std::time::Instant;

use clap::Args;
use quorate_search::{Bounds, Plant, Scenario, Searched};

/// Check every possible order of events in small simulated clusters
#[derive(Debug, Clone, Args)]
pub(crate) struct Search {
    /// Check only this protocol [default: all protocols]
    #[arg(long, value_name = "NAME")]
    protocol: Option<String>,
    /// Check only this scenario [default: all small scenarios]; "list" prints the scenarios
    #[arg(long, value_name = "NAME")]
    scenario: Option<String>,
    /// Inject this known bug, to check that the search finds it; "list" prints the bugs
    #[arg(long, value_name = "BUG")]
    plant: Option<String>,
    /// Stop after this many states [default: depends on the protocol]
    #[arg(long)]
    states: Option<usize>,
}

impl Search {
    /// Runs the requested searches, or prints the requested list, and returns the exit code.
    pub(crate) fn run(&self) -> u8 {
        let lists = [self.scenario.as_deref(), self.plant.as_deref()].contains(&Some("list"));
        if lists {
            list();
            return 0;
        }
        let protocols = match self.protocol.as_deref().map(|name| (name, Searched::named(name))) {
            // Without `--protocol`, search the first protocol that has the planted bug, or all protocols if
            // no bug is planted.
            None => match &self.plant {
                Some(bug) => {
                    Searched::ALL.into_iter().filter(|one| one.plant(bug).is_some()).take(1).collect()
                }
                None => Searched::ALL.to_vec(),
            },
            Some((_, Some(protocol))) => vec![protocol],
            Some((name, None)) => return unknown("protocol", name),
        };
        let mut searches = Vec::new();
        for protocol in protocols {
            match self.scenarios(&protocol) {
                Ok(scenarios) => searches.extend(scenarios.into_iter().map(|one| (protocol, one))),
                Err(code) => return code,
            }
        }
        if let (Some(bug), true) = (&self.plant, searches.is_empty()) {
            return unknown("bug", bug);
        }
        println!(
            "| protocol | scenario | states | steps | depth | complete | seconds |\n|---|---|---|---|---|---|---|"
        );
        searches
            .iter()
            .fold(0, |code, (protocol, (scenario, plant))| code | self.search(protocol, scenario, *plant))
    }

    /// Returns the scenarios to search for a protocol: the scenario that the user named; otherwise the
    /// scenario that exposes the planted bug; otherwise all small scenarios.
    fn scenarios(&self, protocol: &Searched) -> Result<Vec<(Scenario, Option<Plant>)>, u8> {
        let plant = match self.plant.as_deref().map(|name| (name, protocol.plant(name))) {
            None => None,
            Some((_, Some(plant))) => Some(plant),
            Some((name, None)) => return Err(unknown("bug", name)),
        };
        let name = self.scenario.as_deref().or(plant.map(|plant| plant.scenario));
        let names = name.map_or(protocol.small.to_vec(), |name| vec![name]);
        let named = |name: &str| Scenario::named(name).ok_or_else(|| unknown("scenario", name));
        names.into_iter().map(|name| Ok((named(name)?, plant))).collect()
    }

    /// Searches one scenario, and prints its statistics and any violation. Returns 1 for a violation, else 0.
    fn search(&self, protocol: &Searched, scenario: &Scenario, plant: Option<Plant>) -> u8 {
        let began = Instant::now();
        let person = stderr().is_terminal();
        let bounds = Bounds { states: self.states.unwrap_or(protocol.states), depth: usize::MAX };
        let outcome = protocol.run(scenario, plant, bounds, |depth, states| {
            if person {
                eprint!("\r{}: {states} states, depth {depth}   ", scenario.name);
            }
        });
        if person {
            eprint!("\r{:60}\r", "");
        }
        let complete = if outcome.complete { "yes" } else { "no" };
        println!(
            "| {} | {} | {} | {} | {} | {complete} | {:.1} |",
            protocol.name,
            scenario.name,
            outcome.states,
            outcome.steps,
            outcome.depth,
            began.elapsed().as_secs_f64()
        );
        match outcome.counterexample {
            None => 0,
            Some(counterexample) => {
                println!("\n{counterexample}\n");
                1
            }
        }
    }
}

fn list() {
    for scenario in Scenario::ALL {
        println!("{:<28} {}", scenario.name, scenario.about);
    }
    for protocol in Searched::ALL {
        println!(
            "\n{}: {} take seconds, the others minutes or more",
            protocol.name,
            protocol.small.join(", ")
        );
        for plant in protocol.plants {
            println!("{:<28} found in {}", plant.name, plant.scenario);
        }
    }
}

fn unknown(what: &str, name: &str) -> u8 {
    eprintln!("quorate-lab search: no {what} is called {name:?}: see quorate-lab search --scenario list");
    2
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Cli {
        #[command(flatten)]
        search: Search,
    }

    #[test]
    fn exit_codes() {
        let code = |line: &str| Cli::parse_from(line.split_ascii_whitespace()).search.run();
        assert_eq!(code("search --protocol raft --scenario stale"), 0);
        assert_eq!(code("search --plant vote-twice"), 1);
        assert_eq!(code("search --plant list"), 0);
        assert_eq!(code("search --plant no-such-bug"), 2);
        assert_eq!(code("search --protocol no-such-protocol"), 2);
        assert_eq!(code("search --scenario no-such-world"), 2);
    }
}
