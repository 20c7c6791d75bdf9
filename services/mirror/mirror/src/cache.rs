//! The account of the disk: which pieces and records it has, which are in use, and which go first.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::link::Link;
use crate::{Effect, File, FileId, Id, Name, Piece, Record};

/// The number of successors of a name that keep its value.
pub const KEEPERS: usize = 3;

/// What a record costs, and the least that a piece costs. Each is a file, which takes a block of the disk.
pub const BLOCK_BYTES: u64 = 4096;

pub fn cost(bytes: u32) -> u64 {
    u64::from(bytes).max(BLOCK_BYTES)
}

#[derive(Clone, Copy)]
enum Item {
    Piece(Piece),
    Record(Name),
}

pub struct CachedPiece {
    pub uploads: u32,
    bytes: u32,
    used: u64,
}

pub struct CachedRecord {
    pub record: Record,
    /// The keepers that need not be sent the record again. A keeper that restarts has a new identifier.
    pub settled: [Option<Id>; KEEPERS],
    used: u64,
}

#[derive(Default)]
pub struct Cache {
    pub max_bytes: u64,
    pub bytes: u64,
    pub reserved: u64,
    pub pieces: BTreeMap<Piece, CachedPiece>,
    pub records: BTreeMap<Name, CachedRecord>,
    /// The pieces that homes should know of, in the order of the ring. Those of values are left out.
    pub announced: BTreeSet<(Id, Piece)>,
    /// The number of users of each piece, whether it is cached or not.
    pub pins: BTreeMap<Piece, u32>,
    /// What may be evicted, with its cost, by the time of its last use.
    idle: BTreeMap<u64, (Item, u64)>,
    idle_bytes: u64,
    uses: u64,
    spares_pinned: bool,
}

impl Cache {
    pub fn new(max_bytes: u64, spares_pinned: bool) -> Self {
        Cache { max_bytes, spares_pinned, ..Cache::default() }
    }

    pub fn has(&self, piece: Piece) -> bool {
        self.pieces.contains_key(&piece)
    }

    /// Returns the room that the absent pieces of a file need.
    pub fn missing_bytes(&self, file: File) -> u64 {
        file.pieces().filter(|piece| !self.has(*piece)).map(|piece| cost(file.piece_bytes(piece.index))).sum()
    }

    pub fn record(&self, name: Name) -> Option<Record> {
        self.records.get(&name).map(|cached| cached.record)
    }

    /// Returns the record of a name if all of its value is here.
    pub fn whole_record(&self, name: Name) -> Option<Record> {
        self.record(name).filter(|record| self.missing_bytes(record.file()) == 0)
    }

    pub fn free_bytes(&self) -> u64 {
        self.max_bytes - self.bytes - self.reserved
    }

    /// Returns the room that there would be after all possible evictions.
    pub fn available_bytes(&self) -> u64 {
        self.free_bytes() + self.idle_bytes
    }

    /// Sets room aside. If there cannot be enough, it evicts nothing and returns false.
    pub fn reserve(&mut self, bytes: u64, link: &mut Link) -> bool {
        let fits = bytes <= self.available_bytes();
        if fits {
            self.evict(bytes.saturating_sub(self.free_bytes()), link);
            self.reserved += bytes;
        }
        fits
    }

    pub fn evict(&mut self, bytes: u64, link: &mut Link) {
        let target = self.bytes.saturating_sub(bytes);
        while self.bytes > target {
            match self.idle.values().next() {
                Some(&(Item::Piece(piece), _)) => self.delete(piece, link),
                Some(&(Item::Record(name), _)) => self.delete_record(name, link),
                None => break,
            }
        }
    }

    /// Adds an absent piece, for which room is reserved.
    pub fn insert(&mut self, piece: Piece, bytes: u32, is_announced: bool) {
        self.reserved -= cost(bytes);
        self.bytes += cost(bytes);
        self.pieces.insert(piece, CachedPiece { uploads: 0, bytes, used: 0 });
        if is_announced {
            self.announced.insert((piece.key(), piece));
        }
        self.touch(piece);
    }

