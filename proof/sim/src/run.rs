//! Runs one world. [`explore`] runs many in parallel, and [`shrink`] searches for a smaller run that fails in
//! the same way as a given one.

pub mod explore;
pub mod shrink;

use quorate_chord::Rules;

use crate::base::simulation::simulate;
use crate::chord::ChordWorld;
use crate::protocol::Protocol;
use crate::settings::options::Options;
use crate::story::trace::{Sink, Trace};
use crate::verdict::report::Report;
use crate::world::commit::CommitWorld;
use crate::world::consensus::ConsensusWorld;
use crate::world::operations::OperationsWorld;
use crate::world::placement::PlacementWorld;
use crate::{cores, label, panics, plant};

/// Runs one world. `sink` receives every event.
pub fn run(options: &Options, sink: Option<Sink<'_>>) -> Report {
    panics::keeping(|| match options.consensus() {
        protocol @ (Protocol::Raft | Protocol::Paxos | Protocol::Zab) => {
            cores::with(protocol, options.plant, || run_replicas(options, sink))
        }
        Protocol::Chord => match options.plant {
            Some(plant) => plant::with(plant, || run_chord::<plant::chord::Broken>(options, sink)),
            None => run_chord::<plant::chord::Corrected>(options, sink),
        },
        #[cfg(not(target_arch = "wasm32"))]
        Protocol::Mirror => quorate_sim_mirror::run(options, sink),
        #[cfg(not(target_arch = "wasm32"))]
        Protocol::Shards => quorate_sim_caches::run_shards(options, sink),
        #[cfg(target_arch = "wasm32")]
        Protocol::Mirror | Protocol::Shards => unreachable!("the lab in the browser has no services"),
        Protocol::TwoPhase
        | Protocol::ThreePhase
        | Protocol::Files
        | Protocol::Topics
        | Protocol::Caches
        | Protocol::Queues => {
            unreachable!("their groups use consensus")
        }
    })
}

fn run_replicas(options: &Options, sink: Option<Sink<'_>>) -> Report {
    let trace = Trace::new(sink.is_some(), label::reader(options.consensus()));
    match options.sites() {
        #[cfg(not(target_arch = "wasm32"))]
        None if options.protocol.has_files() => {
            simulate(quorate_sim_files::FilesWorld::new(options, trace), options, sink)
        }
        #[cfg(not(target_arch = "wasm32"))]
        None if options.protocol == Protocol::Caches => {
            simulate(quorate_sim_caches::CachesWorld::new(options, trace), options, sink)
        }
        #[cfg(not(target_arch = "wasm32"))]
        None if options.protocol == Protocol::Queues => {
            simulate(quorate_sim_queues::QueuesWorld::new(options, trace), options, sink)
        }
        Some(_) => simulate(CommitWorld::new(options, trace), options, sink),
        None if options.swarm().placement > 0 => simulate(PlacementWorld::new(options, trace), options, sink),
        None if options.swarm().operations > 0 => {
            simulate(OperationsWorld::new(options, trace), options, sink)
        }
        None => simulate(ConsensusWorld::new(options, trace), options, sink),
    }
}

fn run_chord<R: Rules + Clone>(options: &Options, sink: Option<Sink<'_>>) -> Report {
    let trace = Trace::new(sink.is_some(), label::reader(Protocol::Chord));
    simulate(ChordWorld::<R>::new(options, trace), options, sink)
}
