//! Adds volumes and shards while the faults last.
//!
//! In the server a leader does this. Here any member does, since a deposed leader may act on a stale
//! directory. The disks claim to be so small that a few blocks seal a volume.

use std::collections::BTreeMap;

use quorate_streams::SHARDS;
use quorate_volumes::growth::Disk;

use super::world::{Sim, World};

/// The size that each disk reports, in blocks.
const DISK_BLOCKS: u64 = 100;

/// No volumes are added beyond this number, which keeps runs short.
const ENOUGH_VOLUMES: usize = 16;

const MAX_ADDED_SHARDS: u64 = 3;

pub async fn run(sim: Sim) {
    while sim.with(|world| world.is_faulty) {
        if let Some(member) = sim.with(|world| world.pick(&world.up())) {
            grow(&sim, member);
        }
        sim.idle(sim.settings.faults_ms / 5).await;
    }
    let mut world = sim.world();
    let first_added =
        world.volumes().map(|volume| volume.id).min().map_or(0, |first| first + sim.settings.store.volumes);
    if disks(&mut world).values().any(|disk| disk.volume_bytes.keys().any(|id| *id >= first_added)) {
        world.count("added volumes used");
    }
}

fn grow(sim: &Sim, member: u64) {
    let mut world = sim.world();
    let files = world.files(member).filter(|_| world.volumes().count() < ENOUGH_VOLUMES);
    let streams = world.streams(member);
    let disks = disks(&mut world);
    let shards = SHARDS + world.random.between(1, MAX_ADDED_SHARDS) as u8;
    drop(world);
    if let Some(files) = files {
        sim.runtime.spawn(Some(member), async move { _ = files.volumes().grow(&disks, 1).await });
    }
    if let Some(streams) = streams {
        sim.runtime.spawn(Some(member), async move { _ = streams.add_shards(shards).await });
    }
}

fn disks(world: &mut World) -> BTreeMap<u64, Disk> {
    let total_bytes = DISK_BLOCKS * u64::from(world.settings.store.block_bytes);
    let members = world.up();
    let measure = |id: u64| {
        let volume_bytes = world.member(id).blocks.as_ref()?.bytes_by_prefix();
        let free_bytes = total_bytes.saturating_sub(volume_bytes.values().sum());
        Some((id, Disk { total_bytes, free_bytes, volume_bytes }))
    };
    members.into_iter().filter_map(measure).collect()
}
