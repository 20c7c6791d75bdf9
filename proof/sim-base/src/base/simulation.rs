//! The event loop: takes one event after the other until the world has recovered from its faults or a
//! property is violated.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::event::Event;
use super::{Base, SimNode};
use crate::panics;
use crate::settings::options::Options;
use crate::story::trace::Sink;
use crate::verdict::report::{Failure, Report};

/// A world that can be simulated. A run has two phases: first faults, then recovery.
pub trait World {
    type Node: SimNode;

    fn base(&mut self) -> &mut Base<Self::Node>;

    fn handle(&mut self, event: Event);

    /// Returns true once everything that must recover has recovered.
    fn has_recovered(&self) -> bool;

    /// Checks the properties that can only be checked at the end of a run.
    fn check_history(&mut self) {}

    /// Completes the statistics of the run.
    fn complete_stats(&mut self) {}
}

/// Runs a world to its end.
pub fn simulate<W: World>(mut world: W, options: &Options, mut sink: Option<Sink<'_>>) -> Report {
    // A failed assertion is reported like any other violation.
    let ended = catch_unwind(AssertUnwindSafe(|| run(&mut world, &mut sink)));
    if ended.is_err() {
        world.base().env.checks.fail("NoPanic", panics::last());
    }
    world.base().env.trace.flush(&mut sink);
    world.complete_stats();
    report(world.base(), options)
}

fn run<W: World>(world: &mut W, sink: &mut Option<Sink<'_>>) {
    while !world.has_recovered() && world.base().env.checks.failure.is_none() {
        let Some(event) = world.base().env.next_event() else {
            return world.base().env.checks.fail("Liveness", "the event queue is empty");
        };
        world.handle(event);
        let env = &mut world.base().env;
        let events = env.trace.events();
        if env.max_events.is_some_and(|max| events > max) {
            return;
        }
        let max = env.swarm.max_events();
        if events > max {
            env.checks
                .fail("BoundedWork", format!("more than {max} events: messages cause ever more messages"));
        }
        if env.trace.is_recording() {
            env.trace.flush(sink);
        }
    }
    if world.base().env.checks.failure.is_none() {
        world.check_history();
    }
}

fn report<N>(base: &mut Base<N>, options: &Options) -> Report {
    let env = &mut base.env;
    (env.stats.virtual_us, env.stats.events) = (env.now, env.trace.events());
    let failure = env.checks.failure.take().map(|(property, detail)| Failure {
        seed: options.seed,
        property,
        detail,
        at_us: env.now,
        options: options.clone(),
    });
    Report { seed: options.seed, trace_hash: env.trace.hash(), stats: env.stats.clone(), failure }
}
