//! The settings that a seed draws: the size of the cluster, its speeds, its load and its faults.
//!
//! All settings are drawn once, before the run begins. Each fault class is on or off and, when on, mild or
//! severe. This technique is called swarm testing (Groce and others, ISSTA 2012). A run in which everything
//! fails at once rarely gets far enough to meet a subtle bug; most bugs need two or three kinds of faults and
//! the absence of the others.
//!
//! Most runs are *storms*: a few seconds of dense faults. Some last a virtual hour or a day, with longer
//! ticks and with load and faults spread over the whole time. In those runs clocks drift, log segments are
//! recycled again and again, leases and leaderships live long, and faults are far apart. Idle time costs only
//! ticks, so simulating a day takes about a second.
//!
//! Lease reads rely on clocks. In runs with lease reads, clock rates may differ up to the configured bound,
//! but no further. Clocks then neither jump nor freeze, and a node that was paused processes the ticks that
//! it missed before anything else. In runs where clocks jump, leases of keys may expire early, and this is
//! not checked.
//!
//! Times are microseconds of virtual time.

use quorate_protocol::Random;

use super::files::Store;
use crate::draw::one_of;
use crate::faults::Faults;

/// The settings of one run, as drawn from its seed. See the [module](self).
#[derive(Clone, Debug)]
pub struct Swarm {
    /// The number of nodes at the start of the run, in all sites together.
    pub nodes: usize,
    /// The number of sites: separate sets of nodes, each with its own replicated log. Only runs of atomic
    /// commit have more than one.
    pub groups: usize,
    /// The number of keyspaces besides the default one. Their replicas are on the same nodes.
    pub keyspaces: usize,
    /// The number of random steps that the operator takes in a run that tests operator commands; 0 in all
    /// other runs.
    pub operations: usize,
    /// The number of random steps in the world of placement; 0 in all other runs.
    pub placement: usize,
    /// The number of buckets in a run that tests operator commands. If it is not 0, the run also has a shard.
    pub buckets: usize,
    /// The number of lasting faults that follow the recovery in a run with keyspaces. If it is not 0, the
    /// nodes run the failure detector.
    pub sickness: usize,
    /// The length of the fault phase, which is the first phase of a run.
    pub chaos_us: u64,
    /// The length of a tick of an accurate clock.
    pub tick_us: u64,
    /// Whether clocks run at different rates.
    pub skew: bool,
    /// Whether a node processes the ticks that it missed during a pause.
    pub catch_up: bool,
    /// Whether nodes have different limits and timeouts, as during an upgrade.
    pub mixed: bool,
    /// Enables reads under a leader's lease, for clocks whose rates differ by at most this percentage.
    pub lease_drift: Option<u8>,
    /// Whether nodes have different priorities for becoming the leader.
    pub priorities: bool,
    /// The minimum election timeout.
    pub election_ticks: u32,
    /// The ticks between a leader's heartbeats.
    pub heartbeat_ticks: u32,
    /// The maximum total size of the entries in one message.
    pub max_message_bytes: usize,
    /// The maximum number of messages with entries in flight to one peer.
    pub max_inflight: usize,
    /// The number of applied entries that stay in the log, so that followers can catch up without a snapshot.
    pub retain_entries: usize,
    /// The number of entries that are applied between two checkpoints.
    pub checkpoint_every: u64,
    pub segment_bytes: u64,
    /// How many voters must accept a value; 0 for a majority. It applies only to protocols with flexible
    /// quorums, and only while there are at least that many voters.
    pub write_quorum: u32,
    pub limits: QueueLimits,
    pub timing: Timing,
    pub faults: Faults,
    pub load: Load,
    /// The settings of the Chord ring. They are drawn from the seed only in runs of Chord.
    pub ring: Ring,
    /// The settings of atomic commit. They are drawn from the seed only in runs of atomic commit, and are
    /// otherwise 0.
    pub commit: Commit,
    /// The settings of the object store. They are drawn from the seed only in runs that simulate it, and are
    /// otherwise 0.
    pub files: Store,
}

#[derive(Clone, Debug, Default)]
pub struct Ring {
    /// The length of a Chord node's successor list.
    pub successors: usize,
    /// Whether the run's failures stay within the assumptions of Zave's correctness proof for Chord.
    pub gentle: bool,
}

/// The settings of atomic commit: see `quorate_commit::Config`. Timeouts are in ticks.
#[derive(Clone, Debug, Default)]
pub struct Commit {
    pub vote_ticks: u64,
    pub retry_ticks: u64,
    pub doubt_ticks: u64,
    pub close_ticks: u64,
    /// The maximum number of log records of atomic commit that a site has proposed and not yet committed.
    pub max_proposed: usize,
}

/// How many requests a node queues before it refuses more, and how long they may wait. In some runs the
/// limits are so low that nodes are overloaded.
#[derive(Clone, Debug)]
pub struct QueueLimits {
    /// The maximum size of the entries that are proposed but not committed.
    pub uncommitted_bytes: usize,
    /// The maximum number of proposals that wait for a leader.
    pub proposals: usize,
    /// The maximum number of reads that wait in the orderer.
    pub reads: usize,
    /// How long a request waits for a leader, in tenths of the election timeout.
    pub patience_tenths: u64,
}

