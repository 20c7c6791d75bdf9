//! `--set`: gives a name to every numeric setting that is drawn from a run's seed. Such a named setting is
//! called a *knob*.
//!
//! `--set load.clients=1,timing.disk_max_us=300` changes knobs, and the header of a trace file lists them.
//! Shrinking a failed run lowers them. The list of knobs is complete: [`name_all_fields`] does not compile if
//! it omits a field of the settings, and the knobs of fault classes are generated from the table of those
//! classes.

use super::files::Store;
use super::swarm::{Commit, Load, QueueLimits, Ring, Swarm, Timing};
use crate::faults::{FaultClass, Faults, with_fault_classes};

pub struct Knob {
    pub name: &'static str,
    /// The least and the greatest value that `--set` accepts for this setting.
    pub bounds: (u64, u64),
    pub get: fn(&Swarm) -> u64,
    pub set: fn(&mut Swarm, u64),
}

/// A field that can be set from a number.
trait Number {
    fn number(&self) -> u64;
    fn assign(&mut self, value: u64);
}

macro_rules! numbers {
    ($($kind:ty)*) => {$(
        impl Number for $kind {
            fn number(&self) -> u64 {
                *self as u64
            }
            fn assign(&mut self, value: u64) {
                *self = value as $kind;
            }
        }
    )*};
}
numbers!(u64 u32 usize);

impl Number for bool {
    fn number(&self) -> u64 {
        u64::from(*self)
    }
    fn assign(&mut self, value: u64) {
        *self = value != 0;
    }
}

macro_rules! knob {
    ($name:literal in $least:literal..=$most:literal: $($field:tt).+) => {
        Knob {
            name: $name,
            bounds: ($least, $most),
            get: |swarm| swarm.$($field).+.number(),
            set: |swarm, value| swarm.$($field).+.assign(value),
        }
    };
}

/// Defines the setting `faults.NAME` of `--set`: the strength of a fault class.
macro_rules! level {
    ($class:ident $name:literal $most:literal) => {
        Knob {
            name: concat!("faults.", $name),
            bounds: (0, $most),
            get: |swarm| swarm.faults.level(FaultClass::$class),
            set: |swarm, value| swarm.faults.set(FaultClass::$class, value),
        }
    };
}

