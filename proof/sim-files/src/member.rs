//! A member as the simulator sees it: its process, its clock, and what is really on its disk.
//!
//! The checks must not depend on how a process interprets a failing disk. So they read the disk directly,
//! bypassing injected errors. If the member is down or has not loaded a block, they look for the block by
//! opening a copy of the disk.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use quorate_blocks::Blocks;
use quorate_files::folder::Origin;
use quorate_files::{BlockId, FreeSpace, ObjectStore};
use quorate_streams::Streams;
use quorate_wal::MemoryDisk;

use super::folder::Folder;

pub const ROOM: FreeSpace = FreeSpace { for_records: true, for_blocks: true };

pub struct Member {
    /// The running object store. This and `blocks` are `None` while the member's process is down.
    pub files: Option<ObjectStore>,
    pub blocks: Option<Blocks<MemoryDisk>>,
    /// The member's service for topics. `None` if the run has no topics or the process is down.
    pub streams: Option<Streams>,
    /// The logical timestamp of the member's last start. `agreed_at` is the timestamp at which the member
    /// last answered a `PrepareRemoval` request with success.
    pub started_at: u64,
    pub agreed_at: u64,
    pub disk: MemoryDisk,
    /// The part of the data directory that has the index of the blocks.
    pub index_disk: MemoryDisk,
    /// Whether a fault has ever flipped a bit there.
    pub was_index_flipped: bool,
    pub folder: Folder,
    /// Blocks that were durable and are still on the disk, but are unknown to the member's process, for
    /// example because it is down. Each maps to its bytes on the disk.
    dormant: BTreeMap<BlockId, Bytes>,
    pub room: FreeSpace,
    pub is_slow: bool,
    pub is_read_only: bool,
    /// True while operations of the member's disk may fail with an I/O error.
    pub has_io_errors: bool,
    /// The time span of the member's latest hang, in milliseconds. During a hang, the member stays connected
    /// but sends nothing.
    pub hang: Range<u64>,
    /// How far the member's wall clock is ahead, within the skew of a healthy clock. `clock_error_ms` is the
    /// error beyond that.
    pub skew_ms: u64,
    pub clock_error_ms: i64,
    /// The version of the directory that the member's object store sees, as an index into
    /// [`World::views`](super::world::World::views). It lags behind `node_applied`, the version that the
    /// member's node has applied.
    pub applied: usize,
    pub node_applied: usize,
    /// When the member's object store last switched to another version of the directory (`applied`).
    pub applied_ms: u64,
    /// The groups that the member believes it leads.
    pub leads: BTreeSet<u32>,
    /// The correct bytes of the blocks that were written to this member.
    pub written: BTreeMap<BlockId, Bytes>,
    /// Blocks whose copy on this member has had a bit flipped at some time.
    pub flipped: BTreeSet<BlockId>,
}

pub fn unloaded_blocks(disk: &MemoryDisk) -> Blocks<MemoryDisk> {
    Blocks::unloaded(disk.clone(), 1, quorate_blocks::Options { pack_blocks: 6, ..Default::default() })
}

fn raw(disk: &MemoryDisk, blocks: &Blocks<MemoryDisk>, block: BlockId) -> Option<Bytes> {
    let (file, place) = blocks.locate(block.to_key())?;
    Some(Bytes::copy_from_slice(disk.content(&file)?.get(place.start as usize..place.end as usize)?))
}

impl Member {
    pub fn new(origin: Origin) -> Self {
        Member {
            files: None,
            blocks: None,
            streams: None,
            started_at: 0,
            agreed_at: 0,
            disk: MemoryDisk::new(),
            index_disk: MemoryDisk::new(),
            was_index_flipped: false,
            folder: Folder { origin: Some(origin), ..Folder::default() },
            dormant: BTreeMap::new(),
            room: ROOM,
            is_slow: false,
            is_read_only: false,
            has_io_errors: false,
            hang: 0..0,
            skew_ms: 0,
            clock_error_ms: 0,
            applied: 0,
            node_applied: 0,
            applied_ms: 0,
            leads: BTreeSet::new(),
            written: BTreeMap::new(),
            flipped: BTreeSet::new(),
        }
    }

    /// Returns the block store of the member's running process.
    pub fn open(&self) -> &Blocks<MemoryDisk> {
        self.blocks.as_ref().expect("a member's tasks end with its process")
    }

    /// Returns the ids of the blocks on the disk, in ascending order.
    pub fn block_ids(&self) -> Vec<BlockId> {
        let listed = self.blocks.iter().flat_map(|blocks| blocks.keys([0; 24], usize::MAX));
        let all: BTreeSet<_> = listed.map(BlockId::from_key).chain(self.dormant.keys().copied()).collect();
        all.into_iter().collect()
    }

    /// Returns true if the member's process knows of the block, even if a read of the block has failed.
    pub fn lists(&self, block: BlockId) -> bool {
        self.blocks.as_ref().is_some_and(|blocks| blocks.locate(block.to_key()).is_some())
    }

    /// Returns true if the member's process considers the block intact.
    pub fn confirms(&self, block: BlockId) -> bool {
        self.blocks.as_ref().is_some_and(|blocks| blocks.contains(block.to_key()))
    }

    /// Returns a block's bytes as they are on the disk, unchecked.
    pub fn raw(&self, block: BlockId) -> Option<Bytes> {
        let listed = self.blocks.as_ref().and_then(|blocks| raw(&self.disk, blocks, block));
        listed.or_else(|| self.dormant.get(&block).cloned())
    }

    fn has(&self, block: BlockId) -> bool {
        self.lists(block) || self.dormant.contains_key(&block)
    }

    /// Returns true if the member has the block, but the block is torn or has a flipped bit. If the process
    /// [considers the block intact](Self::confirms), it cannot be torn. In that case its bytes are compared
    /// with the correct ones only if a fault has flipped one of its bits.
    pub fn has_damaged(&self, block: BlockId) -> bool {
        let may_differ = self.flipped.contains(&block) || !self.confirms(block);
        may_differ && self.has(block) && self.raw(block).as_ref() != self.written.get(&block)
    }

    pub fn has_sound(&self, block: BlockId) -> bool {
        self.has(block) && !self.has_damaged(block)
    }

    /// Returns true if the disk has blocks that the member's process has not loaded.
    pub fn has_dormant(&self) -> bool {
        !self.dormant.is_empty()
    }

    /// Updates `dormant`: finds those blocks of `held` that are still on the disk but are unknown to the
    /// member's process. While the process is down, it knows no blocks.
    pub fn survey(&mut self, held: &[BlockId]) {
        let unlisted: Vec<BlockId> = held.iter().copied().filter(|block| !self.lists(*block)).collect();
        self.dormant.clear();
        if !unlisted.is_empty() {
            let copy = self.disk.duplicate();
            let blocks = unloaded_blocks(&copy);
            blocks.load().expect("a disk that works can be opened");
            let found = |block| Some((block, raw(&copy, &blocks, block)?));
            self.dormant = unlisted.into_iter().filter_map(found).collect();
        }
    }
}