/// The simulated latencies of the network, of disks, and of applying entries.
#[derive(Clone, Debug)]
pub struct Timing {
    /// The minimum and maximum latency of a message.
    pub network_us: (u64, u64),
    /// The percentage of messages that take up to [`Self::tail_us`] longer.
    pub tail_percent: u64,
    pub tail_us: u64,
    /// Whether each link keeps the order of its messages.
    pub fifo: bool,
    /// The minimum and maximum duration of an fsync.
    pub disk_us: (u64, u64),
    /// The longest time between the commit of an entry and its application.
    pub apply_us: u64,
    /// The time between two chunks of a snapshot. It models the limit on the rate at which snapshots are
    /// sent.
    pub chunk_us: u64,
}

#[derive(Clone, Debug)]
pub struct Load {
    /// The number of clients, each with one request at a time.
    pub clients: usize,
    pub keys: u64,
    /// The longest time between a reply and the next request.
    pub think_us: u64,
    /// The timeout of a request.
    pub patience_us: u64,
    /// The percentage of requests that are reads.
    pub read_percent: u64,
    pub watchers: usize,
    /// Whether clients compact the key-value store's old revisions.
    pub compact: bool,
    /// Whether clients attach keys to leases.
    pub leases: bool,
    /// In runs of atomic commit, the maximum number of sites in one transaction on the keys that hold lists
    /// or registers.
    pub participants: usize,
    /// The probability, in percent, that the operator moves a keyspace when it has the opportunity.
    pub move_percent: u64,
}

/// The length of a run, which also decides the length of its ticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Length {
    Storm,
    Hour,
    Day,
}

impl Length {
    fn draw(random: &mut Random) -> Self {
        match random.below(1000) {
            0..20 => Length::Day,
            20..140 => Length::Hour,
            _ => Length::Storm,
        }
    }

    fn tick_us(self) -> u64 {
        match self {
            Length::Storm => TICK_US,
            Length::Hour => 30 * TICK_US,
            Length::Day => 200 * TICK_US,
        }
    }

    fn chaos_us(self, random: &mut Random) -> u64 {
        match self {
            Length::Storm => random.between(6_000_000, 20_000_000),
            Length::Hour => random.between(2_400, 4_800) * 1_000_000,
            Length::Day => random.between(60_000, 110_000) * 1_000_000,
        }
    }
}

impl Swarm {
    /// Draws the settings of a run; `nodes` overrides the number of replicas.
    pub fn draw(mut random: Random, nodes: Option<usize>) -> Self {
        let random = &mut random;
        let nodes = nodes.unwrap_or(if random.percent(65) { 3 } else { 5 });
        let length = Length::draw(random);
        let (tick_us, chaos_us) = (length.tick_us(), length.chaos_us(random));
        let lease_drift = random.percent(25).then(|| one_of(random, &[5, 20, 35]));
        let ticks: &[u32] = if lease_drift.is_some() { &[10, 20, 30] } else { &[4, 6, 10, 20, 30] };
        let election_ticks = one_of(random, ticks);
        let timeout_us = election_ticks as u64 * tick_us;
        let mut timing = Timing::draw(random, timeout_us);
        let mut load = Load::draw(random, timeout_us);
        if lease_drift.is_some() {
            // A read under a leader's lease can be stale only briefly, around an election, so read often.
            (load.think_us, load.read_percent) = (3_000, 85);
            if random.percent(75) {
                timing = Timing { disk_us: (100, 1_000), apply_us: 200, ..timing };
                (timing.network_us, timing.tail_percent) = ((50, 1_000), 0);
            }
        }
        let faultless = random.percent(6);
        let mut faults = Faults::draw(random, timeout_us, timing.network_us.1, lease_drift.is_some());
        if length != Length::Storm {
            // Spread out faults and requests, so that a long run has no more of them than a few short runs.
            faults.every_us = faults.every_us.max(chaos_us / random.between(30, 250));
            load.think_us = chaos_us / random.between(60, 300);
        }
        Swarm {
            nodes,
            groups: 1,
            keyspaces: 0,
            operations: 0,
            placement: 0,
            buckets: 0,
            sickness: 0,
            chaos_us,
            tick_us,
            skew: random.percent(40) || lease_drift.is_some() && random.percent(60),
            catch_up: random.percent(50) || lease_drift.is_some(),
            mixed: random.percent(15),
            lease_drift,
            priorities: random.percent(25),
            election_ticks,
            heartbeat_ticks: (election_ticks / one_of(random, &[3, 4, 8])).max(1),
            max_message_bytes: one_of(random, &[32, 32, 64, 64, 256, 1 << 20]),
            max_inflight: one_of(random, &[1, 2, 8, 64]),
            retain_entries: one_of(random, &[1, 5, 20, 60, 300]),
            checkpoint_every: one_of(random, &[3, 10, 40, 150]),
            segment_bytes: one_of(random, &[8, 16, 32, 64]) * 1024,
            write_quorum: if random.percent(40) { random.between(1, 5) as u32 } else { 0 },
            limits: if random.percent(20) { QueueLimits::tight(random) } else { QueueLimits::ample() },
            timing,
            faults: if faultless { Faults::default() } else { faults },
            load,
            commit: Commit::default(),
            ring: Ring::default(),
            files: Store::default(),
        }
    }

