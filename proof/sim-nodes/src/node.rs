//! A node that holds replicas and can crash. This file decides what survives a crash, and when the node runs.
//!
//! Only the node's [`Durable`] survives a crash. It holds the synced part of the log's disk, and the last
//! checkpoint of the state. Everything else belongs to the [`Host`] and is lost. Each start begins a new
//! *incarnation* (`life` in the code); an event for an earlier incarnation is dropped.
//!
//! A process whose disk fails ends itself and is restarted after a while. A node whose log cannot be
//! recovered, or whose disk is gone, is *lost*: it does not start again, and the operator replaces it.
//!
//! The clock of a node ticks at a rate of its own. After a pause the node either first processes all the
//! ticks that it has missed, or skips them. The setting `catch_up` of the run decides which.
//!
//! | subject | file |
//! |---|---|
//! | the process, and what its replicas share | `host`, `process` |
//! | a replica: the product's orderer, and its settings | `replica`, `config` |
//! | a replica's state machine and its clients | `service`; for a keyspace `keyspace` and `watches`, for a site of atomic commit `ledger`, for a bucket `bucket`, for a shard `shard` |
//! | a service's kind as the first group | `first_group` |
//! | several keyspaces: starting and removing replicas, transactions across them | `directory`, `transactions` |
//! | the log: recovery, disk faults, fuzzing on copies | `durable`, `journal`, `disk_faults`, `log_fuzz` |
//! | calls between the object stores of nodes | `call` |
//! | snapshots for other nodes | `images` |

pub mod bucket;
pub mod call;
mod config;
mod detection;
pub mod directory;
pub mod disk_faults;
mod durable;
pub mod first_group;
pub mod host;
pub mod ids;
mod images;
mod journal;
mod keyspace;
pub mod ledger;
mod log_fuzz;
mod paging;
pub mod process;
pub mod replica;
pub mod service;
pub mod shard;
mod transactions;
mod voters;
mod watches;

use bytes::Bytes;
use quorate_group::FIRST_GROUP;
use quorate_kv::MemoryStorage;
use quorate_protocol::codec::{Encode, Writer};
use quorate_protocol::{NodeId, Random, Role};
use quorate_wal::{Injection, MemoryDisk, WalError};

use crate::base::env::Env;
use crate::base::event::NodeEvent;
use crate::base::notice::Notice;
use crate::base::{SimNode, Stall};
use crate::cores::CoreType;
use crate::faults::{Fault, FaultClass};
use crate::story::event::TraceEvent;
use crate::story::trace::{log, record};
use disk_faults::{DiskFault, DiskFaults, Operations};
use durable::Durable;
use host::Host;
use ids::node_id;
use service::NewService;

/// A bit flip that is meant to damage recent entries is placed at most this many bytes before the log's last
/// frame.
const RECENT_BYTES: u64 = 4096;

/// A simulated node, which may be up, down or lost. See the [module](self).
pub struct Node {
    /// The node's index in the list of all nodes. Its id is `place + 1`.
    pub place: usize,
    pub life: u64,
    /// If set, creates the service that the first group runs in place of a keyspace.
    pub first_service: Option<NewService>,
    stall: Stall,
    pub disk_faults: DiskFaults,
    tick_us: u64,
    /// When the next tick is due.
    next_tick: u64,
    lost: bool,
    down: Option<Durable>,
    up: Option<Box<Host>>,
}

impl Node {
    /// Creates a node of the site `group` (0 unless the run tests atomic commit), with an empty log and
    /// `checkpoint` as its state.
    pub fn new(place: usize, group: usize, checkpoint: MemoryStorage, env: &mut Env) -> Self {
        env.checks.add_node(group);
        let permille = if env.swarm.skew { env.swarm.draw_rate(&mut env.random.host) } else { 1000 };
        let durable = Durable::new(checkpoint);
        let disk_faults = DiskFaults::default();
        disk_faults.attach(&durable.disk);
        Node {
            place,
            life: 0,
            first_service: None,
            stall: Stall::default(),
            disk_faults,
            tick_us: env.swarm.tick_us * permille / 1000,
            next_tick: 0,
            lost: false,
            down: Some(durable),
            up: None,
        }
    }

    pub fn id(&self) -> NodeId {
        node_id(self.place)
    }

    /// Returns the process, if the node is up.
    pub fn host(&self) -> Option<&Host> {
        self.up.as_deref()
    }

    /// Returns true if the node will never start again.
    pub fn is_lost(&self) -> bool {
        self.lost
    }

    fn tick(&mut self, env: &mut Env) {
        let Some(host) = &mut self.up else { return };
        if self.stall.frozen_until > env.now {
            // The clock is frozen. Check again within a tick instead of waiting for `frozen_until`, because
            // the end of the fault phase unfreezes the clock early.
            self.next_tick = self.stall.frozen_until.min(env.now + self.tick_us);
        } else if self.next_tick <= env.now {
            self.next_tick = env.now + self.tick_us;
            host.handle(NodeEvent::Tick, env);
        }
        env.schedule_node(self.next_tick - env.now, self.place, self.life, NodeEvent::Tick);
    }

