//! A seeded run of a cluster with random faults, and its recovery.
//!
//! The run delivers, loses, repeats and reorders messages, cuts links, breaks connections, crashes and
//! restarts replicas (which lose their unsynced writes), compacts logs, delays snapshots, changes the
//! membership, transfers the leadership, damages logs (never a second one before the first is repaired), and
//! meanwhile proposes and reads. Every property of this crate is checked after every step. Then all faults
//! end, and the cluster must recover: it must have one leader, apply every new proposal everywhere, and serve
//! every new read.

use std::collections::BTreeSet;

use quorate_protocol::{Consensus, EntryKind, Event, Index, Membership, NodeId, Random, ReadId};

use crate::cluster::{Cluster, Planted, Settings};
use crate::node::ReadState;
use crate::{CoreAdapter, Detail};

/// The number of steps during which a run injects faults.
const STEPS: usize = 2_000;

/// The number of ticks within which the cluster must recover once the faults have ended.
const RECOVERY_TICKS: usize = 400;

/// The number of transcript lines that a failure shows.
const SHOWN_LINES: usize = 60;

/// Counters of a run, so that a test can assert that enough happened in the run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Stats {
    pub leaders: usize,
    pub committed: u64,
    pub snapshots: usize,
    pub served: usize,
    pub changes: usize,
    /// Transfers of leadership that began.
    pub transfers: usize,
    pub damaged: usize,
}

/// How likely each fault is in a run, in percent unless stated otherwise. The values are drawn from the run's
/// seed.
#[derive(Debug)]
struct Faults {
    /// The maximum number of messages delivered at a time.
    max_deliveries: u64,
    loss: u64,
    disorder: u64,
    crashes: u64,
    cuts: u64,
    unsynced: u64,
    /// How often a leader is crashed or isolated just after an election or a commit, as in figure 8
    /// of the Raft paper.
    flaps: u64,
    changes: u64,
    transfers: u64,
    damage: u64,
    /// A node with a slow clock, and the percentage of ticks that it misses.
    slow: (NodeId, u64),
}

struct Run<D: CoreAdapter> {
    cluster: Cluster<D>,
    random: Random,
    faults: Faults,
    /// The number of commands and reads so far. This counter gives each of them a unique number.
    asked: u64,
    /// The node whose log was damaged last.
    damaged: Option<NodeId>,
    damages: usize,
    transfers: usize,
}

/// Makes `seeds` random runs, each with its own seed. Environment variables named after the protocol override
/// this choice: for example, `RAFT_SEEDS=n` runs n seeds, and `RAFT_SEED=n` runs only seed n, with a
/// transcript.
///
/// # Panics
/// Panics if a property is violated, or if the runs had too little activity for the result to be meaningful.
pub fn check_seeds<D: CoreAdapter>(seeds: u64) {
    let given = |name| std::env::var(format!("{}_{name}", D::Core::NAME.to_uppercase())).ok()?.parse().ok();
    let run = |seed, detail| chaos::<D>(seed, detail, None).unwrap_or_else(|what| panic!("{what}"));
    if let Some(seed) = given("SEED") {
        run(seed, Detail::Full);
        return;
    }
    let runs: Vec<Stats> =
        (0..given("SEEDS").unwrap_or(seeds)).map(|seed| run(seed, Detail::Silent)).collect();
    let exceeds = |name, per_run: f64, count: fn(&Stats) -> usize| {
        let total: usize = runs.iter().map(count).sum();
        println!("{name}: {total}");
        assert!(total as f64 > per_run * runs.len() as f64, "{name}: only {total}");
    };
    exceeds("leaders", 1.5, |run| run.leaders);
    exceeds("committed", 40.0, |run| run.committed as usize);
    exceeds("snapshots", 1.0, |run| run.snapshots);
    exceeds("served", 8.0, |run| run.served);
    exceeds("changes", 1.0, |run| run.changes);
    exceeds("transfers", 0.5, |run| run.transfers);
    exceeds("damaged", 0.5, |run| run.damaged);
}

