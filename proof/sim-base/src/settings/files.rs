//! The settings of simulator runs of the object store (`--protocol files` and `topics`).
//!
//! Objects have only a few dozen bytes and sweeps happen about once a second, so that even a short run has
//! many objects and many sweeps. The object store needs many seconds to recover from a fault, so a tick
//! stands for more time than in other runs.

use quorate_protocol::Random;

use super::swarm::{QueueLimits, Swarm, Timing};
use crate::draw::one_of;
use crate::faults::{FaultClass, Faults, Group};

/// The longest delay of a slow message or disk operation.
pub const LATE_MS: u64 = 4_000;

/// The fault classes that are excluded from runs of the object store:
/// * Damage to the log or state, and `Change` (of the members), could lead to the removal of a member whose
///   blocks are still needed. So only the object store's own simulated operator changes the members.
/// * `Mixed` makes some nodes run an older release, but buckets need the newest cluster level.
/// * `Depose` attacks lease reads, which these runs do not use.
pub(super) const EXCLUDED: [FaultClass; 7] = [
    FaultClass::LostWrite,
    FaultClass::Misdirected,
    FaultClass::BitFlip,
    FaultClass::StateLoss,
    FaultClass::Change,
    FaultClass::Mixed,
    FaultClass::Depose,
];

/// General fault classes that are also used in runs of the object store. Each is enabled with the same
/// probability as the object store's own classes (`Group::Files`).
const COMMON: [FaultClass; 5] =
    [FaultClass::Crash, FaultClass::Blackout, FaultClass::Pause, FaultClass::Partition, FaultClass::Wipe];

/// The settings of the object store. Most fields without a comment mirror those of `quorate_files::Options`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Store {
    pub buckets: usize,
    pub block_bytes: u32,
    pub volumes: u32,
    pub sweep_ms: u64,
    pub repair_ms: u64,
    pub expiry_ms: u64,
    /// The longest time that syncing blocks to disk takes, unless a fault delays it.
    pub sync_ms: u64,
    /// The maximum delay between a node applying a change of the directory and its object store seeing that
    /// change. A fault can make the delay longer.
    pub lag_ms: u64,
    /// The timeout of a call to another member, or of a proposed command.
    pub timeout_ms: u64,
    /// How long a member must be down before its replicas are replaced.
    pub dead_ms: u64,
    pub has_versions: bool,
    /// Whether buckets have lifecycle rules. If so, the clocks leap ahead by days, so that objects expire.
    pub has_lifecycle: bool,
    /// Whether buckets that have versions and lifecycle rules also have object lock.
    pub has_locks: bool,
    /// Whether an operator runs a scrub and a sweep at the end of the run. Otherwise the members' periodic
    /// background work must suffice.
    pub is_attended: bool,
    /// Whether the faults that are specific to the object store (`Group::Files`) hit only the first member.
    pub has_one_victim: bool,
    /// Whether the members also serve topics.
    pub has_topics: bool,
    /// Whether an operator moves topics to the trash and restores them. No seed draws this.
    pub has_trash: bool,
    /// Whether members get positions in revisions that a bucket then loses in a recovery. No seed draws this.
    pub has_rebuilds: bool,
    /// Whether volumes and shards are added during the run. No seed draws this.
    pub has_growth: bool,
    /// Whether an operator sets and changes the erasure code. No seed draws this.
    pub has_erasure: bool,
    /// Whether buckets page their indexes, and send incremental snapshots. No seed draws this.
    pub has_paging: bool,
    /// Whether members keep the index of their blocks in a file. No seed draws this.
    pub has_block_index: bool,
    /// Whether the run ends with lost folders, while a bucket and a needed holder are down. It takes six
    /// members. No seed draws this.
    pub has_lost_folders: bool,
}

impl Store {
    fn draw(random: &mut Random, has_one_victim: bool) -> Self {
        let is_attended = random.percent(60);
        let has_lifecycle = random.percent(25);
        Store {
            buckets: one_of(random, &[1, 1, 2]),
            block_bytes: one_of(random, &[8, 16, 32]),
            volumes: one_of(random, &[1, 2, 4]),
            sweep_ms: one_of(random, &[900, 1_500, 3_000]),
            repair_ms: one_of(random, if is_attended { &[500, 2_000, 15_000] } else { &[500, 1_000, 2_000] }),
            expiry_ms: if has_lifecycle { one_of(random, &[300, 1_000]) } else { 20_000 },
            sync_ms: one_of(random, &[1, 8, 40]),
            lag_ms: one_of(random, &[5, 100, 1_500]),
            timeout_ms: one_of(random, &[2_000, 2_000, 5_000]),
            dead_ms: one_of(random, &[500, 3_000, 60_000]),
            has_versions: random.percent(if has_lifecycle { 75 } else { 20 }),
            has_lifecycle,
            // Draw without advancing `random`, so that the seeds recorded in tests keep their other settings.
            has_locks: Random::new(random.clone().next_u64()).percent(40),
            is_attended,
            has_one_victim,
            has_topics: false,
            has_trash: false,
            has_rebuilds: false,
            has_growth: false,
            has_erasure: false,
            has_paging: false,
            has_block_index: false,
            has_lost_folders: false,
        }
    }
}