    /// Lets an operator act on the process, if the node is up.
    pub fn operate(&mut self, env: &mut Env, act: impl FnOnce(&mut Host, &mut Env)) {
        if let Some(host) = &mut self.up {
            act(host, env);
            host.deliver_mail(env);
        }
        self.end_if_failed(env);
    }

    /// Stops a node that is no longer a member.
    pub fn retire(&mut self, env: &mut Env) {
        if let Some(host) = self.up.take() {
            host.end(env);
        }
        (self.lost, self.down) = (true, None);
        env.releases.forget(self.place);
        self.life += 1;
    }

    fn start(&mut self, env: &mut Env) {
        if self.lost {
            return;
        }
        let Some(durable) = self.down.take() else { return };
        if env.swarm.mixed
            && let Some(change) = env.releases.start(self.place)
        {
            env.stats.count(change);
        }
        self.disk_faults.begin_life();
        record!(env, TraceEvent::Start { node: self.id().0, life: self.life });
        may_crash_in_recovery(&self.disk_faults, env);
        let opened =
            durable.open(self.place, CoreType::current().name, CoreType::current().caps.sparse_log, env);
        self.count_disk_faults(env);
        match opened {
            Ok(opened) => {
                self.disk_faults.take_silent();
                let faults = self.disk_faults.clone();
                let host =
                    Host::start(self.place, self.life, durable, opened, faults, self.first_service, env);
                self.up = Some(Box::new(host));
                env.reset_links(self.place);
                self.next_tick = env.now + env.random.host.below(self.tick_us);
                let wait = self.next_tick - env.now;
                env.schedule_node(wait, self.place, self.life, NodeEvent::Tick);
            }
            Err(error) => self.start_failed(&error, durable, env),
        }
    }

    fn start_failed(&mut self, error: &WalError, durable: Durable, env: &mut Env) {
        log!(env, "node {} cannot start: {error}", self.id());
        let refused = matches!(error, WalError::Damaged { .. } | WalError::Superblock { .. });
        if self.disk_faults.has_failed() {
            if self.disk_faults.has_halted() {
                crash_disk(&durable.disk, env);
            }
            self.down = Some(durable);
            self.life += 1;
            let restart_us = env.random.host.between(1_000, 2 * env.swarm.election_us());
            env.schedule_node(restart_us, self.place, self.life, NodeEvent::Start);
        } else if refused && env.damaged.contains_key(&self.place) {
            self.down = Some(durable);
            self.lose("its log is damaged", env);
        } else {
            env.checks.fail("LogRecovery", format!("node {} cannot start: {error}", self.id()));
        }
    }

    /// Starts the node if it is down.
    pub fn start_now(&mut self, env: &mut Env) {
        if self.up.is_none() {
            env.schedule_node(1, self.place, self.life, NodeEvent::Start);
        }
    }

    /// Lets an fsync in progress finish at the normal speed. Called when the disk is no longer slow.
    pub fn hasten_fsync(&mut self, env: &mut Env) {
        if self.up.as_ref().is_some_and(|host| host.process.is_writing()) {
            let delay = env.fsync_us(self.place);
            env.schedule_node(delay, self.place, self.life, NodeEvent::Synced);
        }
    }

    /// Marks the node as lost: it will never start again.
    pub fn lose(&mut self, why: &str, env: &mut Env) {
        log!(env, "node {} is lost: {why}", self.id());
        self.lost = true;
        env.releases.forget(self.place);
        self.life += 1;
        self.down = None;
        self.up = None;
    }

    fn end_if_failed(&mut self, env: &mut Env) {
        self.count_disk_faults(env);
        let Some(host) = self.up.take_if(|host| host.process.failed) else { return };
        let power = self.disk_faults.has_halted()
            || env.random.host.percent(env.swarm.faults.level(FaultClass::Power));
        let down_us = env.random.host.between(1_000, 2 * env.swarm.election_us());
        self.end(*host, power, down_us, env);
    }

    fn end(&mut self, host: Host, power: bool, down_us: u64, env: &mut Env) {
        record!(env, TraceEvent::Crash { node: self.id().0, power, down_us });
        env.stats.count(if power { Fault::PowerCut } else { Fault::Kill });
        if power && host.process.is_writing() {
            env.stats.count(Fault::TornWrite);
        }
        env.notify(self.place, || Notice::Ended { power });
        let durable = host.end(env);
        self.disk_faults.disarm();
        if power {
            crash_disk(&durable.disk, env);
        }
        self.down = Some(durable);
        self.life += 1;
        self.stall.paused_until = 0;
        env.schedule_node(down_us, self.place, self.life, NodeEvent::Start);
    }

    fn count_disk_faults(&self, env: &mut Env) {
        for fault in self.disk_faults.take_happened() {
            log!(env, "node {}: {}", self.id(), fault.name());
            env.stats.count(fault);
        }
    }

