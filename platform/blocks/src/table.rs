//! Reads the table at the start of a pack file, which lists the pack's blocks. Nothing is written here.
//!
//! If the pack's header marks it as closed (complete), only the used part of the table is read.

use std::io;

use quorate_wal::{Disk, DiskFile};

use crate::format::{Key, Location, SLOT_BYTES, Slot, Stamp};
use crate::pack::{Pack, slot_offset};

/// The number of slots (entries of a pack file's table) in a disk sector. A disk fails in units of whole
/// sectors.
const SECTOR_SLOTS: usize = 512 / SLOT_BYTES;

/// After this many unreadable sectors in a row, the rest of the pack file's slot table is skipped: each
/// failed read can take seconds.
const MAX_FAILED_SECTORS: usize = 32;

type SlotBytes = [u8; SLOT_BYTES];

#[derive(Default)]
pub(crate) struct Table {
    pub file_bytes: u64,
    /// The first slot of the pack file's table that is not known to be durable.
    pub durable: u32,
    pub is_closed: bool,
    pub stamp: Option<Stamp>,
    /// The number of the last used slot in the pack file's table, plus one.
    pub end: u32,
    /// The blocks that the pack file's table lists, newest first.
    pub blocks: Vec<(Key, Location)>,
    /// Slots of the pack file's table that have no block, and whose space may not be free yet.
    pub dead: Vec<u32>,
    /// The number of slots that may have a block, but cannot be read or decoded.
    pub unknown: usize,
    /// Those of the unknown slots whose read has failed. A later read may succeed.
    pub unread: Vec<u32>,
    /// The error of the first failed read.
    pub failure: Option<io::Error>,
}

impl Table {
    /// Reads the table that lists a pack file's blocks. Fails if a read has failed and no block was found.
    pub fn read<D: Disk>(pack: &Pack<D>) -> io::Result<Table> {
        let (name, file_bytes) = (pack.name, pack.file.size()?);
        let present = u32::try_from(file_bytes / SLOT_BYTES as u64).unwrap_or(u32::MAX).min(name.slots);
        let mut table = Table { file_bytes, durable: 1, end: 1, ..Table::default() };
        let header = if present > 0 { pack.read_slot(0) } else { Ok(None) };
        if let Ok(Some(Slot::Header { durable, closed, stamp })) = header {
            (table.durable, table.is_closed) = (durable.min(name.slots), closed);
            table.stamp = stamp;
        }
        let has_header = matches!(header, Ok(Some(Slot::Header { .. })));
        table.failure = header.err();
        let count = if table.is_closed { table.durable.min(present) } else { present };
        table.unknown = table.durable.saturating_sub(count.max(1)) as usize;
        let slots = table.read_slots(pack, count);
        for (slot, bytes) in slots.iter().enumerate().skip(1).rev() {
            table.add(pack, slot as u32, bytes);
        }
        if !has_header && table.end == 1 && file_bytes > name.data_offset().into() {
            // The pack has data that no slot of its table accounts for.
            table.unknown += 1;
        }
        match table.failure.take_if(|_| table.blocks.is_empty()) {
            Some(error) => Err(error),
            None => Ok(table),
        }
    }

    fn add<D: Disk>(&mut self, pack: &Pack<D>, slot: u32, bytes: &SlotBytes) {
        if slot >= self.durable && *bytes == [0; SLOT_BYTES] {
            // The slot is all zeros. Either it was never written, or its write was lost in a crash.
            self.dead.extend((slot < self.end).then_some(slot));
            return;
        }
        self.end = self.end.max(slot + 1);
        match Slot::decode(bytes, &pack.name, slot) {
            Some(Slot::Block { key, offset, length, .. }) => {
                self.blocks.push((key, Location { pack: pack.name.number, slot, offset, length }));
            }
            Some(Slot::Removed) => self.dead.push(slot),
            Some(Slot::Free) => {}
            Some(Slot::Header { .. }) | None => self.unknown += 1,
        }
    }

    /// Reads the first `count` slots of a pack file's table. A slot that cannot be read is returned as bytes
    /// that cannot be decoded.
    fn read_slots<D: Disk>(&mut self, pack: &Pack<D>, count: u32) -> Vec<SlotBytes> {
        let mut slots = vec![[0; SLOT_BYTES]; count as usize];
        let Err(error) = pack.file.read_at(slots.as_flattened_mut(), 0) else { return slots };
        self.failure.get_or_insert(error);
        let mut failed = 0;
        for (sector, first) in slots.chunks_mut(SECTOR_SLOTS).zip((0..).step_by(SECTOR_SLOTS)) {
            let bytes = sector.as_flattened_mut();
            if failed < MAX_FAILED_SECTORS && pack.file.read_at(bytes, slot_offset(first)).is_ok() {
                failed = 0;
            } else {
                failed += 1;
                bytes.fill(0xff);
                self.unread.extend(first.max(1)..first + sector.len() as u32);
            }
        }
        slots
    }
}
