//! The copies of blocks: how many there are and must be, and which of them a fault may destroy.
//!
//! Copies are counted on the disks themselves, also of members that are down. The blocks that must exist are taken from the
//! records of objects and parts, not from the bucket's list of blobs, which is checked against them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_files::bucket::query;
use quorate_files::{Answer, Blob, BlockId, List, MAX_PAGE, Query};
use quorate_kv::{GroupKind, Keyspace, MemoryStorage, State};
use quorate_wal::{Disk, DiskFile};

use super::world::{Member, World};

/// Copies of one block that faults destroy in a run, at most.
const MAX_LOSSES: usize = 2;

impl Member {
    /// A block as it is on the disk, unchecked.
    pub fn raw(&self, block: BlockId) -> Option<Bytes> {
        let (file, place) = self.blocks.locate(block.to_key())?;
        let mut data = vec![0; (place.end - place.start) as usize];
        self.disk.open(&file).ok()?.read_at(&mut data, place.start).ok()?;
        Some(data.into())
    }

    /// Returns true if the member has the block, and has not noticed that it is damaged.
    pub fn has_damaged(&self, block: BlockId) -> bool {
        self.flipped.get(&block).is_some_and(|right| self.raw(block).is_some_and(|raw| raw != *right))
    }

    pub fn has_sound(&self, block: BlockId) -> bool {
        self.blocks.contains(block.to_key()) && !self.has_damaged(block)
    }
}

/// The blobs of all versions and parts.
fn named_blobs(state: &State<MemoryStorage>) -> Vec<Blob> {
    let (all, mut blobs) = (List { limit: MAX_PAGE, ..List::default() }, Vec::new());
    if let Ok(Answer::Versions(page)) = query(state, &Query::Versions(all.clone())) {
        for (key, entry) in page.entries {
            let version = Some(entry.summary.version());
            if let Ok(Answer::Object(object)) = query(state, &Query::Object { key, version }) {
                blobs.extend(object.content.blobs());
            }
        }
    }
    if let Ok(Answer::Uploads(page)) = query(state, &Query::Uploads(all)) {
        for (key, upload) in page.entries {
            let parts = Query::Parts { key, upload: upload.id, after: 0, limit: MAX_PAGE };
            if let Ok(Answer::Parts { parts, .. }) = query(state, &parts) {
                blobs.extend(parts.iter().map(|part| part.blob));
            }
        }
    }
    blobs
}

impl World {
    pub fn volumes(&self) -> impl Iterator<Item = &Keyspace> {
        self.view().directory.of_kind(GroupKind::Volume).map(|(_, volume)| volume)
    }

    /// The blocks that records name, each with the stamp since which.
    pub fn named(&self) -> impl Iterator<Item = (BlockId, u64)> {
        self.buckets.values().flat_map(|bucket| bucket.named.iter().map(|(block, since)| (*block, *since)))
    }

    pub fn is_named(&self, block: BlockId) -> bool {
        self.buckets.get(&block.bucket).is_some_and(|bucket| bucket.named.contains_key(&block))
    }

    /// Returns true if the bucket lists the block's blob, or has a reservation for it.
    pub fn is_listed(&self, block: BlockId) -> bool {
        let answer = query(&self.buckets[&block.bucket].state, &Query::Unlisted(vec![block.blob()]));
        matches!(answer, Ok(Answer::Unlisted { blobs, .. }) if blobs.is_empty())
    }

    fn holders(&self, block: BlockId) -> Vec<u64> {
        self.members.iter().filter(|(_, member)| member.has_sound(block)).map(|(id, _)| *id).collect()
    }

    fn losses_of(&self, block: BlockId) -> usize {
        self.losses.get(&block).copied().unwrap_or(0)
    }

    /// Checks blocks that may have lost a copy, as far as they are named.
    pub fn check_copies(&mut self, property: &'static str, blocks: impl IntoIterator<Item = BlockId>) {
        // No volume has fewer replicas than that, or more than three.
        let majority = self.settings.founders.min(2) as usize;
        for block in blocks {
            let (holders, losses) = (self.holders(block), self.losses_of(block));
            if self.is_named(block) && (holders.is_empty() || holders.len() + losses < majority) {
                let detail = format!(
                    "{block:?} is on the disks of {holders:?}; faults have destroyed {losses} copies"
                );
                self.fail(property, detail);
            }
        }
    }

    /// After a bucket has applied a command.
    pub fn check_records(&mut self, id: u32) {
        let (stamp, volumes) =
            (self.stamp(), self.volumes().map(|volume| volume.id).collect::<BTreeSet<_>>());
        let Some(bucket) = self.buckets.get_mut(&id) else { return };
        let blobs = named_blobs(&bucket.state).into_iter().filter(|blob| blob.size > 0);
        let blobs: BTreeMap<_, _> = blobs.map(|blob| (blob.id, blob.block_count())).collect();
        let blocks = blobs.iter().flat_map(|(blob, count)| (0..*count).map(|index| blob.block(id, index)));
        bucket.named = blocks.map(|block| (block, *bucket.named.get(&block).unwrap_or(&stamp))).collect();
        let new: Vec<_> =
            bucket.named.iter().filter(|(_, since)| **since == stamp).map(|(block, _)| *block).collect();
        let listed =
            query(&bucket.state, &Query::Blobs { volumes: volumes.into_iter().collect(), after: None });
        if bucket.open_since.is_some() && listed != Ok(Answer::Blobs(blobs.clone().into_iter().collect())) {
            self.fail("BlobsListed", format!("bucket {id} lists {listed:?}, but its records name {blobs:?}"));
        }
        self.check_copies("Durable", new);
    }

    /// After the directory has changed a volume.
    pub fn check_move(&mut self, before: &Keyspace, after: &Keyspace) {
        let stamp = self.stamp();
        if before.replicas != after.replicas {
            let new = after.replicas.iter().filter(|member| !before.replicas.contains(member));
            return self.joined.extend(new.map(|member| ((after.id, *member), stamp)));
        }
        if before.is_settled() || !after.is_settled() {
            return;
        }
        self.count("moves settled");
        for id in &before.joining {
            let (Some(member), joined) = (self.members.get(id), self.joined[&(after.id, *id)]) else {
                continue;
            };
            let is_due = |(block, since): &(BlockId, u64)| block.volume == after.id && *since < joined;
            let is_missing =
                |block: &BlockId| !member.has_sound(*block) && !member.flipped.contains_key(block);
            let missing = self.named().filter(is_due).map(|(block, _)| block).find(is_missing);
            if let Some(block) = missing {
                self.fail("MoveComplete", format!("{before:?} has settled, but member {id} lacks {block:?}"));
            }
        }
    }

    /// Returns true if three replicas must bear the loss of one more copy.
    pub fn can_lose_copy(&self, block: BlockId) -> bool {
        let is_first_of_upload = self.losses_of(block) == 0 && !self.is_named(block);
        let has_spare = self.holders(block).len() >= 2
            && self.losses_of(block) < MAX_LOSSES
            && !self.members.values().any(|member| member.has_damaged(block));
        self.settings.founders >= 3 && (is_first_of_upload || has_spare)
    }
}