impl Swarm {
    /// Draws the settings for a simulated run of the object store. `nodes` overrides the initial number of
    /// members.
    pub fn with_files(mut random: Random, nodes: Option<usize>) -> Self {
        let random = &mut random;
        let is_restless = random.percent(30);
        let founders =
            one_of(random, if is_restless { &[4, 5, 6, 6] } else { &[1, 2, 3, 3, 3, 3, 4, 4, 5, 6] });
        // In some runs faults hit a single member, so that no other faults hide their effect.
        let has_one_victim = !is_restless && founders == 3 && random.percent(25);
        let files = Store::draw(random, has_one_victim);
        let mut swarm = Swarm {
            chaos_us: 1_000_000 * if has_one_victim { 10 } else { one_of(random, &[2, 5, 10]) },
            tick_us: 40_000,
            election_ticks: 8,
            heartbeat_ticks: 3,
            lease_drift: None,
            max_message_bytes: one_of(random, &[256, 1 << 20]),
            max_inflight: one_of(random, &[8, 64]),
            limits: QueueLimits::ample(),
            timing: Timing {
                network_us: (100, one_of(random, &[1_000, 4_000, 15_000])),
                tail_us: LATE_MS * 1_000,
                disk_us: (100, one_of(random, &[1_000, 8_000])),
                apply_us: one_of(random, &[200, 3_000, 20_000]),
                ..Timing::quick()
            },
            faults: Faults::default(),
            files,
            ..Swarm::draw(random.fork(), Some(nodes.unwrap_or(founders)))
        };
        swarm.load.clients = random.between(2, 5) as usize;
        if has_one_victim {
            use FaultClass::{BlocksFull, BlocksReadOnly, BlocksUnreadable, Hang};
            swarm.faults.set(one_of(random, &[Hang, Hang, BlocksUnreadable, BlocksReadOnly, BlocksFull]), 1);
        } else {
            swarm.draw_files_faults(random, is_restless);
        }
        if files.has_lifecycle && random.percent(50) {
            swarm.faults.set(FaultClass::WrongClock, 2);
        }
        swarm.faults.every_us = one_of(random, &[100_000, 350_000, 1_000_000]);
        swarm.faults.down_us = one_of(random, &[30_000, 500_000, 500_000, LATE_MS * 1_000]);
        swarm.timing.fifo = random.percent(40);
        swarm.restrict_to_files();
        swarm
    }

    /// Adds topics to a run of the object store.
    pub(super) fn add_topics(&mut self) {
        self.files.has_topics = true;
        // Blocks must be larger, because the header of a batch alone has 61 bytes. The faults must last
        // longer, because creating the shards takes a second or two.
        self.files.block_bytes *= 8;
        self.chaos_us = self.chaos_us.max(5_000_000);
    }

    fn draw_files_faults(&mut self, random: &mut Random, is_restless: bool) {
        let percent = one_of(random, &[0, 15, 15, 30, 30, 30, 50, 50, 50, 70, 70, 100]);
        let mishap_percent = one_of(random, &[1, 3, 10]);
        // Some runs also have faults that are aimed at consensus, drawn in the same way as in other worlds.
        if random.percent(percent / 2) {
            self.faults = Faults::draw(random, self.election_us() / 2, self.timing.network_us.1, false);
        }
        let mut weights = 0;
        for &class in FaultClass::ACTIONS {
            if (class.group() == Group::Files || COMMON.contains(&class)) && random.percent(percent) {
                self.faults.set(class, 2);
            }
            weights += self.faults.level(class);
        }
        for (class, level) in [(FaultClass::Loss, 10), (FaultClass::Duplicates, 10), (FaultClass::Stall, 2)] {
            self.faults.set(class, if random.percent(percent) { level * mishap_percent } else { 0 });
        }
        if random.percent(percent) {
            self.timing.tail_percent = mishap_percent;
        }
        self.faults.set(FaultClass::Power, 70);
        if is_restless {
            self.faults.set(FaultClass::Move, weights + 4);
            if random.percent(50) {
                self.faults.set(FaultClass::BlocksSlow, 2);
            }
        }
    }

    /// Switches off the faults and features that runs of the object store do not support.
    pub(super) fn restrict_to_files(&mut self) {
        EXCLUDED.into_iter().for_each(|class| self.switch_off(class));
        self.keyspaces = 0;
        self.write_quorum = 0;
        self.files.buckets = self.files.buckets.max(1);
        // Lifecycle rules make the clocks leap ahead by days. After a day a partition forgets its producers,
        // and may then store a repeated batch twice.
        self.files.has_lifecycle &= !self.files.has_topics;
        if self.files.has_erasure {
            // A part of a block has at least 64 bytes, and most data fragments should have some of it.
            self.files.block_bytes = self.files.block_bytes.max(160);
            self.chaos_us = self.chaos_us.max(5_000_000);
        }
        self.load.watchers = 0;
        self.load.leases = false;
        self.load.compact = false;
    }

    /// Returns true for a run of the object store. Always false in the WebAssembly build for the browser.
    #[inline]
    pub fn has_files(&self) -> bool {
        cfg!(not(target_arch = "wasm32")) && self.files.buckets > 0
    }

    #[inline]
    pub fn has_paging(&self) -> bool {
        self.has_files() && self.files.has_paging
    }

    /// Returns true if the run has groups other than the first group: further keyspaces, or buckets.
    #[inline]
    pub fn has_directory(&self) -> bool {
        self.keyspaces > 0 || self.has_files()
    }
}
