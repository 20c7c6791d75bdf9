//! The consensus cores whose states are searched exhaustively, and their `Rules`.
//!
//! In this crate, only this module and its submodules name protocols. As in the simulator, a planted bug of a
//! protocol replaces one method of the core's `Rules`, so the product does not contain the bug. Bugs can also
//! be planted in the host; the minimal host in `node` implements those.

/// Defines `SearchedRules`: the published rules, but with fixed timeouts. Each entry of the macro names a
/// `Bug`, and gives the broken rule that applies while that bug is planted.
macro_rules! searched_rules {
    ($($bug:ident: fn $rule:ident($($argument:ident: $type:ty),*) -> $answer:ty { $broken:expr })*) => {
        #[derive(Clone, Copy, Debug)]
        struct SearchedRules;

        impl Rules for SearchedRules {
            fn pre_vote() -> bool {
                super::VARIANT.get().pre_vote
            }

            fn timeout(_: u32, _: &mut Random) -> u32 {
                super::TIMEOUT_TICKS
            }

            $(
                fn $rule($($argument: $type),*) -> $answer {
                    match super::VARIANT.get().bug {
                        Some(super::Bug::$bug) => $broken,
                        _ => <Paper as Rules>::$rule($($argument),*),
                    }
                }
            )*
        }
    };
}

mod paxos;
mod raft;
mod zab;

use std::cell::Cell;

use crate::node::{Core, HostBugs};
use crate::scenario::Scenario;
use crate::search::{Bounds, SearchReport, search};
use crate::world::World;

/// Every election timeout is two ticks, without randomness. After one tick without hearing from its leader, a
/// voter grants votes to others; after two it campaigns.
const TIMEOUT_TICKS: u32 = 2;

/// The parts of a core's rules that vary between searches.
#[derive(Clone, Copy, Debug)]
struct Variant {
    pre_vote: bool,
    bug: Option<Bug>,
}

thread_local! {
    /// The rules of the search on this thread. They are chosen at run time, because a type for each variant
    /// would compile the whole core once per variant.
    static VARIANT: Cell<Variant> = const { Cell::new(Variant { pre_vote: false, bug: None }) };
}

/// A bug in a protocol's rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    /// A node votes for every candidate.
    VotesTwice,
    /// A node votes without comparing logs.
    BlindVote,
    /// An entry of an earlier term is committed as soon as a majority stores it.
    CountsOldTerms,
    /// A follower checks only the index of the entry that precedes an append, and not its term.
    AppendsByPlace,
    /// A new membership takes effect directly, without the step of a joint membership.
    SkipsJoint,
    /// An acceptor accepts under any ballot, whatever it has promised.
    AcceptsAnything,
    /// A promise does not report accepted values.
    ReportsNothing,
    /// A candidate becomes the leader with only its own promise, without a quorum.
    ElectsAlone,
    /// A new Zab leader treats its initial history as committed before a quorum has it.
    EstablishesAlone,
}

/// A function that searches the states of a scenario, for one particular consensus core.
type Run = fn(&Scenario, HostBugs, Bounds, &mut dyn FnMut(usize, usize)) -> SearchReport;

/// A protocol that can be searched.
#[derive(Clone, Copy, Debug)]
pub struct Searched {
    pub name: &'static str,
    /// The scenarios whose search takes only seconds. They are searched by default.
    pub small: &'static [&'static str],
    /// The default limit on the number of states to visit. It covers a small scenario completely, except
    /// where a complete search would take too long.
    pub states: usize,
    run: Run,
    pub plants: &'static [Plant],
}

/// A planted bug.
#[derive(Clone, Copy, Debug)]
pub struct Plant {
    /// The bug's name in `--plant`. If the simulator has the same bug, it uses the same name.
    pub name: &'static str,
    /// The smallest scenario in which the bug causes a violation.
    pub scenario: &'static str,
    bug: Option<Bug>,
    host_bugs: HostBugs,
}

impl Plant {
    const fn of(name: &'static str, scenario: &'static str, bug: Bug) -> Plant {
        Plant { name, scenario, bug: Some(bug), host_bugs: HostBugs::NONE }
    }

    const fn by_host(name: &'static str, scenario: &'static str, host_bugs: HostBugs) -> Plant {
        Plant { name, scenario, bug: None, host_bugs }
    }
}

impl Searched {
    pub const ALL: [Searched; 3] = [raft::SEARCHED, paxos::SEARCHED, zab::SEARCHED];

    pub fn named(name: &str) -> Option<Searched> {
        Searched::ALL.into_iter().find(|protocol| protocol.name == name)
    }

    pub fn plant(&self, name: &str) -> Option<Plant> {
        self.plants.iter().find(|plant| plant.name == name).copied()
    }

    /// Searches a scenario, with or without a planted bug. `progress` receives each depth and the number of
    /// states so far.
    pub fn run(
        &self,
        scenario: &Scenario,
        plant: Option<Plant>,
        bounds: Bounds,
        mut progress: impl FnMut(usize, usize),
    ) -> SearchReport {
        let pre_vote = scenario.pre_vote && plant.is_none();
        VARIANT.set(Variant { pre_vote, bug: plant.and_then(|plant| plant.bug) });
        let host_bugs = plant.map_or(HostBugs::NONE, |plant| plant.host_bugs);
        (self.run)(scenario, host_bugs, bounds, &mut progress)
    }
}

fn run_with<C: Core>(
    scenario: &Scenario,
    bugs: HostBugs,
    bounds: Bounds,
    progress: &mut dyn FnMut(usize, usize),
) -> SearchReport {
    search(&mut World::<C>::new(scenario.limits, bugs), bounds, progress)
}
