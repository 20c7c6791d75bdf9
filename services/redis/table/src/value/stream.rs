//! Streams. An entry is an item whose order is the id's time, and whose name is the id's sequence number.

use alloc::vec::Vec;
use core::fmt;
use core::ops::RangeInclusive;

use quorate_protocol::codec::Malformed;

use super::groups::Groups;
use crate::items::Item;
use crate::tree::Tree;
use crate::wire::Wire;
use crate::{Edit, Group, Sequence, allocation};

/// The id of an entry of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId {
    pub ms: u64,
    pub seq: u64,
}

impl StreamId {
    pub const MIN: StreamId = StreamId { ms: 0, seq: 0 };
    pub const MAX: StreamId = StreamId { ms: u64::MAX, seq: u64::MAX };

    /// Returns bytes that sort as the ids do.
    pub fn to_be_bytes(self) -> [u8; 16] {
        (u128::from(self.ms) << 64 | u128::from(self.seq)).to_be_bytes()
    }

    pub fn from_be_bytes(bytes: [u8; 16]) -> Self {
        let number = u128::from_be_bytes(bytes);
        StreamId { ms: (number >> 64) as u64, seq: number as u64 }
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ms, self.seq)
    }
}

impl Wire<'_> for StreamId {
    fn put(self, out: &mut Vec<u8>) {
        self.ms.put(out);
        self.seq.put(out);
    }

    fn take(input: &mut &[u8]) -> Result<Self, Malformed> {
        Ok(StreamId { ms: Wire::take(input)?, seq: Wire::take(input)? })
    }
}

/// The names and values of an entry of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    /// Encodes pairs of a name and a value, replacing the contents of the buffer.
    pub fn pack<'b>(pairs: impl IntoIterator<Item = (&'b [u8], &'b [u8])>, buffer: &'a mut Vec<u8>) -> Self {
        buffer.clear();
        for (name, value) in pairs {
            name.put(buffer);
            value.put(buffer);
        }
        Fields(buffer)
    }

    /// Counts the pairs.
    pub fn len(self) -> usize {
        self.iter().count()
    }

    pub fn is_empty(self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(mut self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> {
        core::iter::from_fn(move || self.take_pair().ok())
    }

    fn take_pair(&mut self) -> Result<(&'a [u8], &'a [u8]), Malformed> {
        Ok((Wire::take(&mut self.0)?, Wire::take(&mut self.0)?))
    }
}

impl<'a> Wire<'a> for Fields<'a> {
    fn put(self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn take(input: &mut &'a [u8]) -> Result<Self, Malformed> {
        let fields = Fields(Wire::take(input)?);
        let mut rest = fields;
        while !rest.is_empty() {
            rest.take_pair()?;
        }
        Ok(fields)
    }
}

/// A stream with its consumer groups. Cloning it takes constant time.
#[derive(Clone, Debug, Default)]
pub struct Stream {
    entries: Tree,
    groups: Groups,
    last_id: StreamId,
    max_deleted_id: StreamId,
    entries_added: u64,
}

fn entry_of(item: Item<'_>) -> (StreamId, Fields<'_>) {
    let seq = u64::from_be_bytes(item.name.try_into().expect("a sequence number has 8 bytes"));
    (StreamId { ms: item.order, seq }, Fields(item.data))
}

impl Stream {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn last_id(&self) -> StreamId {
        self.last_id
    }

    pub fn max_deleted_id(&self) -> StreamId {
        self.max_deleted_id
    }

    pub fn entries_added(&self) -> u64 {
        self.entries_added
    }

    pub fn get(&self, id: StreamId) -> Option<Fields<'_>> {
        self.search(id).1.map(|item| Fields(item.data))
    }

    /// Returns the number of entries below an id.
    pub fn rank(&self, id: StreamId) -> usize {
        self.search(id).0
    }

    pub fn nth(&self, rank: usize) -> Option<(StreamId, Fields<'_>)> {
        self.entries.items().get(rank).map(entry_of)
    }

    pub fn iter(&self) -> impl Sequence<Item = (StreamId, Fields<'_>)> {
        self.range(StreamId::MIN..=StreamId::MAX)
    }

    pub fn range(&self, ids: RangeInclusive<StreamId>) -> impl Sequence<Item = (StreamId, Fields<'_>)> {
        let (end, last) = self.search(*ids.end());
        self.entries.items().range(self.rank(*ids.start())..end + usize::from(last.is_some())).map(entry_of)
    }

    pub fn group(&self, name: &[u8]) -> Option<Group<'_>> {
        self.groups.get(name)
    }

    /// Returns the groups, sorted by name.
    pub fn groups(&self) -> impl Sequence<Item = Group<'_>> {
        self.groups.starting_at(0)
    }

    fn search(&self, id: StreamId) -> (usize, Option<Item<'_>>) {
        self.entries.search(id.ms, &id.seq.to_be_bytes())
    }

    pub(crate) fn memory(&self) -> usize {
        let groups: usize = self.groups.trees().map(Tree::memory).sum();
        allocation(size_of::<Stream>()) + self.entries.memory() + groups
    }

    pub(crate) fn data_bytes(&self) -> usize {
        self.entries.bytes() + self.groups.trees().map(Tree::bytes).sum::<usize>()
    }

    pub(super) fn apply(&mut self, edit: Edit<'_>) {
        match edit {
            Edit::AppendEntry { id, fields } => {
                if self.rank(id) == self.len() {
                    self.entries.push(Item { order: id.ms, name: &id.seq.to_be_bytes(), data: fields.0 });
                    self.last_id = id;
                    self.entries_added = self.entries_added.saturating_add(1);
                }
            }
            Edit::DeleteEntry(id) => {
                if self.entries.remove(id.ms, &id.seq.to_be_bytes()) {
                    self.max_deleted_id = self.max_deleted_id.max(id);
                }
            }
            Edit::TrimEntries(count) => self.entries.splice(0..count.min(self.len()), None),
            Edit::SetStreamIds { last_id, max_deleted_id, entries_added } => {
                self.last_id = last_id;
                self.max_deleted_id = max_deleted_id;
                self.entries_added = entries_added;
            }
            _ => _ = self.groups.apply(edit),
        }
    }

    pub(super) fn fill<'a>(&'a self, skip: usize, visit: &mut dyn FnMut(Edit<'a>) -> bool) -> bool {
        let Stream { last_id, max_deleted_id, entries_added, .. } = *self;
        let mut entries = self.entries.items().starting_at(skip).map(entry_of);
        entries.all(|(id, fields)| visit(Edit::AppendEntry { id, fields }))
            && (skip > self.len() || visit(Edit::SetStreamIds { last_id, max_deleted_id, entries_added }))
            && self.groups.fill(skip.saturating_sub(self.len() + 1), visit)
    }
}