    /// Adds or replaces a record. Returns false if there is no room.
    pub fn insert_record(&mut self, record: Record, link: &mut Link) -> bool {
        if let Some(old) = self.records.get(&record.name) {
            self.unlist(old.used);
        } else if self.reserve(BLOCK_BYTES, link) {
            self.reserved -= BLOCK_BYTES;
            self.bytes += BLOCK_BYTES;
        } else {
            return false;
        }
        self.records.insert(record.name, CachedRecord { record, settled: [None; KEEPERS], used: 0 });
        self.touch_value(record.name);
        true
    }

    pub fn delete(&mut self, piece: Piece, link: &mut Link) {
        let Some(cached) = self.pieces.remove(&piece) else { return };
        self.unlist(cached.used);
        self.bytes -= cost(cached.bytes);
        self.announced.remove(&(piece.key(), piece));
        link.emit(Effect::Delete(piece));
    }

    /// Deletes the pieces of a file that are not in use.
    pub fn delete_file(&mut self, file: FileId, link: &mut Link) {
        let all = self.pieces.range(Piece { file, index: 0 }..=Piece { file, index: u32::MAX });
        let unused: Vec<_> =
            all.map(|(piece, _)| *piece).filter(|piece| !self.pins.contains_key(piece)).collect();
        unused.into_iter().for_each(|piece| self.delete(piece, link));
    }

    pub fn delete_record(&mut self, name: Name, link: &mut Link) {
        let Some(cached) = self.records.remove(&name) else { return };
        self.unlist(cached.used);
        self.bytes -= BLOCK_BYTES;
        link.emit(Effect::DeleteRecord(name));
    }

    pub fn pin(&mut self, piece: Piece) {
        *self.pins.entry(piece).or_default() += 1;
        if self.spares_pinned {
            self.touch(piece);
        }
    }

    pub fn unpin(&mut self, piece: Piece) {
        if let Some(count @ 2..) = self.pins.remove(&piece) {
            self.pins.insert(piece, count - 1);
        }
        self.touch(piece);
    }

    pub fn touch(&mut self, piece: Piece) {
        let Some(cached) = self.pieces.get_mut(&piece) else { return };
        self.uses += 1;
        let before = core::mem::replace(&mut cached.used, self.uses);
        let bytes = cost(cached.bytes);
        self.unlist(before);
        if !(self.spares_pinned && self.pins.contains_key(&piece)) {
            self.list(Item::Piece(piece), bytes);
        }
    }

    /// Notes a use of a value. The record comes first, so that it is evicted before its pieces.
    pub fn touch_value(&mut self, name: Name) {
        let Some(cached) = self.records.get_mut(&name) else { return };
        self.uses += 1;
        let before = core::mem::replace(&mut cached.used, self.uses);
        let file = cached.record.file();
        self.unlist(before);
        self.list(Item::Record(name), BLOCK_BYTES);
        file.pieces().for_each(|piece| self.touch(piece));
    }

    fn list(&mut self, item: Item, bytes: u64) {
        self.idle.insert(self.uses, (item, bytes));
        self.idle_bytes += bytes;
    }

    fn unlist(&mut self, used: u64) {
        self.idle_bytes -= self.idle.remove(&used).map_or(0, |(_, bytes)| bytes);
    }

    pub fn recover_piece(&mut self, piece: Piece, bytes: u32, link: &mut Link) {
        if self.has(piece) || self.pins.contains_key(&piece) {
            return;
        }
        if self.reserve(cost(bytes), link) {
            self.insert(piece, bytes, true);
        } else {
            link.emit(Effect::Delete(piece));
        }
    }

    /// Keeps a record even if its value is not whole, because the next put of the name must be newer.
    pub fn recover_record(&mut self, record: Record, link: &mut Link) {
        for piece in record.file().pieces() {
            self.announced.remove(&(piece.key(), piece));
        }
        if !self.insert_record(record, link) {
            link.emit(Effect::DeleteRecord(record.name));
        }
    }

    pub fn is_balanced(&self) -> bool {
        let pieces: u64 = self.pieces.values().map(|cached| cost(cached.bytes)).sum();
        self.bytes == pieces + self.records.len() as u64 * BLOCK_BYTES
            && self.idle_bytes == self.idle.values().map(|(_, bytes)| bytes).sum::<u64>()
            && self.bytes + self.reserved <= self.max_bytes
    }
}
