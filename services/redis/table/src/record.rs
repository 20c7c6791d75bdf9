//! A key with its value, as a slot of the table holds it.
//!
//! The allocation has a byte of flags, the key after its length, the time of expiry if there is one, and the
//! packed value: a string's bytes, or a collection's length in two bytes and its items.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::Range;

use crate::items::{Item, Items, Run};
use crate::tree::Tree;
use crate::value::hash::{ExpiringMap, Form};
use crate::value::map::{LargeMap, Map};
use crate::value::text;
use crate::wire::{Wire, stored, varint_len};
use crate::{Entry, Hash, List, Set, SortedSet, Stream, Text, Type, Value, allocation};

const TYPE: u8 = 0b111;
const EXPIRES: u8 = 1 << 3;
/// A packed set has had a member that is not an integer, so it is not sorted.
pub(crate) const MIXED: u8 = 1 << 4;
/// A hash has had a field with a time of expiry. Only sets are `MIXED`, so the two share a bit.
pub(crate) const EXPIRING_FIELDS: u8 = MIXED;
/// The rewrite's cursor has passed this key, but the value has yet to be copied.
pub(crate) const UNCOPIED: u8 = 1 << 5;
const CLOCK_SHIFT: u8 = 6;

#[derive(Clone)]
pub(crate) enum Record {
    Packed(Box<[u8]>),
    Large(Box<Large>),
}

const _: () = assert!(size_of::<Record>() <= 16);

#[derive(Clone)]
pub(crate) struct Large {
    /// The flags, key and expiry, laid out like a packed record with an empty value.
    head: Box<[u8]>,
    body: Body,
}

#[derive(Clone)]
pub(crate) enum Body {
    String(Tree),
    List(Tree),
    /// A hash or a set.
    Map(LargeMap),
    ExpiringMap(Box<ExpiringMap>),
    SortedSet {
        scores: LargeMap,
        ranks: Tree,
    },
    Stream(Box<Stream>),
}

fn pack(flags: u8, key: &[u8], expires_ms: Option<u64>, payload: &[u8]) -> Box<[u8]> {
    let header = 1 + varint_len(key.len()) + expires_ms.map_or(0, |_| 8);
    let mut bytes = Vec::with_capacity(header + key.len() + payload.len());
    bytes.push(flags & !EXPIRES | expires_ms.map_or(0, |_| EXPIRES));
    key.put(&mut bytes);
    if let Some(ms) = expires_ms {
        bytes.extend(ms.to_le_bytes());
    }
    bytes.extend_from_slice(payload);
    bytes.into()
}

impl Record {
    pub fn string(key: &[u8], value: &[u8], expires_ms: Option<u64>) -> Self {
        if value.len() <= text::PACKED_BYTES {
            return Record::Packed(pack(Type::String as u8, key, expires_ms, value));
        }
        Record::large(pack(Type::String as u8, key, expires_ms, &[]), Body::String(text::tree_of(value)))
    }

    pub fn empty(key: &[u8], kind: Type) -> Self {
        match kind {
            Type::String => Record::string(key, &[], None),
            Type::Stream => Record::large(pack(kind as u8, key, None, &[]), Body::Stream(Box::default())),
            _ => Record::Packed(pack(kind as u8, key, None, &[0, 0])),
        }
    }

    fn large(head: Box<[u8]>, body: Body) -> Self {
        Record::Large(Box::new(Large { head, body }))
    }

    /// Returns the same value with another key or expiry.
    pub fn relabelled(&self, key: &[u8], expires_ms: Option<u64>) -> Self {
        let head = pack(self.head()[0], key, expires_ms, self.payload());
        match self {
            Record::Packed(_) => Record::Packed(head),
            Record::Large(large) => Record::large(head, large.body.clone()),
        }
    }

    /// Replaces the packed value by its large form.
    pub fn unpack(&mut self, body: Body) {
        *self = Record::large(pack(self.head()[0], self.key(), self.expires_ms(), &[]), body);
    }

    fn head(&self) -> &[u8] {
        match self {
            Record::Packed(bytes) => bytes,
            Record::Large(large) => &large.head,
        }
    }

    fn head_mut(&mut self) -> &mut Box<[u8]> {
        match self {
            Record::Packed(bytes) => bytes,
            Record::Large(large) => &mut large.head,
        }
    }

    pub fn body_mut(&mut self) -> Option<&mut Body> {
        match self {
            Record::Packed(_) => None,
            Record::Large(large) => Some(&mut large.body),
        }
    }

    pub fn is_packed(&self) -> bool {
        matches!(self, Record::Packed(_))
    }

    pub fn has_expiry_trees(&self) -> bool {
        matches!(self, Record::Large(large) if matches!(large.body, Body::ExpiringMap(_)))
    }

    pub fn kind(&self) -> Type {
        Type::ALL[usize::from(self.head()[0] & TYPE)]
    }

    pub fn has(&self, flag: u8) -> bool {
        self.head()[0] & flag != 0
    }

    pub fn set(&mut self, flag: u8, on: bool) {
        let flags = &mut self.head_mut()[0];
        *flags = if on { *flags | flag } else { *flags & !flag };
    }

