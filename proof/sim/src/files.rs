//! The world of files: members of the object store, with their disks, under faults.
//!
//! This world runs the production code: [`Files`](quorate_files::Files) with all its background tasks, the
//! state machine of buckets, the directory, placement, and the store of blocks on a disk that tears writes.
//! Consensus is checked by the other worlds and is a model here. `Files` is written as futures, so this world
//! has an executor in place of the others' queue of events; it is not drawn as a diagram, and failed runs are
//! not shrunk.
//!
//! Each module may only use the ones below it in this table:
//!
//! | module | subject |
//! |---|---|
//! | `recovery` | the course of a run, and what must hold once the faults have ended |
//! | `nemesis`, `status` | faults; the status that members report |
//! | `removal`, `refounding` | removals without a drain; a new cluster beside old blocks |
//! | `operator`, `clients`, `disks` | changes of the cluster, load, faults of disks |
//! | `host`, `folder` | a member's process, its calls to others, and its folder of blocks |
//! | `groups` | the model of consensus |
//! | `copies`, `expiry` | how many copies each block has, and must have; what may expire |
//! | `world`, `member`, `records` | the state that all these share |
//! | `settings`, `plant`, `executor` | what a seed draws, planted bugs, tasks in virtual time |
//!
//! | property | what it demands |
//! |---|---|
//! | Durable | when a record first names a blob, each block is on the disks of a majority of its replicas |
//! | CopiesKept | while a record names a blob, only a flipped bit or a lost disk takes a block below that |
//! | RemovalSafe | the removal of a member that answers does not take a block below that majority |
//! | ForeignKept | a cluster removes no block of another |
//! | ExpiryDue | what expires is due at that moment: by true time, and by its bucket's rules, its tags and its rank |
//! | StatusTrue | members that report no missing blocks have all their blocks |
//! | BlobsListed | a bucket lists exactly the blobs that its records name |
//! | MoveComplete | when a move settles, the new replicas have what was committed before they joined |
//! | ReadWhole | a download gives the bytes of one version, or a prefix of them and an error |
//! | Linearizability | of changes, conditions, renames, reads and whole paged listings ([`quorate_checker::objects`]) |
//! | OneRevision | the pages of a listing have one revision, unless that was compacted |
//! | AppliedOnce | a change is made at most once, and never if its client was told that it failed |
//! | BucketFound | a bucket that exists throughout a request is found |
//! | Available | no request fails because of moves, flipped bits, duplicates, wrong clocks or one disk alone, unless a volume returns during its hand-over. A member starts on any disk, and reads from one that is full or read-only |
//! | Prompt | no upload waits for a member that has hung for two seconds, if all else is well |
//! | Liveness | after the faults, moves settle, what is due expires, every replica has every block, and all is readable at every member |
//! | NoGarbage | then two sweeps leave nothing else on any disk |

mod clients;
mod copies;
mod disks;
mod executor;
mod expiry;
mod folder;
mod groups;
mod host;
mod member;
mod nemesis;
mod operator;
mod plant;
mod records;
mod recovery;
mod refounding;
mod removal;
mod settings;
mod status;
mod world;

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_checker::Violation;

use crate::panics;
use crate::run::explore::in_parallel;
use crate::story::trace::Sink;
use executor::Executor;
pub use plant::Plant;
pub use settings::{Fault, Options};
use world::Sim;

/// The maximum number of task polls in one run.
const MAX_EVENTS: u64 = 2_000_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub options: Options,
    /// A digest of every poll, with its time.
    pub trace_hash: u64,
    /// The virtual time until the end of the run, or until its violation.
    pub virtual_us: u64,
    /// How often each kind of event happened, by name.
    pub counts: BTreeMap<&'static str, u64>,
    pub violation: Option<Violation>,
}

/// The output begins with the command that repeats the run.
impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\nseed {}: ", self.options.command(), self.options.seed)?;
        let Some(Violation { property, detail }) = &self.violation else {
            return f.write_str("no violation");
        };
        let seconds = self.virtual_us as f64 / 1e6;
        write!(f, "{property} violated after {seconds:.3} s of virtual time\n{detail}")
    }
}

/// Runs one world. `sink` receives a line for everything that happens.
pub fn run(options: &Options, mut sink: Option<Sink<'_>>) -> Report {
    let sim = Sim::new(options, sink.is_some());
    sim.runtime.spawn(None, recovery::direct(sim.clone()));
    let mut executor = Executor::new(sim.runtime.clone());
    let steps = AssertUnwindSafe(|| while step(&sim, &mut executor, &mut sink) {});
    if panics::keeping(|| catch_unwind(steps)).is_err() {
        sim.world().fail("NoPanic", panics::last());
    }
    // Members and tasks refer to the world that holds them.
    drop(executor);
    let mut world = sim.world();
    world.members.clear();
    world.trace.flush(&mut sink);
    let events = world.trace.events();
    world.counts.insert("events", events);
    Report {
        options: options.clone(),
        trace_hash: world.trace.hash(),
        virtual_us: sim.runtime.now() * 1000,
        counts: std::mem::take(&mut world.counts),
        violation: world.violation.take(),
    }
}

/// Runs many worlds, as [`explore`](crate::explore) does.
pub fn explore(seeds: Range<u64>, jobs: usize, options: &Options, each: impl FnMut(&Report) -> bool + Send) {
    in_parallel(seeds, jobs, |seed| run(&Options { seed, ..options.clone() }, None), each);
}

/// Returns false once the run is over.
fn step(sim: &Sim, executor: &mut Executor, sink: &mut Option<Sink<'_>>) -> bool {
    let polled = executor.poll_next();
    let mut world = sim.world();
    match polled {
        Some(task) => world.trace.event(0, sim.runtime.now(), task as u64, 0),
        None => world.fail("Liveness", "no task can continue"),
    }
    if world.trace.events() > MAX_EVENTS {
        world.fail("BoundedWork", format!("more than {MAX_EVENTS} events"));
    }
    world.trace.flush(sink);
    world.violation.is_none() && !world.has_recovered
}
