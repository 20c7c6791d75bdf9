//! The flags of `quorate-lab sim`, and what they mean together.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use clap::Args;
use quorate_sim::{Effort, Options, Plan, PlanError, Plant, Protocol, Sites};

/// Simulate clusters in which networks, disks, clocks and processes fail, and check the cluster's guarantees
#[derive(Debug, Clone, Args)]
pub(crate) struct SimArgs {
    /// How many simulations to run. Each has its own random seed, counting up from --start
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 0)]
    start: u64,
    /// Run only the simulation with this seed
    #[arg(long, conflicts_with_all = ["seeds", "start", "jobs"])]
    pub(super) seed: Option<u64>,
    /// How many simulations run in parallel [default: one per processor]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    jobs: Option<u16>,
    /// The protocol to simulate: raft, paxos, zab, two-phase, three-phase, chord, files (the object store),
    /// topics (beside the object store), caches, mirror, shards (of a cache), or queues.
    /// "consensus" runs raft, paxos and zab in turn;
    /// "all" runs every protocol [default: raft]
    #[arg(long, value_name = "NAME")]
    pub(super) protocol: Option<String>,
    /// The consensus protocol (raft, paxos or zab) that replicates each site (transaction participant or
    /// coordinator) with --protocol two-phase or three-phase, or each group with --protocol files, topics,
    /// caches or queues. With "none", each site is a single process [default: drawn from the seed]
    #[arg(long, value_name = "NAME")]
    pub(super) groups: Option<String>,
    /// The number of nodes; with two-phase and three-phase, the number of sites (see --groups) [default:
    /// drawn from the seed]
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=50))]
    pub(super) nodes: Option<u8>,
    /// Allow only these faults; the seed still decides which of them occur. Takes names of faults or fault
    /// groups, separated by commas, or "all" or "none"; "list" prints the names
    #[arg(long, value_name = "LIST")]
    pub(super) faults: Option<String>,
    /// Inject this known bug, to check that the simulation finds it; "list" prints the bugs
    #[arg(long, value_name = "BUG")]
    pub(super) plant: Option<String>,
    /// Override settings that are otherwise drawn from the seed, as name=number pairs separated by commas;
    /// "list" prints the settings
    #[arg(long, value_name = "LIST")]
    pub(super) set: Option<String>,
    /// Run only these actions of the fault injector, such as a1-7,s3, or "none". aN is a periodic action, and
    /// sN is an action triggered by an event
    #[arg(long, value_name = "LIST", requires = "seed")]
    pub(super) actions: Option<String>,
    /// Seconds to spend on finding a smaller run that reproduces the first failure; 0 skips this search
    #[arg(long, value_name = "SECONDS", default_value_t = 20)]
    shrink: u64,
    /// Write every event to this file, as JSON lines (docs/develop/trace.md)
    #[arg(long, value_name = "FILE", requires = "seed")]
    pub(super) trace: Option<String>,
    /// Print only each seed and a hash of its run's events
    #[arg(long, conflicts_with_all = ["verbose", "trace"])]
    pub(super) hashes: bool,
    /// Print everything that happens, line by line
    #[arg(long, requires = "seed")]
    pub(super) verbose: bool,
}

/// An error in the flags.
#[derive(Debug)]
pub(super) enum Mistake {
    /// No such protocol.
    Protocol(String),
    /// The value of `--groups` is neither a consensus protocol nor `none`.
    Groups(String),
    /// `--groups none` was given for the world of a service, whose groups are always replicated.
    UnreplicatedService,
    /// `--groups` was given for the world of mirrors.
    NoGroups,
    /// More nodes than a world of this protocol can have.
    Nodes(Protocol),
    /// The value of `--plant` is not the name of a known bug.
    Plant(String),
    /// The planted bug does not apply to this protocol.
    Foreign(Plant, Protocol),
    /// The value of `--faults`, `--set` or `--actions` is invalid.
    Plan(PlanError),
}

