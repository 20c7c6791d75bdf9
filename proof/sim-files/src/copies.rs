//! Counts the copies of each block, checks that there are enough, and decides which copies a fault may
//! destroy.
//!
//! Copies are counted on the disks themselves, including the disks of members that are down. The buckets'
//! records of objects and of parts of multipart uploads determine which blocks must exist. The bucket's list
//! of blobs is not used for that, because it is itself checked against the records. For a shard, the
//! segments of its partitions take the place of the records.

use std::collections::{BTreeMap, BTreeSet};

use quorate_files::bucket::query;
use quorate_files::{Answer, Blob, BlockId, Query};
use quorate_kv::{DirectoryEntry, GroupKind};

use super::world::{Moment, World, note};

/// The maximum number of copies of one block that faults destroy in a run.
const MAX_LOSSES: usize = 2;

impl World {
    pub fn volumes(&self) -> impl Iterator<Item = &DirectoryEntry> {
        self.view().directory.of_kind(GroupKind::Volume).map(|(_, volume)| volume)
    }

    /// Returns every block that a bucket's objects and multipart uploads or a shard's partitions refer to,
    /// with the moment of the first reference to the block.
    pub fn named(&self) -> impl Iterator<Item = (BlockId, Moment)> {
        let of_buckets = self.buckets.values().flat_map(|bucket| &bucket.named);
        let of_shards = self.topics.shards.values().flat_map(|shard| &shard.named);
        of_buckets.chain(of_shards).map(|(block, since)| (*block, *since))
    }

    /// Returns true if a record refers to the block of this copy or fragment.
    pub fn is_named(&self, piece: BlockId) -> bool {
        let block = self.block_of(piece);
        self.buckets.get(&block.bucket).is_some_and(|bucket| bucket.named.contains_key(&block))
            || self.topics.shards.get(&block.bucket).is_some_and(|shard| shard.named.contains_key(&block))
    }

    /// Returns true if the block's blob is in the bucket's list of blobs in use, or is reserved.
    pub fn is_listed(&self, block: BlockId) -> bool {
        let answer =
            query(&self.buckets[&block.bucket].state, &Query::Unlisted(vec![self.block_of(block).blob()]));
        matches!(answer, Ok(Answer::Unlisted { blobs, .. }) if blobs.is_empty())
    }

    /// Records that one fault has destroyed these copies and fragments.
    pub fn record_losses(&mut self, pieces: &[BlockId]) {
        for block in BTreeSet::from_iter(pieces.iter().map(|piece| self.block_of(*piece))) {
            *self.losses.entry(block).or_default() += 1;
        }
    }

    fn losses_of(&self, block: BlockId) -> usize {
        self.losses.get(&block).copied().unwrap_or(0)
    }

    /// Returns the number of copies that make a majority of the block's volume. It uses the lowest number of
    /// replicas that the volume has ever had. No volume has more than three replicas.
    fn majority(&self, block: BlockId) -> usize {
        self.fewest_replicas.get(&block.volume).map_or(1, |replicas| 2.min(*replicas))
    }

    /// Checks two things for each of these blocks. It must have at least one intact copy. And its intact
    /// copies, together with those that faults have destroyed, must make a majority of its volume. Blocks
    /// that no bucket or shard refers to are skipped. A stripe counts as its [strength](super::stripes).
    pub fn check_copies(&mut self, property: &'static str, blocks: impl IntoIterator<Item = BlockId>) {
        for block in blocks {
            let block = self.block_of(block);
            let strength = self.strength(block);
            let losses = self.losses_of(block);
            if self.is_named(block) && (strength == 0 || strength + losses < self.majority(block)) {
                let holders = self.whereabouts(block);
                let detail =
                    format!("{block:?} is on the disks of {holders}; faults have destroyed {losses} copies");
                self.fail(property, detail);
            }
        }
    }

    /// Takes the `blobs` that the group `id` refers to now. Returns all their blocks, each with the moment of
    /// the group's first reference to it, and a list of the new blocks (those not in `before`).
    pub fn name_blocks(
        &mut self,
        id: u32,
        blobs: &[Blob],
        before: &BTreeMap<BlockId, Moment>,
    ) -> (BTreeMap<BlockId, Moment>, Vec<BlockId>) {
        let now = Moment { stamp: self.stamp(), ms: self.runtime.now() };
        let blocks = blobs.iter().flat_map(|blob| (0..blob.block_count()).map(|at| blob.id.block(id, at)));
        let named: BTreeMap<_, _> =
            blocks.map(|block| (block, *before.get(&block).unwrap_or(&now))).collect();
        let new = named.keys().copied().filter(|block| !before.contains_key(block)).collect();
        (named, new)
    }

