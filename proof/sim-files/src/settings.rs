//! Derives the settings of the object store and of its faults from the swarm of a run.

use quorate_sim_base::settings::files::Store;
use quorate_sim_base::settings::swarm::Swarm;

use crate::faults::FaultClass;

#[derive(Clone, Debug)]
pub struct Settings {
    pub founders: u64,
    pub store: Store,
    pub files: quorate_files::Options,
    /// If set, the object store's faults hit only this member.
    pub victim: Option<u64>,
    /// The duration of the phase with clients and faults.
    pub faults_ms: u64,
    /// The chance that a disk operation is delayed.
    pub late_percent: u64,
    /// The chance that a client's transfer stalls.
    pub stall_percent: u64,
    pub has_crashes: bool,
    pub clients: usize,
}

impl Settings {
    pub fn of(swarm: &Swarm) -> Self {
        let store = swarm.files;
        let files = quorate_files::Options {
            inline_bytes: 4,
            block_bytes: store.block_bytes,
            volumes: store.volumes,
            sweep_ms: store.sweep_ms,
            repair_ms: store.repair_ms,
            expiry_ms: store.expiry_ms,
            read_blocks: 2,
            scrub_ms: if store.is_attended { 3_600_000 } else { 6_000 },
        };
        Settings {
            founders: swarm.nodes as u64,
            store,
            files,
            victim: store.has_one_victim.then_some(1),
            faults_ms: swarm.chaos_us / 1000,
            late_percent: swarm.timing.tail_percent,
            stall_percent: swarm.faults.level(FaultClass::Stall),
            has_crashes: swarm.has(FaultClass::Crash),
            clients: swarm.load.clients,
        }
    }
}
