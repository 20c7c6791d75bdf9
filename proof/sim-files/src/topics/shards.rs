//! Tracks the state of the shards' replicas, and checks the commands that they commit.

use std::collections::{BTreeMap, BTreeSet};

use quorate_files::Blob;
use quorate_kv::MemoryStorage;
use quorate_streams::{Answer, Command, Data, Fence, Found, PartitionId, Query, Read, ShardState};

use super::mirror::restore;
use crate::base::notice::ShardNotice;
use crate::world::{World, complete, note};

/// Returns the blobs of a partition's segments, as a fetch of the whole partition finds them.
fn segments(state: &ShardState<MemoryStorage>, partition: PartitionId) -> Vec<Blob> {
    let offset = state.bounds(partition).map_or(0, |bounds| bounds.start_offset);
    let reads = vec![Read { partition, offset, max_bytes: u32::MAX, is_committed: false }];
    let answer = state.query(&Query::Read { reads, max_bytes: u32::MAX, has_minimum: true });
    let Answer::Data(found) = answer else { return Vec::new() };
    match &found[..] {
        [Ok(Found { data: Data::Segments(segments), .. })] => {
            segments.iter().map(|segment| segment.blob).collect()
        }
        _ => Vec::new(),
    }
}

/// Restores a copy of a shard in which the topics in the trash can be fetched, too.
fn unfenced(storage: MemoryStorage) -> ShardState<MemoryStorage> {
    let mut state = restore(storage);
    if let Answer::Fences(fences) = state.query(&Query::Fences)
        && !fences.is_empty()
    {
        let lifted = fences.into_iter().map(|it| Fence { version: u64::MAX, is_fenced: false, ..it });
        state.apply(0, 0, Command::Fence(lifted.collect()));
    }
    state
}

impl World {
    /// Handles a notice from a member's replica of the shard `id`.
    pub fn observe_shard(&mut self, member: u64, id: u32, notice: ShardNotice) {
        let replicas = &mut self.topics.replicas;
        match notice {
            ShardNotice::State(storage) => replicas.entry((member, id)).or_default().replace(storage),
            ShardNotice::Leader(leader) => replicas.entry((member, id)).or_default().leader = leader,
            ShardNotice::Stopped => _ = replicas.remove(&(member, id)),
            ShardNotice::Served { request, response } => {
                complete(&mut self.waiting.shards, request, response)
            }
            ShardNotice::Committed { command, state } => self.check_segments(id, &command, &unfenced(state)),
        }
    }

    /// Checks, after a command, that the shard lists exactly the blobs of its segments as in use, and that
    /// the blocks of new segments are durable.
    fn check_segments(&mut self, id: u32, command: &Command, state: &ShardState<MemoryStorage>) {
        note!(self, "shard {id}: {command:?}");
        let shard = self.topics.shards.entry(id).or_default();
        if let Command::Append(appends) = command {
            shard.partitions.extend(appends.iter().map(|append| append.partition));
        }
        let blobs: Vec<Blob> = shard.partitions.iter().flat_map(|it| segments(state, *it)).collect();
        let before = std::mem::take(&mut shard.named);
        let (named, new) = self.name_blocks(id, &blobs, &before);
        let has_removed = before.keys().any(|block| !named.contains_key(block));
        match command {
            Command::StoreConsumers { changes, .. }
                if changes.members.iter().flat_map(|it| &it.1).any(|it| it.needs_join) =>
            {
                self.count("running groups upgraded")
            }
            Command::StoreGroup { record, .. } if record.leader.is_empty() && !record.members.is_empty() => {
                self.count("running groups downgraded")
            }
            Command::Offload(_) if !new.is_empty() => self.count("offloads"),
            Command::Trim(_) if has_removed => self.count("trims of segments"),
            Command::Replace(_) | Command::ReplaceCounted { .. } if has_removed => {
                self.count("segments compacted")
            }
            Command::Compacted { done, .. } if done.tombstones_offset > 0 => {
                self.count("expiries of tombstones")
            }
            _ => {}
        }
        self.topics.shards.entry(id).or_default().named = named;
        let volumes = BTreeSet::from_iter(self.volumes().map(|volume| volume.id)).into_iter().collect();
        let listed = state.query(&Query::Blobs { volumes, after: None });
        let expected = BTreeMap::from_iter(blobs.iter().map(|blob| (blob.id, blob.block_count())));
        if listed != Answer::Blobs(expected.into_iter().collect()) {
            self.fail("BlobsListed", format!("shard {id} lists {listed:?}, but its segments are {blobs:?}"));
        }
        self.check_copies("Durable", new);
    }
}