    /// Returns how many more passes of the eviction clock's hand the key survives, from 0 to 3.
    pub fn clock(&self) -> u8 {
        self.head()[0] >> CLOCK_SHIFT
    }

    pub fn set_clock(&mut self, clock: u8) {
        let flags = &mut self.head_mut()[0];
        *flags = *flags & !(3 << CLOCK_SHIFT) | clock << CLOCK_SHIFT;
    }

    pub fn key(&self) -> &[u8] {
        stored(&mut &self.head()[1..])
    }

    #[inline]
    fn parts(&self) -> (&[u8], Option<u64>, &[u8]) {
        let mut rest = &self.head()[1..];
        let key = stored(&mut rest);
        match rest.split_first_chunk() {
            Some((ms, payload)) if self.has(EXPIRES) => (key, Some(u64::from_le_bytes(*ms)), payload),
            _ => (key, None, rest),
        }
    }

    pub fn expires_ms(&self) -> Option<u64> {
        if self.has(EXPIRES) { self.parts().1 } else { None }
    }

    /// Returns the earliest time at which a field of a hash expires.
    #[inline]
    pub fn field_expires_ms(&self) -> Option<u64> {
        self.expiring_hash()?.first_expiring().map(|(ms, _)| ms)
    }

    /// Returns the value if it is a hash in which a field has had a time of expiry.
    #[inline]
    pub fn expiring_hash(&self) -> Option<Hash<'_>> {
        if self.head()[0] & (TYPE | EXPIRING_FIELDS) != Type::Hash as u8 | EXPIRING_FIELDS {
            return None;
        }
        let Value::Hash(hash) = self.entry().value else { return None };
        Some(hash)
    }

    pub fn payload(&self) -> &[u8] {
        self.parts().2
    }

    /// Returns the items of a packed collection, or none for a large one.
    pub fn run(&self) -> Run<'_> {
        let Some((len, bytes)) = self.payload().split_first_chunk() else { return Run::default() };
        Run { bytes, len: u16::from_le_bytes(*len).into() }
    }

    pub fn splice_payload(&mut self, range: Range<usize>, new: &[u8]) {
        let base = self.head().len() - self.payload().len();
        let gap = base + range.start..base + range.end;
        let head = self.head_mut();
        if gap.len() == new.len() {
            head[gap].copy_from_slice(new);
        } else {
            *head = [&head[..gap.start], new, &head[gap.end..]].concat().into();
        }
    }

    /// Replaces a range of a packed collection by at most one item.
    pub fn splice_run(&mut self, range: Range<usize>, item: Option<Item<'_>>) {
        let run = self.run();
        let len = run.len - range.len() + usize::from(item.is_some());
        let gap = run.offsets(range);
        self.splice_payload(2 + gap.start..2 + gap.end, &item.map(Item::pack).unwrap_or_default());
        self.splice_payload(0..2, &(len as u16).to_le_bytes());
    }

    pub fn entry(&self) -> Entry<'_> {
        let (key, expires_ms, payload) = self.parts();
        let hash_or_set = |map, integers| match self.kind() {
            Type::Hash => Value::Hash(Hash::new(Form::Persistent(map))),
            _ => Value::Set(Set { map, integers }),
        };
        let value = match self {
            Record::Packed(_) => match self.kind() {
                Type::String => Value::String(Text::from(payload)),
                Type::List => Value::List(List(Items::Packed(self.run()))),
                Type::SortedSet => {
                    Value::SortedSet(SortedSet { ranks: Items::Packed(self.run()), scores: None })
                }
                Type::Hash if self.has(EXPIRING_FIELDS) => Value::Hash(Hash::new(Form::Packed(self.run()))),
                _ => hash_or_set(Map::Packed(self.run()), !self.has(MIXED)),
            },
            Record::Large(large) => match &large.body {
                Body::String(tree) => Value::String(Text::large(tree)),
                Body::List(tree) => Value::List(List(tree.items())),
                Body::Map(map) => hash_or_set(Map::Large(map), false),
                Body::ExpiringMap(map) => Value::Hash(Hash::new(Form::Large(map))),
                Body::SortedSet { scores, ranks } => {
                    Value::SortedSet(SortedSet { ranks: ranks.items(), scores: Some(scores) })
                }
                Body::Stream(stream) => Value::Stream(stream),
            },
        };
        Entry { key, value, expires_ms }
    }

    pub fn memory(&self) -> usize {
        let large =
            if self.is_packed() { 0 } else { allocation(size_of::<Large>()) + self.entry().value.memory() };
        allocation(self.head().len()) + large
    }

    /// Estimates the size of the record's copy in a rewrite.
    pub fn data_bytes(&self) -> usize {
        let edits = match self {
            Record::Packed(_) if self.kind() == Type::String => 0,
            Record::Packed(_) => 2 * self.run().len,
            Record::Large(large) => match &large.body {
                Body::String(tree) | Body::List(tree) => tree.bytes() + 4 * tree.len(),
                Body::Map(map) => map.data_bytes(),
                Body::ExpiringMap(map) => map.data_bytes(),
                Body::SortedSet { ranks, .. } => ranks.bytes(),
                Body::Stream(stream) => stream.data_bytes(),
            },
        };
        self.head().len() + 3 + edits
    }
}
