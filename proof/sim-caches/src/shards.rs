//! A sharded cache that grows and shrinks under load, for `--protocol shards`. The journals, the replicas,
//! the map, the resharder and the clients' routers are the product's own.
//!
//! Consensus is a model here, since `--protocol caches` runs a cache on the real protocols. So each shard
//! changes its leader independently, and a run can have dozens of migrations.

mod checks;
mod clients;
mod faults;
mod groups;
mod workers;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_sim_base::settings::options::Options;
use quorate_sim_base::story::trace::Sink;
use quorate_sim_base::verdict::report::{Failure, Report};
use quorate_sim_base::{panics, plant};
use world::{Event, World};

/// The event code with which an event is hashed into the trace.
const EVENT: u8 = 71;

pub fn run_shards(options: &Options, mut sink: Option<Sink<'_>>) -> Report {
    let mut world = World::new(options, sink.is_some());
    let ended = catch_unwind(AssertUnwindSafe(|| match options.plant {
        Some(plant) => plant::with(plant, || world.run(&mut sink)),
        None => world.run(&mut sink),
    }));
    if ended.is_err() {
        world.fail("NoPanic", panics::last());
    }
    let World { now_ms, trace, mut stats, failure, .. } = world;
    stats.virtual_us = now_ms * 1000;
    stats.events = trace.events();
    let failure = failure.map(|(property, detail)| Failure {
        seed: options.seed,
        property: property.into(),
        detail,
        at_us: stats.virtual_us,
        options: options.clone(),
    });
    Report { seed: options.seed, trace_hash: trace.hash(), stats, failure }
}

impl World {
    fn run(&mut self, sink: &mut Option<Sink<'_>>) {
        self.start();
        while self.failure.is_none()
            && !self.has_ended
            && let Some(((at_ms, number), event)) = self.events.pop_first()
        {
            self.now_ms = at_ms;
            self.trace.event(EVENT, at_ms, 0, number);
            match event {
                Event::Replica { member, life, input } => self.run_replica(member, life, input),
                Event::Commit { member, round, entry } => self.commit(member, round, entry),
                Event::Response { member, address, response }
                    if self.clients.contains_key(&address.client) =>
                {
                    self.on_client_response(member, address, response);
                }
                Event::Response { member, address, response } => {
                    self.on_worker_response(member, address, response)
                }
                Event::Lost(member) => self.on_lost(member),
                Event::Topology => self.update_topologies(),
                Event::Poll(client) => self.poll_client(client),
                Event::Send(client) => self.send_transaction(client),
                Event::Change { worker, step } => self.change_map(worker, &step),
                Event::Resume(worker) => self.resume(worker, Err("timeout".into())),
                Event::Tick => self.tick(),
            }
            self.trace.flush(sink);
        }
    }
}
