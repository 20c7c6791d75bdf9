//! All of a run that lies outside consensus: its settings, its timers, and the checks of the replicas.

use std::collections::BTreeMap;

use quorate_cache::Limits;
use quorate_checker::caches;
use quorate_sim_base::base::env::Env;
use quorate_sim_base::base::event::Event;
use quorate_sim_base::draw::one_of;
use quorate_sim_base::story::trace::log;
use quorate_sim_nodes::load::Load;

use crate::clients::Client;
use crate::journal::JournalService;
use crate::links::{Link, Side};
use crate::member::{Member, Message};
use crate::workload::Workload;

/// The event code with which a fired timer is hashed into the trace.
const TIMER_EVENT: u8 = 70;

pub enum Timer {
    /// A member's cache thread may have work.
    Run(usize),
    Arrival {
        link: usize,
        side: Side,
        message: Message,
    },
    /// One side of a link notices that it is broken.
    Broken {
        link: usize,
        side: Side,
    },
    NextBatch {
        client: usize,
    },
    GiveUp {
        client: usize,
        batch: u64,
    },
}

pub struct World {
    pub limits: Limits,
    /// The longest time that a cache thread takes to notice a message.
    pub lag_us: u64,
    pub drop_percent: u64,
    /// The members that are up, by the index of their node.
    pub members: BTreeMap<usize, Member>,
    pub links: Vec<Link>,
    pub clients: Vec<Client>,
    pub workload: Workload,
    pub is_stopped: bool,
    timers: BTreeMap<(u64, u64), Timer>,
    numbers: u64,
    /// The digest that a table must have at an offset of the journal.
    digests: BTreeMap<u64, u64>,
}

impl World {
    pub fn new(env: &mut Env) -> Self {
        let random = &mut env.random.clients;
        let workload = Workload::new(random);
        let scale = workload.value_bytes;
        let entry_bytes = (100 + scale * one_of(random, &[1, 2, 30])) as usize;
        let mut world = World {
            limits: Limits {
                has_field_expiry: true,
                entry_bytes,
                window_bytes: entry_bytes * one_of(random, &[1, 3, 50]),
                min_rewrite_bytes: 1_000 + scale * one_of(random, &[0, 30, 100]),
                rewrite_bytes_per_ms: (20 + scale / 4) * one_of(random, &[1, 1, 10]),
                ..Limits::default()
            },
            lag_us: one_of(random, &[1, 300, 3_000, 20_000]),
            drop_percent: one_of(random, &[0, 10, 100]),
            members: BTreeMap::new(),
            links: Vec::new(),
            clients: Vec::new(),
            workload,
            is_stopped: false,
            timers: BTreeMap::new(),
            numbers: 0,
            digests: BTreeMap::new(),
        };
        log!(env, "the cache has the durability {} and {:?}", world.workload.durability, world.limits);
        (0..env.swarm.load.clients).for_each(|_| world.add_client(None, env));
        world
    }

    pub fn next_number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    pub fn schedule(&mut self, at: u64, timer: Timer, env: &mut Env) {
        let number = self.next_number();
        self.timers.insert((at, number), timer);
        env.schedule(at - env.now, Event::Timer);
    }

    /// Handles the first timer. Returns the member whose cache thread is to run, if any.
    pub fn on_timer(&mut self, env: &mut Env) -> Option<usize> {
        let ((_, number), timer) = self.timers.pop_first()?;
        env.trace.event(TIMER_EVENT, env.now, 0, number);
        match timer {
            Timer::Run(place) => return Some(place),
            Timer::Arrival { link, side, message } => self.on_arrival(link, side, message, env),
            Timer::Broken { link, side } => self.on_broken(link, side, env),
            Timer::NextBatch { client } => self.send_batch(client, env),
            Timer::GiveUp { client, batch } => self.give_up(client, batch, env),
        }
        None
    }

    pub fn compare_table(&mut self, place: usize, offset: u64, digest: u64, env: &mut Env) {
        if *self.digests.entry(offset).or_insert(digest) != digest {
            let detail = format!("node {} has another table at offset {offset} of the journal", place + 1);
            env.checks.fail("TablesEqual", detail);
        }
    }

    pub fn check_history(&self, env: &mut Env) {
        env.checks.check(match self.workload.durability {
            "sync" => caches::check_sync(&self.workload.history),
            _ => caches::check_any_durability(&self.workload.history),
        });
    }

    /// Checks an idle replica: no key is left to expire, the journal's size is bounded, and the table matches
    /// both the journal and the other replicas.
    pub fn check_replica(&mut self, place: usize, journal: &JournalService, env: &mut Env) {
        let cache = &self.members[&place].cache;
        let table = cache.engine().table();
        let bounds = journal.state().bounds();
        if let Some(expiry_ms) = table.next_expiry_ms() {
            env.checks.fail("Expires", format!("node {} keeps a key that expires at {expiry_ms}", place + 1));
        }
        if cache.is_serving() && self.workload.durability == "none" {
            return;
        }
        let bytes = bounds.end - bounds.start;
        if bytes > self.limits.min_rewrite_bytes.max(table.data_bytes() * 7 / 2) {
            env.checks.fail("JournalBounded", format!("{bytes} bytes describe {}", table.data_bytes()));
        }
        for digest in [journal.loaded_digest(), table.digest()] {
            self.compare_table(place, bounds.end, digest, env);
        }
    }
}

impl Load for World {
    fn stop(&mut self) {
        self.is_stopped = true;
        self.lag_us = 1;
    }

    fn requests_in_flight(&self) -> usize {
        self.clients.iter().filter(|client| client.is_waiting()).count()
    }

    fn probe(&mut self, members: &[usize], env: &mut Env) {
        members.iter().for_each(|place| self.add_client(Some(*place), env));
    }

    fn unserved(&self) -> Vec<usize> {
        self.clients.iter().filter_map(|client| client.probes).collect()
    }

    /// Counts the caches that have not come to rest. They follow their journals as watchers follow a store.
    fn lagging_watchers(&mut self, _: &mut Env) -> usize {
        self.members.values().filter(|member| !member.is_at_rest()).count()
    }
}
