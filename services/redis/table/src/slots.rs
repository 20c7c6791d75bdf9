//! The records of one database, by extendible hashing.
//!
//! A segment is a small hash table for the keys whose cursors share a prefix. A full one splits by the next
//! bit, and two sparse ones merge again, so no operation moves more than a few hundred records.

use alloc::vec::Vec;

use hashbrown::HashTable;
use quorate_protocol::Random;

use crate::hashing::{CURSOR_BITS, CURSOR_END, Seed, cursor_of};
use crate::record::Record;

/// A segment that runs out of room splits if it has this many records. That keeps it at 512 buckets.
const SPLIT_AT: usize = 384;
const MERGE_AT: usize = 96;
/// The longest hash prefix of a segment. It bounds the size of `directory`, even if keys were chosen with
/// knowledge of the seed.
const MAX_DEPTH: u32 = 24;

/// The most keys that are prefetched at once.
pub const PREFETCHED_KEYS: usize = 16;

#[derive(Default)]
pub(crate) struct Segment {
    pub records: HashTable<Record>,
    /// The lowest scan cursor that belongs to this segment.
    start: u64,
    /// The number of leading bits that the cursors of all keys in this segment share.
    depth: u32,
}

/// Remixes a hash for `HashTable`, which tells records apart by the top bits. In the original hashes, those
/// are equal within a segment.
fn spread(hash: u64) -> u64 {
    hash.wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

impl Segment {
    fn width(&self) -> u64 {
        CURSOR_END >> self.depth
    }

    pub fn end(&self) -> u64 {
        self.start + self.width()
    }

    /// Reads the start of every record, in a loop so short that the processor's cache misses overlap.
    pub fn prefetch(&self) {
        let first = |record: &Record| if let Record::Packed(bytes) = record { bytes[0] } else { 0 };
        core::hint::black_box(self.records.iter().fold(0, |all, record| all ^ first(record)));
    }

    fn add(&mut self, hash: u64, record: Record, seed: Seed) {
        self.records.insert_unique(spread(hash), record, |record| spread(seed.hash(record.key())));
    }
}

pub(crate) struct Slots {
    pub seed: Seed,
    pub segments: Vec<Segment>,
    /// The segment for each prefix of `depth` bits. It is empty until the first insertion.
    directory: Vec<u32>,
    depth: u32,
}

impl Slots {
    pub fn new(seed: Seed) -> Self {
        Slots { seed, segments: Vec::new(), directory: Vec::new(), depth: 0 }
    }

    fn prefix(&self, cursor: u64) -> usize {
        (cursor >> (CURSOR_BITS - self.depth)) as usize
    }

    fn index(&self, cursor: u64) -> Option<usize> {
        self.directory.get(self.prefix(cursor)).map(|index| *index as usize)
    }

    fn segment(&self, cursor: u64) -> Option<&Segment> {
        self.index(cursor).map(|index| &self.segments[index])
    }

    pub fn segment_mut(&mut self, cursor: u64) -> Option<&mut Segment> {
        self.index(cursor).map(|index| &mut self.segments[index])
    }

    pub fn get(&self, hash: u64, key: &[u8]) -> Option<&Record> {
        self.segment(cursor_of(hash))?.records.find(spread(hash), |record| record.key() == key)
    }

    pub fn get_mut(&mut self, hash: u64, key: &[u8]) -> Option<&mut Record> {
        self.segment_mut(cursor_of(hash))?.records.find_mut(spread(hash), |record| record.key() == key)
    }

    /// Reads what lookups of these keys will read. Each step is taken for all keys before the next, so that
    /// the processor's cache misses overlap.
    pub fn prefetch(&self, keys: &[&[u8]]) {
        let hashes: [_; PREFETCHED_KEYS] = core::array::from_fn(|at| Some(self.seed.hash(keys.get(at)?)));
        let records =
            hashes.map(|hash| self.segment(cursor_of(hash?))?.records.iter_hash(spread(hash?)).next());
        let contents =
            records.map(|record| if let Some(Record::Packed(bytes)) = record { &**bytes } else { &[] });
        let lines = |bytes: &[u8]| {
            [0, bytes.len() / 2, bytes.len() - 1].into_iter().fold(0, |all, at| all ^ bytes[at])
        };
        core::hint::black_box(contents.map(|bytes| if bytes.is_empty() { 0 } else { lines(bytes) }));
    }

    /// Finds a record of which only the hash and some property are known.
    pub fn find(&mut self, hash: u64, matches: &dyn Fn(&Record) -> bool) -> Option<&mut Record> {
        let seed = self.seed;
        let records = &mut self.segment_mut(cursor_of(hash))?.records;
        records.find_mut(spread(hash), |record| matches(record) && seed.hash(record.key()) == hash)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Record> {
        self.segments.iter().flat_map(|segment| &segment.records)
    }

    /// Adds a record whose key is absent.
    pub fn add(&mut self, hash: u64, record: Record) {
        match self.index(cursor_of(hash)) {
            Some(index) => self.make_room(index),
            None => {
                self.segments = [Segment::default()].into();
                self.directory = [0].into();
            }
        }
        self.place(hash, record);
    }

    fn place(&mut self, hash: u64, record: Record) {
        let seed = self.seed;
        self.segment_mut(cursor_of(hash)).expect("segments cover all cursors").add(hash, record, seed);
    }

    fn place_all(&mut self, records: HashTable<Record>) {
        records.into_iter().for_each(|record| self.place(self.seed.hash(record.key()), record));
    }

    /// Splits a full segment, or clears it of tombstones, for which `HashTable` itself would double in size.
    fn make_room(&mut self, index: usize) {
        let segment = &mut self.segments[index];
        let len = segment.records.len();
        if len < segment.records.capacity() || len < SPLIT_AT / 2 || segment.depth == MAX_DEPTH {
            return;
        }
        segment.prefetch();
        let records = core::mem::replace(&mut segment.records, HashTable::with_capacity(SPLIT_AT));
        if len >= SPLIT_AT {
            segment.depth += 1;
            let upper = Segment {
                records: HashTable::with_capacity(SPLIT_AT),
                start: segment.end(),
                depth: segment.depth,
            };
            if upper.depth > self.depth {
                self.directory = self.directory.iter().flat_map(|index| [*index; 2]).collect();
                self.depth += 1;
            }
            self.segments.push(upper);
            self.register(self.segments.len() - 1);
        }
        self.place_all(records);
    }

    fn register(&mut self, index: usize) {
        if let Some(segment) = self.segments.get(index) {
            let prefixes = self.prefix(segment.start)..self.prefix(segment.end());
            self.directory[prefixes].fill(index as u32);
        }
    }

    pub fn remove(&mut self, hash: u64, key: &[u8]) -> Option<Record> {
        let index = self.index(cursor_of(hash))?;
        let records = &mut self.segments[index].records;
        let (record, _) = records.find_entry(spread(hash), |record| record.key() == key).ok()?.remove();
        if records.len() < records.num_buckets() / 8 {
            records.shrink_to(2 * records.len(), |record| spread(self.seed.hash(record.key())));
        }
        while self.merge(cursor_of(hash)).is_some() {}
        Some(record)
    }

    /// Merges the segment at `cursor` with its sibling, whose prefix differs in the last bit, if both are
    /// sparse.
    fn merge(&mut self, cursor: u64) -> Option<()> {
        let index = self.index(cursor)?;
        let room = MERGE_AT.checked_sub(self.segments[index].records.len())?;
        let other = self.index(cursor ^ self.segments[index].width())?;
        let [segment, half] = self.segments.get_disjoint_mut([index, other]).ok()?;
        if half.depth != segment.depth || half.records.len() > room {
            return None;
        }
        segment.start = segment.start.min(half.start);
        segment.depth -= 1;
        self.register(index);
        let half = self.segments.swap_remove(other);
        self.register(other);
        self.place_all(half.records);
        if self.segments.len() == 1 {
            self.segments.shrink_to_fit();
            self.directory = [0].into();
            self.depth = 0;
        }
        Some(())
    }

    pub fn scan<'a>(&'a self, mut cursor: u64, count: usize, visit: &mut dyn FnMut(&'a Record)) -> u64 {
        let mut remaining = count.max(1);
        let mut found = Vec::new();
        while let Some(segment) = self.segment(cursor) {
            if remaining == 0 {
                return cursor;
            }
            found.clear();
            found.extend(segment.records.iter().map(|record| (self.seed.cursor(record.key()), record)));
            found.retain(|(at, _)| *at >= cursor);
            cursor = segment.end();
            if found.len() > remaining {
                let (_, (last, _), _) = found.select_nth_unstable_by_key(remaining - 1, |(at, _)| *at);
                cursor = (*last + 1).next_multiple_of(crate::hashing::KEY_CURSOR_STEP).min(cursor);
                found.retain(|(at, _)| *at < cursor);
            }
            found.iter().for_each(|(_, record)| visit(record));
            remaining = remaining.saturating_sub(found.len());
        }
        0
    }

    pub fn random(&self, random: &mut Random) -> Option<&Record> {
        let (before, after) = self.segments.split_at(self.index(cursor_of(random.next_u64()))?);
        let records = &after.iter().chain(before).find(|segment| !segment.records.is_empty())?.records;
        records.iter().nth(random.below(records.len() as u64) as usize)
    }
}
