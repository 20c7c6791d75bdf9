//! Saved indexes of blocks, which `files.has_block_index=1` adds to a run. Pages and checkpoints are tiny,
//! and bits are flipped in the index's files: in place of a block's, or along with a fault of the packs'
//! disk.

use quorate_blocks::{BlockError, Blocks, IndexOptions};
use quorate_wal::MemoryDisk;

use super::member::unloaded_blocks;
use super::world::{World, note};

const OPTIONS: IndexOptions = IndexOptions { min_blocks: 2, page_entries: 3 };

impl World {
    /// Opens the blocks for a member's process.
    pub fn open_blocks_of(&mut self, id: u64) -> Result<Blocks<MemoryDisk>, BlockError> {
        let member = &self.members[&id];
        let blocks = unloaded_blocks(&member.disk);
        if self.settings.store.has_block_index {
            blocks.set_index_disk(member.index_disk.clone(), OPTIONS, self.random.next_u64(), |_| true);
        }
        blocks.load()?;
        if blocks.has_unverified_tables() {
            self.count("starts from a saved index");
        }
        Ok(blocks)
    }

    /// Does what the server does once a second. Returns true if the set of readable blocks has changed.
    pub fn maintain_index(&mut self, id: u64) -> bool {
        if !self.settings.store.has_block_index {
            return false;
        }
        let may_give_up = self.random.percent(30);
        let is_save_due = self.random.percent(30);
        let member = self.member(id);
        let held = member.block_ids();
        let blocks = member.open();
        let rebuilt_pages = blocks.repair_index(may_give_up).unwrap_or(0);
        let is_still_damaged = blocks.is_index_damaged();
        let doubts = blocks.verify_next_table(may_give_up).unwrap_or(0);
        _ = blocks.checkpoint_index();
        if is_save_due {
            _ = blocks.save_index_manifest();
        }
        member.survey(&held);
        let is_unexplained = (rebuilt_pages > 0 || is_still_damaged) && !member.was_index_flipped;
        if is_unexplained || (is_still_damaged && may_give_up) {
            self.fail(
                "IndexSound",
                format!("member {id} has damaged its index of blocks, or does not repair it"),
            );
        }
        if rebuilt_pages > 0 {
            note!(self, "member {id} rebuilds {rebuilt_pages} pages of its index");
            self.count("indexes repaired");
        }
        self.check_copies("CopiesKept", held);
        rebuilt_pages + doubts > 0
    }

    /// Sometimes flips a bit, mostly in a page. Until that is rebuilt, some blocks cannot be read.
    pub fn flip_in_index(&mut self, id: u64) -> Option<()> {
        (self.settings.store.has_block_index && self.random.percent(50)).then_some(())?;
        let files = self.members[&id].index_disk.sizes();
        let (file, size) = files.get(usize::from(self.random.percent(85))).filter(|(_, size)| *size > 0)?;
        let byte = self.random.below(*size);
        note!(self, "a bit of {file} is flipped in the index of member {id}");
        self.troubled_disks.insert(id);
        let member = self.member(id);
        let held = member.block_ids();
        member.was_index_flipped = true;
        member.index_disk.flip(file, byte, 0);
        member.survey(&held);
        Some(())
    }
}