    /// Flips a bit on the disk at a position where the log can detect the damage. With `recent`, the bit is
    /// in the most recent entries. Returns false if there is nothing to flip.
    pub fn flip_bit(&mut self, recent: bool, random: &mut Random, env: &mut Env) -> bool {
        let durable = match (&self.up, &self.down) {
            (Some(host), _) => &host.process.durable,
            (None, Some(durable)) => durable,
            (None, None) => return false,
        };
        let (segment, bytes) = durable.last_frame;
        let superblocks = [("superblock-a".to_owned(), 512), ("superblock-b".to_owned(), 512)];
        let segments = (1..=segment).map(|number| {
            let whole = env.swarm.segment_bytes;
            (format!("wal-{number:016x}.log"), if number == segment { bytes } else { whole })
        });
        let mut files: Vec<(String, u64)> =
            segments.filter(|(name, _)| durable.disk.content(name).is_some()).collect();
        if recent {
            files.retain(|(name, _)| *name == format!("wal-{segment:016x}.log"));
        } else if random.percent(15) {
            files = superblocks.into();
        }
        files.retain(|(_, bytes)| *bytes > 0);
        if files.is_empty() {
            return false;
        }
        let (file, bytes) = &files[random.below(files.len() as u64) as usize];
        let from = if recent { bytes.saturating_sub(RECENT_BYTES) } else { 0 };
        let (byte, bit) = (random.between(from, *bytes), random.below(8) as u8);
        log!(env, "node {}: bit {bit} of byte {byte} of {file} is flipped", self.id());
        durable.disk.flip(file, byte, bit)
    }

    /// Deletes the checkpoints of a node that is down.
    pub fn lose_checkpoint(&mut self, env: &mut Env) {
        if let Some(durable) = &mut self.down {
            log!(env, "node {} loses its checkpoint", node_id(self.place));
            durable.checkpoints.values_mut().for_each(|checkpoint| *checkpoint = MemoryStorage::new());
        }
    }
}

impl SimNode for Node {
    fn life(&self) -> u64 {
        self.life
    }

    fn is_up(&self) -> bool {
        self.up.is_some()
    }

    fn is_leader(&self) -> bool {
        self.host().is_some_and(|host| host.first().role == Role::Leader)
    }

    fn stall(&mut self) -> &mut Stall {
        &mut self.stall
    }

    fn handle(&mut self, event: NodeEvent, env: &mut Env) {
        let (kind, content) = event.digest();
        env.trace.event(kind, env.now, self.place as u64, content);
        if let NodeEvent::Start = event {
            return self.start(env);
        }
        let Some(host) = &mut self.up else { return env.refuse_connection(event) };
        let now = env.now;
        if env.swarm.catch_up && self.stall.frozen_until <= now {
            // Process all ticks that are due, such as those missed in a pause, before the event.
            while self.next_tick <= now {
                self.next_tick += self.tick_us;
                host.handle(NodeEvent::Tick, env);
            }
        }
        match event {
            NodeEvent::Tick => self.tick(env),
            // The process has failed during the ticks above, so it cannot handle the event.
            event if host.process.failed => env.refuse_connection(event),
            event => host.handle(event, env),
        }
        self.end_if_failed(env);
    }

    fn crash(&mut self, power: bool, down_us: u64, env: &mut Env) -> bool {
        let Some(host) = self.up.take_if(|host| host.process.unconfirmed_frames == 0) else { return false };
        self.end(*host, power, down_us, env);
        true
    }

    fn set_clock_rate(&mut self, permille: u64, env: &Env) {
        self.tick_us = env.swarm.tick_us * permille / 1000;
    }

    fn advance_clock(&mut self, ticks: u64, env: &mut Env) {
        if let Some(host) = &mut self.up {
            env.trace.event(16, env.now, self.place as u64, ticks);
            (0..ticks).for_each(|_| host.handle(NodeEvent::Tick, env));
        }
        self.end_if_failed(env);
    }

    fn unknown_message(&self) -> Option<Bytes> {
        let term = self.host()?.first().status().promised.round;
        Some(process::frame(FIRST_GROUP, &UnknownMessage { term }))
    }
}

/// A message whose tag this release does not know.
struct UnknownMessage {
    term: u64,
}

impl Encode for UnknownMessage {
    fn encode(&self, out: &mut Writer) {
        out.u64(self.term);
        out.u8(250);
    }
}

fn crash_disk(disk: &MemoryDisk, env: &mut Env) {
    let random = &mut env.random.disk;
    disk.crash(|bound| random.below(bound));
}

/// Sometimes arms a power failure that hits one of the first disk operations of a node's recovery.
fn may_crash_in_recovery(faults: &DiskFaults, env: &mut Env) {
    let percent = env.swarm.faults.level(FaultClass::CrashInRecovery);
    if percent > 0 && env.random.host.percent(percent) {
        let after = env.random.host.below(40);
        let (verdict, fault) = (Injection::Halt, Fault::DiskCrash);
        faults.arm(DiskFault { operations: Operations::All, after, verdict, fault });
    }
}