/// Runs a cluster with random faults, then checks that it recovers. The error names the seed and the violated
/// property.
pub(crate) fn chaos<D: CoreAdapter>(
    seed: u64,
    detail: Detail,
    planted: Option<Planted>,
) -> Result<Stats, String> {
    let mut random = Random::new(seed);
    let mut settings = Settings::new([3, 3, 5][random.below(3) as usize], seed, detail);
    settings.planted = planted;
    settings.max_message_bytes = [1, 80, 1 << 20][random.below(3) as usize];
    settings.max_inflight = random.between(1, 5) as usize;
    settings.election_ticks = [10, 20, 40][random.below(3) as usize];
    let mut faults = Faults {
        max_deliveries: random.between(1, 5),
        loss: [0, 5, 20][random.below(3) as usize],
        disorder: [0, 10, 40][random.below(3) as usize],
        crashes: [0, 40, 100][random.below(3) as usize],
        cuts: [0, 40, 100][random.below(3) as usize],
        unsynced: [0, 50, 100][random.below(3) as usize],
        flaps: 0,
        changes: [0, 0, 30, 100][random.below(4) as usize],
        transfers: [0, 30, 100][random.below(3) as usize],
        damage: [0, 0, 50][random.below(3) as usize],
        slow: (NodeId(random.between(1, 4)), [0, 50, 90][random.below(3) as usize]),
    };
    settings.spares = if faults.changes > 0 { 2 } else { 0 };
    if random.percent(40) {
        settings.priority = (1..=3).map(|id| (NodeId(id), random.below(3) as u8)).collect();
    }
    if random.percent(25) {
        // In these runs, faults mostly hit leaders. Short election timeouts make terms pass quickly, and the
        // tiny message limit makes entries travel one at a time.
        (settings.election_ticks, settings.max_message_bytes) = (10, 1);
        faults = Faults { loss: 0, disorder: 0, crashes: 0, cuts: 0, unsynced: 0, flaps: 40, ..faults };
    }
    let cluster = Cluster::new(settings);
    let mut run = Run::<D> { cluster, random, faults, asked: 0, damaged: None, damages: 0, transfers: 0 };
    let done = run.inject_faults().and_then(|()| run.recover());
    done.map_err(|what| {
        let mut lines = run.cluster.take_lines();
        lines.retain(|line| !line.contains(" Heartbeat"));
        let name = D::Core::NAME;
        let shown = lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n");
        let upper = name.to_uppercase();
        let again = format!("{upper}_SEED={seed} cargo test -p quorate-{name} random -- --nocapture");
        format!("{again}\nseed {seed}: {what}\n{shown}")
    })
}

impl<D: CoreAdapter> Run<D> {
    fn pick<T: Copy>(&mut self, from: &[T]) -> Option<T> {
        match from.len() {
            0 => None,
            n => Some(from[self.random.below(n as u64) as usize]),
        }
    }

    fn sound(&self) -> Result<(), String> {
        self.cluster.violation.clone().map_or(Ok(()), Err)
    }

    fn inject_faults(&mut self) -> Result<(), String> {
        for id in self.cluster.ids() {
            let (sync, image) = (!self.random.percent(self.faults.unsynced), self.random.percent(50));
            let node = self.cluster.node(id);
            (node.autosync, node.autoimage) = (sync, image);
        }
        for _ in 0..STEPS {
            let before = (self.cluster.leaders(), self.cluster.observer.commit());
            match self.random.below(104) {
                0..58 => {
                    (0..self.random.between(1, self.faults.max_deliveries + 1)).for_each(|_| self.traffic())
                }
                58..72 => (0..if self.faults.flaps > 0 { 3 } else { 1 }).for_each(|_| self.time()),
                72..80 => self.clients(),
                80..96 => self.disks(),
                96..98 if self.random.percent(self.faults.cuts) => self.links(),
                98..100 if self.random.percent(self.faults.crashes) => self.crashes(),
                100..102 if self.random.percent(self.faults.changes) => self.change(),
                102 if self.random.percent(self.faults.transfers) => self.transfer(),
                103 if self.random.percent(self.faults.damage) => self.damage(),
                _ => {}
            }
            let after = (self.cluster.leaders(), self.cluster.observer.commit());
            if before != after && self.random.percent(self.faults.flaps) {
                self.crash_or_isolate_leader();
            }
            self.sound()?;
        }
        Ok(())
    }

    /// If there is a leader, heals all links and restarts all replicas that are down. Then crashes that
    /// leader, or isolates it and slows its clock.
    fn crash_or_isolate_leader(&mut self) {
        let Some(leader) = self.pick(&self.cluster.leaders()) else { return };
        self.cluster.network.heal(|_, _| true);
        for id in self.cluster.ids() {
            if self.cluster.nodes[&id].core.is_none() {
                self.cluster.restart(id);
            }
        }
        match self.random.percent(60) {
            true => self.cluster.crash(leader),
            false => {
                self.faults.slow = (leader, 90);
                self.cluster.isolate(leader);
            }
        }
    }

    fn traffic(&mut self) {
        let Some((from, to)) = self.pick(&self.cluster.network.busy()) else { return };
        let queued = self.cluster.network.queue(from, to).count();
        let at = match self.random.percent(self.faults.disorder) {
            true => self.random.below(queued as u64) as usize,
            false => 0,
        };
        match self.random.below(100) {
            dice if dice < self.faults.loss => _ = self.cluster.lose(from, to, at),
            90.. if queued < 20 && self.random.percent(self.faults.disorder) => {
                _ = self.cluster.network.duplicate(from, to, at)
            }
            _ => _ = self.cluster.deliver(from, to, at),
        }
        if queued > 30 {
            (0..15).for_each(|_| _ = self.cluster.lose(from, to, 0));
        }
    }