macro_rules! knobs {
    (
        rates { $($rate:ident $rate_name:literal $rate_group:ident ($percent:literal, $drawn:literal, $most:literal)
            $rate_text:literal $rate_counters:tt;)* }
        actions { $($action:ident $action_name:literal $action_group:ident $chance:tt $target:ident $function:ident
            $action_text:literal $action_counters:tt;)* }
        settings $settings:tt
    ) => {
        /// All knobs (the settings that `--set` can change), in the order in which they are listed.
        pub static KNOBS: &[Knob] = &[
            knob!("chaos_us" in 0..=604_800_000_000: chaos_us),
            knob!("tick_us" in 1_000..=1_000_000: tick_us),
            knob!("keyspaces" in 0..=16: keyspaces),
            knob!("operations" in 0..=1_000: operations),
            knob!("placement" in 0..=1_000: placement),
            knob!("buckets" in 0..=16: buckets),
            knob!("sickness" in 0..=10: sickness),
            knob!("skew" in 0..=1: skew),
            knob!("catch_up" in 0..=1: catch_up),
            knob!("mixed" in 0..=1: mixed),
            knob!("priorities" in 0..=1: priorities),
            knob!("election_ticks" in 2..=1_000: election_ticks),
            knob!("heartbeat_ticks" in 1..=1_000: heartbeat_ticks),
            knob!("max_message_bytes" in 1..=1_048_576: max_message_bytes),
            knob!("max_inflight" in 1..=1_024: max_inflight),
            knob!("retain_entries" in 0..=1_000_000: retain_entries),
            knob!("checkpoint_every" in 1..=1_000_000: checkpoint_every),
            knob!("segment_bytes" in 8_192..=67_108_864: segment_bytes),
            knob!("write_quorum" in 0..=100: write_quorum),
            knob!("limits.uncommitted_bytes" in 0..=1_048_576: limits.uncommitted_bytes),
            knob!("limits.proposals" in 0..=1_000_000: limits.proposals),
            knob!("limits.reads" in 1..=1_000_000: limits.reads),
            knob!("limits.patience_tenths" in 1..=1_000: limits.patience_tenths),
            knob!("timing.network_min_us" in 1..=10_000_000: timing.network_us.0),
            knob!("timing.network_max_us" in 1..=10_000_000: timing.network_us.1),
            knob!("timing.tail_percent" in 0..=100: timing.tail_percent),
            knob!("timing.tail_us" in 0..=60_000_000: timing.tail_us),
            knob!("timing.fifo" in 0..=1: timing.fifo),
            knob!("timing.disk_min_us" in 1..=10_000_000: timing.disk_us.0),
            knob!("timing.disk_max_us" in 1..=10_000_000: timing.disk_us.1),
            knob!("timing.apply_us" in 0..=10_000_000: timing.apply_us),
            knob!("timing.chunk_us" in 0..=10_000_000: timing.chunk_us),
            knob!("faults.every_us" in 0..=600_000_000: faults.every_us),
            knob!("faults.strike_within_us" in 0..=60_000_000: faults.strike_within_us),
            knob!("faults.down_us" in 0..=600_000_000: faults.down_us),
            $(level!($rate $rate_name $most),)*
            $(level!($action $action_name 1_000),)*
            knob!("load.clients" in 0..=100: load.clients),
            knob!("load.keys" in 1..=1_000: load.keys),
            knob!("load.think_us" in 0..=60_000_000: load.think_us),
            knob!("load.patience_us" in 1_000..=60_000_000: load.patience_us),
            knob!("load.read_percent" in 0..=100: load.read_percent),
            knob!("load.watchers" in 0..=100: load.watchers),
            knob!("load.compact" in 0..=1: load.compact),
            knob!("load.leases" in 0..=1: load.leases),
            knob!("load.participants" in 0..=50: load.participants),
            knob!("load.move_percent" in 0..=100: load.move_percent),
            knob!("commit.vote_ticks" in 1..=10_000: commit.vote_ticks),
            knob!("commit.retry_ticks" in 0..=10_000: commit.retry_ticks),
            knob!("commit.doubt_ticks" in 0..=10_000: commit.doubt_ticks),
            knob!("commit.close_ticks" in 0..=10_000: commit.close_ticks),
            knob!("ring.successors" in 0..=16: ring.successors),
            knob!("ring.gentle" in 0..=1: ring.gentle),
            knob!("files.buckets" in 0..=2: files.buckets),
            knob!("files.block_bytes" in 8..=1_024: files.block_bytes),
            knob!("files.volumes" in 1..=16: files.volumes),
            knob!("files.sweep_ms" in 100..=60_000: files.sweep_ms),
            knob!("files.repair_ms" in 100..=60_000: files.repair_ms),
            knob!("files.expiry_ms" in 100..=60_000: files.expiry_ms),
            knob!("files.sync_ms" in 0..=1_000: files.sync_ms),
            knob!("files.lag_ms" in 0..=60_000: files.lag_ms),
            knob!("files.timeout_ms" in 100..=60_000: files.timeout_ms),
            knob!("files.dead_ms" in 100..=600_000: files.dead_ms),
            knob!("files.has_versions" in 0..=1: files.has_versions),
            knob!("files.has_lifecycle" in 0..=1: files.has_lifecycle),
            knob!("files.has_locks" in 0..=1: files.has_locks),
            knob!("files.is_attended" in 0..=1: files.is_attended),
            knob!("files.has_one_victim" in 0..=1: files.has_one_victim),
            knob!("files.has_trash" in 0..=1: files.has_trash),
            knob!("files.has_rebuilds" in 0..=1: files.has_rebuilds),
            knob!("files.has_growth" in 0..=1: files.has_growth),
            knob!("files.has_erasure" in 0..=1: files.has_erasure),
            knob!("files.has_paging" in 0..=1: files.has_paging),
            knob!("files.has_block_index" in 0..=1: files.has_block_index),
            knob!("files.has_lost_folders" in 0..=1: files.has_lost_folders),
            // The value is 1 plus the clock drift, in percent, that lease reads tolerate. 0 turns lease reads
            // off.
            Knob {
                name: "lease_drift",
                bounds: (0, 100),
                get: |swarm| swarm.lease_drift.map_or(0, |percent| u64::from(percent) + 1),
                set: |swarm, value| swarm.lease_drift = value.checked_sub(1).map(|percent| percent as u8),
            },
        ];
    };
}
with_fault_classes!(knobs);

