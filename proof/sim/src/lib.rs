//! Deterministic simulation of clusters: real replicas over a simulated network, simulated disks and
//! simulated clocks.
//!
//! The simulator runs the production code: the consensus core, the replica around it, the log with every byte
//! of its segments, the encoding of messages between peers, the state machine, leases and watches. It
//! simulates everything that can fail: messages are lost, delayed, duplicated and reordered; links fail in
//! one or both directions; processes crash or pause; unsynced writes are lost or torn; and clocks run at
//! different rates.
//!
//! A run is determined by its seed, down to the last byte; [`Report::trace_hash`] is a digest of everything
//! that happened. So a failure is reported by its seed and repeated by one command. FoundationDB and
//! TigerBeetle are tested in the same way.
//!
//! The simulator consists of these crates. Each may only use the ones below it in this table:
//!
//! | crate | subject |
//! |---|---|
//! | `quorate-sim` | one run, many runs, shrinking a failed run; interactive worlds for the lab |
//! | `quorate-sim-mirror` | mirrors on a ring, with their origin and their clients |
//! | `quorate-sim-queues` | a virtual host on a cluster of replicas |
//! | `quorate-sim-caches` | a cache on a cluster of replicas |
//! | `quorate-sim-files` | the object store on a cluster of replicas |
//! | `quorate-sim-nodes` | nodes with replicas, and Chord nodes, with their operators, clients and worlds |
//! | `quorate-sim-base` | event loop, network, nemesis, settings, checks, traces; the tables of faults and of bugs |
//!
//! # Invariants
//!
//! 1. Equal options give equal runs: the same events, the same trace hash, the same verdict, in every build.
//! 2. Everything that happens is an event in a single queue.
//! 3. A run uses no thread, clock or random source of the operating system; [`explore`] uses threads only to
//!    run separate worlds in parallel.
#![forbid(unsafe_code)]

mod live;
mod run;

use quorate_sim_base::{base, cores, faults, panics, plant, protocol, settings, story, verdict};
use quorate_sim_nodes::{chord, label, node, world};

pub use faults::actions::ActionId;
pub use faults::{Fault, FaultClass, Group};
pub use live::{Act, Live};
pub use plant::Plant;
pub use protocol::{Protocol, Sites};
pub use quorate_sim_nodes::world::sizing;
pub use run::explore::explore;
pub use run::run;
pub use run::shrink::{Effort, Shrunk, Size, shrink};
pub use settings::allowed::Allowed;
pub use settings::file_faults::FILE_FAULTS;
pub use settings::knobs::{KNOBS, Knob};
pub use settings::options::Options;
pub use settings::plan::{Plan, PlanError};
pub use settings::swarm::Swarm;
pub use story::diagram::{diagram, is_milestone};
pub use story::event::{Delivery, TraceEntry, TraceEvent};
pub use story::label::{Label, Value};
pub use story::record::{FORMAT_VERSION, Recorder};
pub use story::trace::Sink;
pub use verdict::doubts::{Doubt, DoubtCause, Doubts};
pub use verdict::report::{Failure, Report, Stats, format_duration};