    /// Returns the longest time that a follower with an accurate clock waits before it campaigns.
    pub fn election_us(&self) -> u64 {
        let slowest = if self.mixed { 3 } else { 2 };
        slowest * u64::from(self.election_ticks) * self.tick_us
    }

    /// Returns the length of this run's ticks as a multiple of the normal tick of 10 ms.
    pub fn stretch(&self) -> u64 {
        self.tick_us / TICK_US
    }

    /// Returns true if the nodes run the failure detector.
    pub fn has_detector(&self) -> bool {
        self.sickness > 0 && self.keyspaces > 0 && self.operations == 0
    }

    /// Returns the maximum number of events in a run. It is far above what a correct run needs, and is meant
    /// to catch messages that cause ever more messages.
    pub fn max_events(&self) -> u64 {
        // Topics and buckets add groups, each with its own elections, sweeps and rounds of repair.
        let factor = if self.files.has_topics || self.buckets > 0 { 8 } else { 1 };
        factor * (500_000 + 40 * self.nodes as u64 * (self.chaos_us / self.tick_us))
    }

    /// Draws the rate of a clock: the length of its ticks in thousandths of an accurate tick. With lease
    /// reads, every clock is either the fastest or the slowest that the drift bound allows.
    pub fn draw_rate(&self, random: &mut Random) -> u64 {
        let (low, high) = self.rates();
        match self.lease_drift {
            Some(_) => one_of(random, &[low, high]),
            None => random.between(low, high + 1),
        }
    }

    /// Returns the least and the greatest length of a tick, in thousandths of an accurate tick.
    fn rates(&self) -> (u64, u64) {
        match self.lease_drift {
            // Two clocks differ by no more than the bound that leaders' read leases are configured with.
            Some(percent) => (1000, 1000 + 10 * u64::from(percent)),
            // Up to 15 % too fast or too slow: far more than a quartz clock ever is.
            None => (FASTEST_PERMILLE, 1150),
        }
    }
}

/// A tick of 10 ms, as in production.
const TICK_US: u64 = 10_000;

/// The length of a tick of the fastest clock, in thousandths of an accurate tick.
pub const FASTEST_PERMILLE: u64 = 850;

impl QueueLimits {
    /// Returns limits so high that the clients, which each send one request at a time, cannot reach them.
    pub(super) fn ample() -> Self {
        QueueLimits { uncommitted_bytes: 1 << 20, proposals: 100, reads: 100, patience_tenths: 40 }
    }

    /// Returns true if the limits are so low that proposals may be refused when several arrive together.
    pub fn are_tight(&self) -> bool {
        let QueueLimits { uncommitted_bytes, proposals, .. } = QueueLimits::ample();
        self.uncommitted_bytes < uncommitted_bytes || self.proposals < proposals
    }

    fn tight(random: &mut Random) -> Self {
        QueueLimits {
            uncommitted_bytes: one_of(random, &[0, 40, 200, 1 << 20]),
            proposals: one_of(random, &[0, 1, 2, 100]),
            reads: one_of(random, &[1, 2, 100]),
            patience_tenths: one_of(random, &[1, 5, 40]),
        }
    }
}

impl Timing {
    pub fn draw(random: &mut Random, timeout_us: u64) -> Self {
        let slowest = one_of(random, &[500, 2_000, 10_000, timeout_us / 4, timeout_us / 2]);
        let tail_percent = if random.percent(50) { random.between(1, 15) } else { 0 };
        Timing {
            network_us: (random.between(50, 500), 500 + slowest),
            tail_percent,
            tail_us: one_of(random, &[timeout_us / 2, timeout_us, 3 * timeout_us]),
            fifo: random.percent(40),
            disk_us: (100, one_of(random, &[200, 1_000, 8_000, 40_000])),
            apply_us: one_of(random, &[1, 200, 3_000, 20_000]),
            chunk_us: one_of(random, &[20, 200, 2_000, 10_000]),
        }
    }

    /// Returns the timing of the recovery phase: all delays are short, and links keep the order of messages.
    pub fn quick() -> Self {
        Timing {
            network_us: (100, 300),
            tail_percent: 0,
            tail_us: 0,
            fifo: true,
            disk_us: (100, 300),
            apply_us: 50,
            chunk_us: 20,
        }
    }
}

impl Load {
    fn draw(random: &mut Random, timeout_us: u64) -> Self {
        Load {
            clients: random.between(2, 7) as usize,
            keys: random.between(1, 6),
            think_us: one_of(random, &[5_000, 30_000, 100_000]),
            patience_us: one_of(random, &[2 * timeout_us, 6 * timeout_us, 1_500_000]),
            read_percent: one_of(random, &[10, 40, 70]),
            watchers: random.below(5) as usize,
            compact: random.percent(40),
            leases: random.percent(25),
            participants: 0,
            move_percent: 0,
        }
    }
}
