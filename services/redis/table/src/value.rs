//! Values of all types: read-only views, the dispatch of edits, and the edits that rebuild a value.

pub(crate) mod groups;
pub(crate) mod hash;
pub(crate) mod list;
pub(crate) mod map;
mod map_edits;
pub(crate) mod sorted_set;
pub(crate) mod stream;
pub(crate) mod text;

use alloc::vec::Vec;
use core::hash::Hasher;

use quorate_protocol::codec::Malformed;
use siphasher::sip::SipHasher13;

use crate::hashing::Seed;
use crate::record::{Body, Record};
use crate::wire::Wire;
use crate::{Edit, Hash, List, Set, SortedSet, Stream, Text};

/// The limits of packed hashes, sets and sorted sets: the number of entries, and the bytes of each string.
const PACKED_ENTRIES: usize = 128;
const PACKED_ENTRY_BYTES: usize = 64;

/// A key with its value.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    pub key: &'a [u8],
    pub value: Value<'a>,
    pub expires_ms: Option<u64>,
}

/// The type of a value. The numbers are part of the stored format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    String = 0,
    List = 1,
    Hash = 2,
    Set = 3,
    SortedSet = 4,
    Stream = 5,
}

impl Type {
    pub const ALL: [Type; 6] =
        [Type::String, Type::List, Type::Hash, Type::Set, Type::SortedSet, Type::Stream];
}

impl Wire<'_> for Type {
    fn put(self, out: &mut Vec<u8>) {
        out.push(self as u8);
    }

    fn take(input: &mut &[u8]) -> Result<Self, Malformed> {
        Type::ALL.get(usize::from(u8::take(input)?)).copied().ok_or(Malformed("type of a value"))
    }
}

/// A read-only view of a value.
#[derive(Clone, Copy, Debug)]
pub enum Value<'a> {
    String(Text<'a>),
    List(List<'a>),
    Hash(Hash<'a>),
    Set(Set<'a>),
    SortedSet(SortedSet<'a>),
    Stream(&'a Stream),
}

impl<'a> Value<'a> {
    pub fn kind(self) -> Type {
        match self {
            Value::String(_) => Type::String,
            Value::List(_) => Type::List,
            Value::Hash(_) => Type::Hash,
            Value::Set(_) => Type::Set,
            Value::SortedSet(_) => Type::SortedSet,
            Value::Stream(_) => Type::Stream,
        }
    }

    /// Returns whether the value shares one allocation with its key. A value that has outgrown this form
    /// never returns to it.
    pub fn is_packed(self) -> bool {
        match self {
            Value::String(text) => text.as_slice().is_some(),
            Value::List(list) => list.0.is_packed(),
            Value::Hash(hash) => hash.map().items().is_packed(),
            Value::Set(Set { map, .. }) => map.items().is_packed(),
            Value::SortedSet(set) => set.ranks.is_packed(),
            Value::Stream(_) => false,
        }
    }

    /// Returns the bytes of memory that the value takes, without its key.
    pub fn memory(self) -> usize {
        match self {
            Value::String(text) => text.memory(),
            Value::List(list) => list.0.memory(),
            Value::Hash(hash) => hash.memory(),
            Value::Set(Set { map, .. }) => map.items().memory(),
            Value::SortedSet(set) => set.ranks.memory() + set.scores.map_or(0, |map| map.tree.memory()),
            Value::Stream(stream) => stream.memory(),
        }
    }

    /// Calls `visit` with each edit needed to rebuild this value, but not its key's expiry. The first is
    /// `Create`.
    pub fn edits(self, visit: &mut dyn FnMut(Edit<'a>)) {
        visit(Edit::Create(self.kind()));
        self.fill(0, &mut |edit| {
            visit(edit);
            true
        });
    }

    /// Visits the edits that fill an empty value, except the first `skip`. Returns false as soon as `visit`
    /// does.
    pub(crate) fn fill(self, skip: usize, visit: &mut dyn FnMut(Edit<'a>) -> bool) -> bool {
        match self {
            Value::String(text) => (skip..)
                .zip(text.chunks_from(skip))
                .all(|(index, bytes)| visit(Edit::SetRange { offset: index * text::CHUNK, bytes })),
            Value::List(list) => (skip..)
                .zip(list.range(skip..list.len()))
                .all(|(index, element)| visit(Edit::InsertElement { index, element })),
            Value::Hash(hash) => hash.fill(skip, visit),
            Value::Set(set) => {
                set.map.items().starting_at(skip).all(|item| visit(Edit::AddMember(item.name)))
            }
            Value::SortedSet(set) => {
                set.range(skip..set.len()).all(|(member, score)| visit(Edit::SetScore { member, score }))
            }
            Value::Stream(stream) => stream.fill(skip, visit),
        }
    }

    /// Returns a hash of the contents that depends neither on the seed nor on the representation.
    pub fn digest(self) -> u64 {
        let mut hasher = SipHasher13::new();
        if let Value::String(text) = self {
            text.chunks().for_each(|chunk| hasher.write(chunk));
            return hasher.finish();
        }
        let mut sum = 0u64;
        let mut bytes = Vec::new();
        self.edits(&mut |edit| {
            bytes.clear();
            bytes.push(edit.tag());
            edit.put_fields(&mut bytes);
            sum = sum.wrapping_add(hasher.hash(&bytes));
        });
        sum
    }
}

/// Applies an edit that leaves the key where it is.
pub(crate) fn apply(record: &mut Record, edit: Edit<'_>, seed: Seed) {
    match (record.kind(), edit) {
        (_, Edit::Expire(expires_ms)) => *record = record.relabelled(record.key(), expires_ms),
        (Type::String, Edit::SetRange { offset, bytes }) => text::set_range(record, offset, bytes),
        (Type::List, _) => list::apply(record, edit),
        (Type::Hash, Edit::SetField { field, value }) => map_edits::set_field(record, field, value, seed),
        (Type::Hash, Edit::RemoveField(field)) => map_edits::remove_field(record, field),
        (Type::Hash, Edit::ExpireField { field, expires_ms }) => {
            map_edits::expire_field(record, field, expires_ms, seed)
        }
        (Type::Set, Edit::AddMember(member)) => map_edits::add_member(record, member, seed),
        (Type::Set, Edit::RemoveMember(name)) => map_edits::remove(record, name),
        (Type::SortedSet, Edit::SetScore { member, score }) => sorted_set::set(record, member, score, seed),
        (Type::SortedSet, Edit::RemoveScore(member)) => sorted_set::remove(record, member),
        (Type::SortedSet, Edit::RemoveRanks { start, count }) => {
            sorted_set::remove_ranks(record, start, count)
        }
        _ => {
            if let Some(Body::Stream(stream)) = record.body_mut() {
                stream.apply(edit);
            }
        }
    }
}