    /// Checks the blobs that a bucket's objects and multipart uploads refer to, after the bucket has applied
    /// a command.
    pub fn check_records(&mut self, id: u32) {
        let volumes: BTreeSet<_> = self.volumes().map(|volume| volume.id).collect();
        let Some(bucket) = self.buckets.get_mut(&id) else { return };
        let blobs: Vec<Blob> = bucket.records.blobs.iter().copied().filter(|blob| blob.size > 0).collect();
        let before = std::mem::take(&mut bucket.named);
        let (named, new) = self.name_blocks(id, &blobs, &before);
        let Some(bucket) = self.buckets.get_mut(&id) else { return };
        bucket.named = named;
        let blobs: BTreeMap<_, _> = blobs.iter().map(|blob| (blob.id, blob.block_count())).collect();
        let listed =
            query(&bucket.state, &Query::Blobs { volumes: volumes.into_iter().collect(), after: None });
        if bucket.open_since.is_some() && listed != Ok(Answer::Blobs(blobs.clone().into_iter().collect())) {
            self.fail("BlobsListed", format!("bucket {id} lists {listed:?}, but its records name {blobs:?}"));
        }
        self.check_copies("Durable", new);
    }

    /// Tracks a volume's move after its directory entry has changed. Once the move has settled, checks the
    /// property `MoveComplete`.
    pub fn check_move(&mut self, before: &DirectoryEntry, after: &DirectoryEntry) {
        let stamp = self.stamp();
        if before.replicas != after.replicas {
            let old = before.replicas.iter().filter(|member| !after.replicas.contains(member));
            self.left.extend(old.map(|member| ((after.id, *member), stamp)));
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
            let source = self.view().directory.source_volume(after.id);
            let is_due =
                |(block, since): &(BlockId, Moment)| Some(block.volume) == source && since.stamp < joined;
            let is_missing = |block: &BlockId| !member.has_sound(*block) && !member.flipped.contains(block);
            let required = |(block, _)| self.required_piece(*id, block, after.id);
            let missing = self.named().filter(is_due).filter_map(required).find(is_missing);
            let left = self.left.get(&(after.id, *id));
            if left.is_some_and(|left| self.named().filter(is_due).any(|(_, since)| since.stamp > *left)) {
                self.count("returns to newer volumes");
            }
            if let Some(block) = missing {
                self.fail("MoveComplete", format!("{before:?} has settled, but member {id} lacks {block:?}"));
            }
        }
    }

    /// Permanently shuts down a member's object store, and returns the blocks that it had. The blocks in
    /// `lost` count as destroyed by a fault.
    pub fn discard(&mut self, id: u64, lost: &[BlockId]) -> Option<Vec<BlockId>> {
        let blocks = self.members.remove(&id)?.block_ids();
        note!(self, "member {id} is gone with {blocks:?}, of which {} count as lost", lost.len());
        self.runtime.kill(id);
        self.gone.insert(id);
        self.crashed_at = self.stamp();
        self.record_losses(lost);
        Some(blocks)
    }

    /// Returns true if a fault may destroy one more copy of the block. Faults cause only losses that a volume
    /// with three replicas is required to survive.
    pub fn can_lose_copy(&self, piece: BlockId) -> bool {
        let block = self.block_of(piece);
        let mut pieces = self.forms(block).flat_map(|volume| self.pieces(block, volume));
        let is_first_of_upload = self.losses_of(block) == 0 && !self.is_named(block);
        let has_spare = self.strength(block) >= 2
            && self.losses_of(block) < MAX_LOSSES
            && !pieces.any(|piece| self.members.values().any(|member| member.has_damaged(piece)));
        let is_obsolete = self.view().directory.erasure().removed.contains(&piece.volume);
        is_obsolete
            || (self.settings.founders >= 3 && self.majority(block) == 2 && (is_first_of_upload || has_spare))
    }
}