impl fmt::Display for Mistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Mistake::Protocol(name) => {
                let known = names(&Protocol::ALL);
                write!(f, "no world runs the protocol {name:?}: choose one of {known}, consensus, or all")
            }
            Mistake::Groups(name) => {
                let known = Sites::ALL.map(Sites::name).join(", ");
                write!(f, "no site is replicated by {name:?}: choose one of {known}")
            }
            Mistake::UnreplicatedService => {
                let known = names(&Protocol::CONSENSUS);
                write!(f, "services are always replicated: choose one of {known} for --groups")
            }
            Mistake::NoGroups => f.write_str("this world runs no consensus: leave out --groups"),
            Mistake::Nodes(protocol) if protocol.is_atomic() => f.write_str(
                "no world has so few or so many sites: choose from 2, to 50 processes or 16 groups",
            ),
            Mistake::Nodes(_) => f.write_str("no world has so many replicas of one log: choose from 1 to 9"),
            Mistake::Foreign(plant, protocol) => {
                let (of, name) = (names(plant.protocols()), plant.name());
                let first = plant.protocols().first().copied().unwrap_or_default().name();
                let other = protocol.name();
                write!(f, "the bug {name} is one of {of}, not of {other}: add --protocol {first}")
            }
            Mistake::Plant(name) => write!(f, "no bug is called {name:?}: see quorate-lab sim --plant list"),
            Mistake::Plan(error) => error.fmt(f),
        }
    }
}

/// Formats the names of some protocols.
pub(super) fn names(protocols: &[Protocol]) -> String {
    protocols.iter().map(|protocol| protocol.name()).collect::<Vec<_>>().join(", ")
}

/// The `--protocol` value that selects all protocols.
const EACH: &str = "all";

/// The `--protocol` value that selects the consensus protocols.
const CONSENSUS: &str = "consensus";

/// The maximum number of nodes that replicate one log.
const MOST_NODES: usize = 9;

/// The maximum number of sites if each site is a replicated group of three nodes.
const MOST_GROUPS: usize = 16;

impl SimArgs {
    /// Returns the requested protocols.
    fn protocols(&self) -> Result<Vec<Protocol>, Mistake> {
        match self.protocol.as_deref() {
            None => Ok(vec![Protocol::default()]),
            Some(EACH) => Ok(Protocol::ALL.to_vec()),
            Some(CONSENSUS) => Ok(Protocol::CONSENSUS.to_vec()),
            Some(name) => match Protocol::named(name) {
                Some(protocol) => Ok(vec![protocol]),
                None => Err(Mistake::Protocol(name.to_owned())),
            },
        }
    }

    /// Returns true for `--protocol files` and `topics`, under which some faults have special names. Returns
    /// false for `--protocol all`, although that includes the object store. Faults then keep their usual
    /// names, and the object store's world ignores any fault that does not apply.
    fn is_files(&self) -> bool {
        self.protocol.as_deref().and_then(Protocol::named).is_some_and(Protocol::has_files)
    }

    /// Returns how `--faults`, `--set` and `--actions` override the values that each seed would draw.
    fn plan(&self) -> Result<Plan, PlanError> {
        let mut plan = Plan::default();
        let allow = if self.is_files() { Plan::allow_in_files } else { Plan::allow };
        self.faults.iter().try_for_each(|list| allow(&mut plan, list))?;
        self.set.iter().try_for_each(|list| plan.set(list))?;
        self.actions.iter().try_for_each(|list| plan.enable_only(list))?;
        if self.is_files() {
            plan.check_for_files()?;
        }
        Ok(plan)
    }

    /// Returns the text to print if `--plant`, `--faults` or `--set` has the value `list`.
    pub(super) fn list(&self) -> Option<String> {
        let asked = |flag: &Option<String>| flag.as_deref() == Some("list");
        if asked(&self.plant) {
            let named = self.protocol.as_ref().and_then(|_| self.protocols().ok());
            return Some(super::plants(&named.unwrap_or_else(|| Protocol::ALL.to_vec())));
        }
        if asked(&self.faults) {
            return Some(super::classes(self.is_files()));
        }
        asked(&self.set).then(|| {
            let seed = self.seed.unwrap_or(self.start);
            let protocol = self.protocols().ok().and_then(|all| all.first().copied()).unwrap_or_default();
            let nodes = self.nodes.map(usize::from);
            let sites = self.sites().ok().flatten();
            super::numbers(&Options { seed, nodes, sites, protocol, ..Options::default() })
        })
    }