/// A compile-time reminder: this function fails to compile until it names every field of the settings. When
/// you name a new field here, also add a knob for it to the list above. `nodes`, `groups` and `has_topics`
/// follow from flags of their own, and have no knobs.
#[rustfmt::skip]
const fn name_all_fields(swarm: &Swarm) {
    let Swarm {
        nodes: _, groups: _, chaos_us: _, tick_us: _, skew: _, catch_up: _, mixed: _, lease_drift: _, priorities: _,
        election_ticks: _, heartbeat_ticks: _, max_message_bytes: _, max_inflight: _, retain_entries: _,
        checkpoint_every: _, segment_bytes: _, write_quorum: _, limits, timing, faults, load, commit, ring, keyspaces: _,
        files, operations: _, buckets: _, sickness: _, placement: _,
    } = swarm;
    let Store {
        buckets: _, block_bytes: _, volumes: _, sweep_ms: _, repair_ms: _, expiry_ms: _, sync_ms: _, timeout_ms: _,
        lag_ms: _, dead_ms: _, has_versions: _, has_lifecycle: _, is_attended: _, has_one_victim: _,
        has_locks: _, has_topics: _, has_trash: _, has_rebuilds: _, has_growth: _, has_erasure: _, has_paging: _,
        has_block_index: _, has_lost_folders: _,
    } = files;
    let Ring { successors: _, gentle: _ } = ring;
    let QueueLimits { uncommitted_bytes: _, proposals: _, reads: _, patience_tenths: _ } = limits;
    let Timing {
        network_us: (_, _), tail_percent: _, tail_us: _, fifo: _, disk_us: (_, _), apply_us: _, chunk_us: _,
    } = timing;
    // The other fields are the classes of faults, whose knobs are generated.
    #[expect(clippy::unneeded_wildcard_pattern)]
    let Faults { every_us: _, strike_within_us: _, down_us: _, .. } = faults;
    let Load {
        clients: _, keys: _, think_us: _, patience_us: _, read_percent: _, watchers: _, compact: _, leases: _,
        participants: _, move_percent: _,
    } = load;
    let Commit { vote_ticks: _, retry_ticks: _, doubt_ticks: _, close_ticks: _, max_proposed: _ } = commit;
}
const _: fn(&Swarm) = name_all_fields;

pub fn named(name: &str) -> Option<&'static Knob> {
    KNOBS.iter().find(|knob| knob.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::Random;

    #[test]
    fn every_knob_sets_a_field_of_its_own() {
        let drawn = Swarm::draw(Random::new(1), None);
        let values = |swarm: &Swarm| KNOBS.iter().map(|knob| (knob.get)(swarm)).collect::<Vec<_>>();
        for (at, knob) in KNOBS.iter().enumerate() {
            let mut swarm = drawn.clone();
            let other = if (knob.get)(&drawn) == knob.bounds.0 { knob.bounds.1 } else { knob.bounds.0 };
            (knob.set)(&mut swarm, other);
            let mut expected = values(&drawn);
            expected[at] = other;
            assert_eq!(values(&swarm), expected, "{}", knob.name);
            assert_eq!(named(knob.name).map(|knob| knob.name), Some(knob.name));
        }
    }
}
