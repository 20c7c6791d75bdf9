//! The accounting of the disk: which pieces and records it has, which are in use, and which are evicted
//! first.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::net::SocketAddr;

use crate::link::Link;
use crate::{Effect, File, FileId, Id, Name, PIECE_BYTES, Piece, Record, Verdict};

/// The number of successors of a name that keep its value.
pub const KEEPERS: usize = 3;

/// The cache space charged for a record, and the minimum charged for a piece. Each is stored as a file, which
/// takes at least one disk block.
pub const BLOCK_BYTES: u64 = 4096;

/// The time of last use that marks an item as *surplus*: it is probably not needed again, so it is evicted
/// before all other items.
const SURPLUS: u64 = 0;
/// How long the cache's limit stays lowered after the disk was full.
const LOWERED_MS: u64 = 60_000;
/// After a full disk has lowered the cache's limit, further failed writes do not lower it again for this
/// long.
const SAME_SHORTAGE_MS: u64 = 1000;

pub fn cost(bytes: u32) -> u64 {
    u64::from(bytes).max(BLOCK_BYTES)
}

/// Returns the room that a value of this size takes in a cache, with its record.
pub fn value_cost(size: u64) -> u64 {
    let rest = size % PIECE_BYTES;
    (size - rest).saturating_add(BLOCK_BYTES + if rest == 0 { 0 } else { cost(rest as u32) })
}

/// Something that the cache can evict. At the same age, records sort before pieces, and so are evicted first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Item {
    Record(Name),
    Piece(Piece),
}

pub struct CachedPiece {
    pub uploads: u32,
    /// Its file was deleted while the piece was in use. It gets no new users, and goes with its last one.
    is_stale: bool,
    bytes: u32,
    used: u64,
}

pub struct CachedRecord {
    pub record: Record,
    /// The keepers that have given a verdict, and so need not be sent the record again. A keeper that
    /// restarts has a new identifier, so its old verdict no longer counts.
    pub verdicts: [Option<(Id, Verdict)>; KEEPERS],
    /// The node that supplied the value. It is notified when the value is replaced.
    pub supplier: Option<SocketAddr>,
    /// The record was found on the disk at startup, so the keepers' earlier verdicts on it are unknown.
    pub is_recovered: bool,
    used: u64,
}

#[derive(Default)]
pub struct Cache {
    max_bytes: u64,
    /// The cache's current size limit in bytes. It is `max_bytes`, unless the disk was recently full.
    pub limit: u64,
    lowered_at: Option<u64>,
    pub bytes: u64,
    pub reserved: u64,
    pub pieces: BTreeMap<Piece, CachedPiece>,
    pub records: BTreeMap<Name, CachedRecord>,
    /// The names that were put here, and of which no other node has confirmed a copy.
    pub uncopied: BTreeSet<Name>,
    /// The number of records for each value. Names with equal values share the pieces.
    references: BTreeMap<FileId, u32>,
    /// The pieces to announce to their homes, in ring order. The pieces of the store's values are left out.
    pub announced: BTreeSet<(Id, Piece)>,
    /// The number of users of each piece, whether it is cached or not.
    pub pins: BTreeMap<Piece, u32>,
    /// What may be evicted, with its cost, by the time of its last use.
    idle: BTreeMap<(u64, Item), u64>,
    idle_bytes: u64,
    surplus_bytes: u64,
    uses: u64,
    spares_pinned: bool,
}

impl Cache {
    pub fn new(max_bytes: u64, spares_pinned: bool) -> Self {
        Cache { max_bytes, limit: max_bytes, spares_pinned, ..Cache::default() }
    }

    pub fn has(&self, piece: Piece) -> bool {
        self.pieces.contains_key(&piece)
    }

    pub fn can_share(&self, piece: Piece) -> bool {
        self.pieces.get(&piece).is_some_and(|cached| !cached.is_stale)
    }

    fn pieces_of(&self, file: FileId) -> impl Iterator<Item = (&Piece, &CachedPiece)> {
        self.pieces.range(Piece { file, index: 0 }..=Piece { file, index: u32::MAX })
    }