    /// Returns one set of options for each requested protocol. If many seeds are to be run, the options
    /// contain the first seed.
    pub(super) fn worlds(&self) -> Result<Vec<Options>, Mistake> {
        let mut protocols = self.protocols()?;
        let plant = match &self.plant {
            None => None,
            Some(name) => Some(Plant::named(name).ok_or_else(|| Mistake::Plant(name.clone()))?),
        };
        if let Some(plant) = plant {
            if protocols.len() > 1 {
                protocols.retain(|protocol| plant.protocols().contains(protocol));
            }
            let foreign = protocols.iter().find(|protocol| !plant.protocols().contains(protocol));
            if let Some(foreign) = foreign {
                return Err(Mistake::Foreign(plant, *foreign));
            }
        }
        let plan = self.plan().map_err(Mistake::Plan)?;
        let seed = self.seed.unwrap_or(self.start);
        let nodes = self.nodes.map(usize::from);
        let sites = self.sites()?;
        if matches!(protocols[..], [Protocol::Mirror | Protocol::Shards]) && sites.is_some() {
            return Err(Mistake::NoGroups);
        }
        if matches!(protocols[..], [only] if only.is_service()) && sites == Some(Sites::Processes) {
            return Err(Mistake::UnreplicatedService);
        }
        let of = |protocol: Protocol| {
            let sites = sites.filter(|_| !matches!(protocol, Protocol::Mirror | Protocol::Shards));
            let sites = sites.filter(|sites| !protocol.is_service() || *sites != Sites::Processes);
            Options { protocol, seed, nodes, sites, plant, plan: plan.clone() }
        };
        let worlds: Vec<Options> = protocols.into_iter().map(of).collect();
        let wrong = worlds.iter().find(|options| options.nodes.is_some_and(|nodes| !fits(options, nodes)));
        match wrong {
            Some(options) => Err(Mistake::Nodes(options.protocol)),
            None => Ok(worlds),
        }
    }

    /// Returns the requested kind of sites (single processes or replicated groups), if any.
    fn sites(&self) -> Result<Option<Sites>, Mistake> {
        let named = |name: &String| Sites::named(name).ok_or_else(|| Mistake::Groups(name.clone()));
        self.groups.as_ref().map(named).transpose()
    }

    /// Returns the seeds to run.
    pub(super) fn seeds(&self) -> Range<u64> {
        match self.seed {
            Some(seed) => seed..seed.saturating_add(1),
            None => self.start..self.start.saturating_add(self.seeds),
        }
    }

    /// Returns the number of worlds that run in parallel.
    pub(super) fn jobs(&self) -> usize {
        let cores = || std::thread::available_parallelism().map_or(1, usize::from);
        self.jobs.map_or_else(cores, usize::from)
    }

    /// Returns the budget for shrinking (the search for a smaller run with the same failure), or `None` if
    /// shrinking is disabled.
    pub(super) fn effort(&self) -> Option<Effort> {
        let effort = Effort {
            events: EVENTS_A_SECOND.saturating_mul(self.shrink),
            time: Some(Duration::from_secs(self.shrink)),
            jobs: self.jobs(),
        };
        (self.shrink > 0).then_some(effort)
    }
}

/// Returns true if a world may have this many nodes or sites. If the kind of sites is left to the seed, the
/// number must be allowed both for single processes and for groups.
fn fits(options: &Options, nodes: usize) -> bool {
    match options.sites {
        _ if options.protocol == Protocol::Mirror => true,
        _ if !options.protocol.is_atomic() => nodes <= MOST_NODES,
        Some(Sites::Processes) => nodes >= 2,
        _ => (2..=MOST_GROUPS).contains(&nodes),
    }
}

/// An estimate of the events that a machine simulates per second. It converts the seconds of `--shrink` into
/// a budget of events for the whole search for a smaller failing run.
const EVENTS_A_SECOND: u64 = 500_000;