    fn time(&mut self) {
        let mut live = self.cluster.live();
        let (slow, misses) = self.faults.slow;
        if self.random.percent(misses) {
            live.retain(|id| *id != slow);
        }
        match self.random.percent(30) {
            true => live.into_iter().for_each(|id| self.cluster.tick(id)),
            false => {
                let Some(id) = self.pick(&live) else { return };
                // Now and then one clock runs ahead.
                let n = if self.random.percent(10) { 8 } else { 1 };
                (0..n).for_each(|_| self.cluster.tick(id));
            }
        }
    }

    fn clients(&mut self) {
        let leaders = self.cluster.leaders();
        let among =
            if self.random.percent(60) && !leaders.is_empty() { leaders } else { self.cluster.live() };
        let Some(id) = self.pick(&among) else { return };
        match self.random.percent(60) {
            true => {
                let commands = (0..self.random.between(1, 4)).map(|_| self.command()).collect();
                self.cluster.propose(id, commands);
            }
            false => {
                self.asked += 1;
                self.cluster.read(id, ReadId(self.asked));
            }
        }
    }

    fn command(&mut self) -> bytes::Bytes {
        self.asked += 1;
        format!("c{}", self.asked).into()
    }

    fn disks(&mut self) {
        let Some(id) = self.pick(&self.cluster.live()) else { return };
        match self.random.below(10) {
            0..7 => {
                let n = if self.random.percent(50) { 1 } else { usize::MAX };
                self.cluster.sync(id, n);
            }
            7 => {
                let applied = self.cluster.nodes[&id].state.id.index.0;
                let index = Index(self.random.below(applied + 1));
                self.cluster.compact(id, index);
            }
            _ => {
                let wanted: Vec<NodeId> = self.cluster.nodes[&id].wanted.iter().copied().collect();
                if let Some(to) = self.pick(&wanted) {
                    self.cluster.make_image(id, to);
                }
            }
        }
    }

    fn links(&mut self) {
        let ids = self.cluster.ids();
        let (Some(a), Some(b)) = (self.pick(&ids), self.pick(&ids)) else { return };
        match self.random.below(10) {
            0..4 => self.cluster.network.cut(a, b),
            4 => self.cluster.isolate(a),
            5 if a != b => self.cluster.reset_link(a, b),
            6..8 => self.cluster.network.heal(|from, to| from == a || to == a),
            _ => self.cluster.network.heal(|_, _| true),
        }
    }

    fn crashes(&mut self) {
        let live = self.cluster.live();
        let dead: Vec<NodeId> = self.cluster.ids().into_iter().filter(|id| !live.contains(id)).collect();
        match self.pick(&dead) {
            Some(id) if self.random.percent(70) => self.cluster.restart(id),
            _ => {
                if let Some(id) = self.pick(&live) {
                    self.cluster.crash(id);
                }
            }
        }
    }

    /// Asks a replica that believes it leads to change to a random membership.
    fn change(&mut self) {
        let Some(leader) = self.pick(&self.cluster.leaders()) else { return };
        let (mut voters, mut learners) = (Vec::new(), Vec::new());
        for id in self.cluster.ids() {
            match self.random.below(4) {
                0 => {}
                1 => learners.push(id),
                _ => voters.push(id),
            }
        }
        // Runs that damage logs need at least three voters, so that a quorum remains without the damaged one.
        if self.faults.damage == 0 || voters.len() > 2 {
            self.cluster.step(leader, Event::Change(Membership::new(voters, learners)));
        }
    }

    fn transfer(&mut self) {
        let (leaders, ids) = (self.cluster.leaders(), self.cluster.ids());
        let (Some(leader), Some(to)) = (self.pick(&leaders), self.pick(&ids)) else { return };
        self.cluster.step(leader, Event::Transfer(to));
        // Count the transfer if it has begun: the node then still leads, but reports to its host
        // that no leader is known.
        let leads = self.cluster.leaders().contains(&leader);
        self.transfers += usize::from(leads && self.cluster.nodes[&leader].follows.is_none());
    }

    /// Makes one replica's log unreadable from some entry on. Does nothing until the previously damaged log
    /// is repaired: if a majority of logs were damaged at once, committed entries could be lost.
    fn damage(&mut self) {
        let status = |id| self.cluster.status(id);
        let repaired = |id| status(id).is_some_and(|status| status.held == status.last);
        let may = self.damaged.is_none_or(repaired);
        let ids = self.cluster.ids();
        let Some(id) = self.pick(&ids).filter(|_| may) else { return };
        // Crash first: only what is durable can be damaged.
        self.cluster.crash(id);
        let disk = &self.cluster.nodes[&id].disk;
        let applied = disk.checkpoint.id.index.0.saturating_sub(disk.log.base.index.0);
        let entries = disk.log.entries.len() as u64;
        let keep = applied.min(entries) + self.random.below(entries.saturating_sub(applied) + 1);
        self.cluster.damage(id, keep as usize);
        (self.damaged, self.damages) = (Some(id), self.damages + 1);
    }