    pub fn has_stale_piece(&self, file: FileId) -> bool {
        self.pieces_of(file).any(|(_, cached)| cached.is_stale)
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

    /// Returns the bytes that would be free after evicting only the items marked `SURPLUS` (probably
    /// unneeded).
    pub fn spare_bytes(&self) -> u64 {
        self.limit.saturating_sub(self.bytes + self.reserved - self.surplus_bytes)
    }

    /// Returns the room that there would be after all possible evictions.
    pub fn available_bytes(&self) -> u64 {
        self.limit.saturating_sub(self.busy_bytes())
    }

    fn busy_bytes(&self) -> u64 {
        self.bytes + self.reserved - self.idle_bytes
    }

    /// Sets room aside, if [`Cache::evict_for`] finds it.
    pub fn reserve(&mut self, bytes: u64, link: &mut Link) -> bool {
        let fits = self.evict_for(bytes, link);
        if fits {
            self.reserved += bytes;
        }
        fits
    }

    /// Evicts until this many more bytes fit. If they cannot, it evicts nothing and returns false.
    pub fn evict_for(&mut self, bytes: u64, link: &mut Link) -> bool {
        let Some(target) = self.limit.checked_sub(bytes).filter(|target| self.busy_bytes() <= *target) else {
            return false;
        };
        while self.bytes + self.reserved > target
            && let Some(&(_, item)) = self.idle.keys().next()
        {
            match item {
                Item::Piece(piece) => self.delete(piece, link),
                Item::Record(name) => self.delete_record(name, link),
            }
        }
        true
    }

    /// Lowers the limit after the disk has filled up, to 7/8 of what the cache and the temporary files take.
    pub fn lower_limit(&mut self, temporary_bytes: u64, now: u64) {
        if self.lowered_at.is_none_or(|at| now - at >= SAME_SHORTAGE_MS) {
            self.lowered_at = Some(now);
            self.limit = self.limit.min(self.bytes + temporary_bytes) / 8 * 7;
        }
    }

    pub fn tick(&mut self, now: u64) {
        if self.lowered_at.take_if(|at| now - *at >= LOWERED_MS).is_some() {
            self.limit = self.max_bytes;
        }
    }

    /// Adds a piece that is not cached yet. The caller must have reserved room for it.
    pub fn insert(&mut self, piece: Piece, bytes: u32, is_announced: bool) {
        self.reserved -= cost(bytes);
        self.bytes += cost(bytes);
        self.pieces.insert(piece, CachedPiece { uploads: 0, is_stale: false, bytes, used: 0 });
        if is_announced {
            self.announced.insert((piece.key(), piece));
        }
        self.touch(piece);
    }

    /// Adds or replaces a record. The caller must then set its time of last use. Returns `None` if there is
    /// no room.
    pub fn insert_record(&mut self, record: Record, link: &mut Link) -> Option<&mut CachedRecord> {
        if !self.remove_record(record.name) && !self.evict_for(BLOCK_BYTES, link) {
            return None;
        }
        self.bytes += BLOCK_BYTES;
        *self.references.entry(record.file().id).or_default() += 1;
        let cached =
            CachedRecord { record, verdicts: [None; KEEPERS], supplier: None, is_recovered: false, used: 0 };
        Some(self.records.entry(record.name).or_insert(cached))
    }

    /// Returns false if there is no such record. The value's pieces stay cached as surplus, because a peer
    /// may be about to pull them.
    fn remove_record(&mut self, name: Name) -> bool {
        self.mark_surplus(name);
        let Some(cached) = self.records.remove(&name) else { return false };
        self.unlist(cached.used, Item::Record(name));
        self.bytes -= BLOCK_BYTES;
        self.uncopied.remove(&name);
        let file = cached.record.file().id;
        if let Some(count @ 2..) = self.references.remove(&file) {
            self.references.insert(file, count - 1);
        }
        true
    }

    pub fn delete(&mut self, piece: Piece, link: &mut Link) {
        let Some(cached) = self.pieces.remove(&piece) else { return };
        self.unlist(cached.used, Item::Piece(piece));
        self.bytes -= cost(cached.bytes);
        self.announced.remove(&(piece.key(), piece));
        link.emit(Effect::Delete(piece));
    }

    /// Deletes the pieces of a file, each as soon as it is not in use.
    pub fn delete_file(&mut self, file: FileId, link: &mut Link) {
        let pieces: Vec<_> = self.pieces_of(file).map(|(piece, _)| *piece).collect();
        for piece in pieces {
            match self.pieces.get_mut(&piece) {
                Some(cached) if self.pins.contains_key(&piece) => cached.is_stale = true,
                _ => self.delete(piece, link),
            }
        }
    }

    pub fn delete_record(&mut self, name: Name, link: &mut Link) {
        if self.remove_record(name) {
            link.emit(Effect::DeleteRecord(name));
        }
    }

    pub fn pin(&mut self, piece: Piece) {
        *self.pins.entry(piece).or_default() += 1;
        if self.spares_pinned {
            self.touch(piece);
        }
    }

    pub fn unpin(&mut self, piece: Piece, link: &mut Link) {
        if let Some(count @ 2..) = self.pins.remove(&piece) {
            self.pins.insert(piece, count - 1);
        } else if !self.can_share(piece) {
            self.delete(piece, link);
        }
        self.touch(piece);
    }

    pub fn touch(&mut self, piece: Piece) {
        self.uses += 1;
        self.set_used(Item::Piece(piece), self.uses);
    }

    /// Marks the record of `name` and the pieces of its value as just used, so that they are evicted last.
    pub fn touch_value(&mut self, name: Name) {
        let Some(record) = self.record(name) else { return };
        self.uses += 1;
        self.set_used(Item::Record(name), self.uses);
        record.file().pieces().for_each(|piece| self.touch(piece));
    }

    /// Lets a record be evicted first, and its pieces too unless another name has them.
    pub fn mark_surplus(&mut self, name: Name) {
        let Some(file) = self.record(name).map(|record| record.file()) else { return };
        self.set_used(Item::Record(name), SURPLUS);
        if self.references.get(&file.id) == Some(&1) {
            file.pieces().for_each(|piece| self.set_used(Item::Piece(piece), SURPLUS));
        }
    }

    fn set_used(&mut self, item: Item, used: u64) {
        let found = match item {
            Item::Piece(piece) => self.pieces.get_mut(&piece).map(|it| (&mut it.used, cost(it.bytes))),
            Item::Record(name) => self.records.get_mut(&name).map(|it| (&mut it.used, BLOCK_BYTES)),
        };
        let Some((place, bytes)) = found else { return };
        let before = core::mem::replace(place, used);
        self.unlist(before, item);
        if !matches!(item, Item::Piece(piece) if self.spares_pinned && self.pins.contains_key(&piece)) {
            self.idle.insert((used, item), bytes);
            self.idle_bytes += bytes;
            self.surplus_bytes += if used == SURPLUS { bytes } else { 0 };
        }
    }

    fn unlist(&mut self, used: u64, item: Item) {
        let bytes = self.idle.remove(&(used, item)).unwrap_or(0);
        self.idle_bytes -= bytes;
        self.surplus_bytes -= if used == SURPLUS { bytes } else { 0 };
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

    /// Adds a record that was found on the disk. It is kept even if its value is incomplete, because the next
    /// put of the name must get a later time than this record has.
    pub fn recover_record(&mut self, record: Record, link: &mut Link) {
        for piece in record.file().pieces() {
            self.announced.remove(&(piece.key(), piece));
        }
        let Some(cached) = self.insert_record(record, link) else {
            return link.emit(Effect::DeleteRecord(record.name));
        };
        cached.is_recovered = true;
        let uses = record.file().pieces().filter_map(|piece| Some(self.pieces.get(&piece)?.used));
        self.set_used(Item::Record(record.name), uses.min().unwrap_or(self.uses + 1));
    }

    pub fn is_balanced(&self) -> bool {
        let pieces: u64 = self.pieces.values().map(|cached| cost(cached.bytes)).sum();
        let surplus = self.idle.iter().take_while(|((used, _), _)| *used == SURPLUS);
        self.bytes == pieces + self.records.len() as u64 * BLOCK_BYTES
            && self.idle_bytes == self.idle.values().sum::<u64>()
            && self.surplus_bytes == surplus.map(|(_, bytes)| bytes).sum::<u64>()
            && self.references.values().sum::<u32>() as usize == self.records.len()
            && self.bytes + self.reserved <= self.max_bytes
    }
}