    /// Ends all faults, and checks that the cluster recovers.
    fn recover(&mut self) -> Result<Stats, String> {
        self.cluster.network.heal(|_, _| true);
        for id in self.cluster.ids() {
            if self.cluster.nodes[&id].core.is_none() {
                self.cluster.restart(id);
            }
            let wanted = self.cluster.nodes[&id].wanted.clone();
            wanted.into_iter().for_each(|to| _ = self.cluster.make_image(id, to));
            let node = self.cluster.node(id);
            (node.autosync, node.autoimage) = (true, true);
        }
        self.run_for(RECOVERY_TICKS)?;
        let leaders = self.cluster.leaders();
        if leaders.len() != 1 {
            let looks: Vec<_> = self.cluster.ids().into_iter().map(|id| self.cluster.status(id)).collect();
            return Err(format!("{} leaders after the faults: {looks:?}", leaders.len()));
        }
        self.make_all_voters(leaders[0])?;
        // A new voter may have a higher priority than the leader, so leave time for a leadership transfer.
        self.run_for(RECOVERY_TICKS / 4)?;
        // All replicas must have learned the commit index by now, without the help of a new proposal.
        self.check_all_equal()?;
        let before = self.asked;
        for id in self.cluster.ids() {
            let command = self.command();
            self.cluster.propose(id, vec![command]);
            self.asked += 1;
            self.cluster.read(id, ReadId(self.asked));
        }
        self.run_for(20)?;
        self.check_all_equal()?;
        self.check_served(before)
    }

    /// Makes every replica a voter, including those that are not members.
    fn make_all_voters(&mut self, leader: NodeId) -> Result<(), String> {
        let all = Membership::new(self.cluster.ids(), []);
        for _ in 0..10 {
            let leader = self.pick(&self.cluster.leaders()).unwrap_or(leader);
            self.cluster.step(leader, Event::Change(all.clone()));
            self.run_for(40)?;
            if self.cluster.status(leader).is_some_and(|status| status.membership == all) {
                return Ok(());
            }
        }
        Err("the membership does not come to include all replicas".into())
    }

    fn check_all_equal(&self) -> Result<(), String> {
        let commit = self.cluster.observer.commit();
        match self.cluster.nodes.iter().find(|(_, node)| node.state.id.index != commit) {
            Some((id, node)) => {
                Err(format!("{id} is at {} of {commit} after the faults", node.state.id.index))
            }
            None => Ok(()),
        }
    }

    fn run_for(&mut self, ticks: usize) -> Result<(), String> {
        let ids = self.cluster.ids();
        for _ in 0..ticks {
            ids.iter().for_each(|id| self.cluster.tick(*id));
            self.cluster.stabilize(&ids);
            self.sound()?;
        }
        Ok(())
    }

    /// Checks that all commands and reads numbered after `before` were served, and that no command was
    /// committed twice.
    fn check_served(&mut self, before: u64) -> Result<Stats, String> {
        let mut once = BTreeSet::new();
        for committed in &self.cluster.observer.committed {
            let entry = &committed.entry;
            if entry.kind == EntryKind::Command && !once.insert(&entry.data) {
                return Err(format!("{:?} is committed twice", entry.data));
            }
        }
        let mut stats = Stats {
            leaders: self.cluster.observer.leaders.len(),
            committed: self.cluster.observer.commit().0,
            damaged: self.damages,
            transfers: self.transfers,
            snapshots: self.cluster.images,
            ..Stats::default()
        };
        for (at, (id, node)) in self.cluster.nodes.iter().enumerate() {
            let command = format!("c{}", before + 2 * at as u64 + 1);
            if !once.contains(&bytes::Bytes::from(command.clone())) {
                return Err(format!("{command}, proposed at {id} after the faults, is not committed"));
            }
            let read = node.reads.get(&ReadId(before + 2 * at as u64 + 2));
            if !matches!(read, Some(ReadState::Served(_))) {
                return Err(format!("a read asked of {id} after the faults is {read:?}"));
            }
            stats.served += node.reads.values().filter(|read| matches!(read, ReadState::Served(_))).count();
        }
        let entries = self.cluster.observer.committed.iter().map(|committed| &committed.entry);
        stats.changes = entries.filter(|entry| entry.kind == EntryKind::Config).count();
        Ok(stats)
    }
}
