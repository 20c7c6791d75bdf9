//! What hashes, sets and sorted sets share: one view, replies, removal, scans and the storing of a result.

use alloc::boxed::Box;
use alloc::vec::Vec;

use quorate_resp::{Reply, format_double};
use quorate_table::{Edit, Hash, Type, Value};

use super::scan::{ScanOptions, cursor, reply_with_cursor};
use crate::command::Args;
use crate::database::{Class, Database};
use crate::error::{Result, WRONG_TYPE};

/// The cost of writing one element, for `Database::spend`. Reading one costs 1.
pub(super) const WRITE_WORK: usize = 8;

/// How often a command passes over a packed hash to write one field: to find it, and to replace it.
pub(super) const WRITE_SCANS: usize = 2;

/// The cost of finding one element by its index or name. Reading one in sequence costs 1.
pub(super) const PICK_WORK: usize = 4;

/// An estimate of the memory that a member takes in one tree, besides its name.
const MEMBER_OVERHEAD_BYTES: usize = 16;

/// A field or a member. Outside a hash the value is empty, and outside a sorted set the score is 1.
#[derive(Clone, Copy)]
pub(super) struct Element<'a> {
    pub name: &'a [u8],
    pub value: &'a [u8],
    pub score: f64,
}

impl<'a> Element<'a> {
    pub fn scored((name, score): (&'a [u8], f64)) -> Self {
        Element { name, value: b"", score }
    }

    fn field((name, value): (&'a [u8], &'a [u8])) -> Self {
        Element { name, value, score: 1.0 }
    }

    fn member(name: &'a [u8]) -> Self {
        Element::field((name, b""))
    }
}

pub(super) type Elements<'a> = Box<dyn ExactSizeIterator<Item = Element<'a>> + 'a>;

/// A view of a hash, a set or a sorted set. A key that does not exist gives an empty collection.
#[derive(Clone, Copy)]
pub(super) struct Collection<'a>(pub Option<Value<'a>>);

impl<'a> Collection<'a> {
    pub fn of(db: &'a Database, key: &[u8], kind: Type) -> Result<Self> {
        match db.get(key) {
            Some(value) if value.kind() != kind => Err(WRONG_TYPE),
            value => Ok(Collection(value)),
        }
    }

    pub fn len(self) -> usize {
        match self.0 {
            Some(Value::Hash(hash)) => hash.len(),
            Some(Value::Set(set)) => set.len(),
            Some(Value::SortedSet(set)) => set.len(),
            _ => 0,
        }
    }

    /// Returns the number of fields that have expired, but that an iteration must still pass.
    pub fn expired_len(self) -> usize {
        if let Some(Value::Hash(hash)) = self.0 { hash.expired_len() } else { 0 }
    }

    /// Returns the number of stored fields if this is a packed hash, or else 0.
    pub fn packed_fields(self) -> usize {
        if let Some(Value::Hash(hash)) = self.0 { hash.packed_len() } else { 0 }
    }

    /// Estimates the mean of `packed_fields` while this many fields are added to a hash.
    pub fn packed_fields_with(self, added: usize) -> usize {
        match self.packed_fields() {
            0 if self.0.is_some() => 0,
            fields => (fields + added / 2).min(Hash::MAX_PACKED_LEN),
        }
    }

    pub fn get(self, name: &'a [u8]) -> Option<Element<'a>> {
        match self.0? {
            Value::Hash(hash) => Some(Element::field((name, hash.get(name)?))),
            Value::Set(set) => set.contains(name).then_some(Element::member(name)),
            Value::SortedSet(set) => Some(Element::scored((name, set.score(name)?))),
            _ => None,
        }
    }

    /// Expired fields have indexes too, for which this returns `None`.
    pub fn nth(self, index: usize) -> Option<Element<'a>> {
        match self.0? {
            Value::Hash(hash) => hash.nth_stored(index).map(Element::field),
            Value::Set(set) => set.nth(index).map(Element::member),
            Value::SortedSet(set) => set.nth(index).map(Element::scored),
            _ => None,
        }
    }

    pub fn iter(self) -> Elements<'a> {
        match self.0 {
            Some(Value::Hash(hash)) => Box::new(hash.iter().map(Element::field)),
            Some(Value::Set(set)) => Box::new(set.iter().map(Element::member)),
            Some(Value::SortedSet(set)) => Box::new(set.iter().map(Element::scored)),
            _ => Box::new(core::iter::empty()),
        }
    }

    fn scan(self, cursor: u64, count: usize, found: &mut Vec<Element<'a>>) -> u64 {
        match self.0 {
            Some(Value::Hash(hash)) => {
                hash.scan(cursor, count, &mut |name, value| found.push(Element::field((name, value))))
            }
            Some(Value::Set(set)) => set.scan(cursor, count, &mut |name| found.push(Element::member(name))),
            Some(Value::SortedSet(set)) => {
                set.scan(cursor, count, &mut |name, score| found.push(Element::scored((name, score))))
            }
            _ => 0,
        }
    }
}

/// How the elements of a collection are laid out in a reply.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Shape {
    Names,
    Values,
    Scores,
    Set,
    Map,
    /// Field-value pairs: one nested array per pair in RESP3, a flat array in RESP2.
    WithValues,
    /// Member-score pairs: one nested array per pair in RESP3, a flat array in RESP2.
    WithScores,
    /// Member-score pairs: one nested array per pair in both RESP2 and RESP3.
    NestedScores,
}

impl Shape {
    pub fn reply(self, db: &Database, elements: Elements, reply: &mut Reply) -> Result {
        let len = elements.len();
        db.spend(len)?;
        let has_pairs = matches!(self, Shape::WithValues | Shape::WithScores);
        let is_nested = self == Shape::NestedScores || has_pairs && reply.is_resp3;
        match self {
            Shape::Set => reply.set(len),
            Shape::Map => reply.map(len),
            _ => reply.array(if has_pairs && !is_nested { 2 * len } else { len }),
        }
        for element in elements {
            if reply.is_full() {
                break;
            }
            if is_nested {
                reply.array(2);
            }
            self.reply_with_one(db, Some(element), reply)?;
        }
        Ok(())
    }

    /// Writes the name, value or score of `element` as this shape requires, without an array header. Writes
    /// null for `None`.
    pub fn reply_with_one(self, db: &Database, element: Option<Element>, reply: &mut Reply) -> Result {
        let Some(Element { name, value, score }) = element else {
            reply.null();
            return Ok(());
        };
        let mut bulk = |bytes: &[u8]| db.spend_bytes(bytes.len()).map(|()| reply.bulk(bytes));
        if !matches!(self, Shape::Values | Shape::Scores) {
            bulk(name)?;
        }
        match self {
            Shape::Names | Shape::Set => {}
            Shape::Values | Shape::Map | Shape::WithValues => bulk(value)?,
            Shape::Scores | Shape::WithScores | Shape::NestedScores => reply.double(score),
        }
        Ok(())
    }
}

pub(super) fn len(db: &Database, args: Args, reply: &mut Reply, kind: Type) -> Result {
    reply.count(Collection::of(db, args[1], kind)?.len());
    Ok(())
}

pub(super) fn all(db: &Database, args: Args, reply: &mut Reply, kind: Type, shape: Shape) -> Result {
    let collection = Collection::of(db, args[1], kind)?;
    db.spend(collection.expired_len() * PICK_WORK)?;
    shape.reply(db, collection.iter(), reply)
}

/// Replies for each name with its value in a hash, its presence in a set, or its score in a sorted set.
pub(super) fn get(db: &Database, args: Args, reply: &mut Reply, kind: Type) -> Result {
    let collection = Collection::of(db, args[1], kind)?;
    // On average, a lookup ends halfway.
    db.spend_scans(collection.packed_fields() / 2, args[2..].len())?;
    for element in args[2..].iter().map(|name| collection.get(name)) {
        match kind {
            _ if reply.is_full() => break,
            Type::Hash => Shape::Values.reply_with_one(db, element, reply)?,
            Type::Set => reply.integer(element.is_some().into()),
            _ => Shape::Scores.reply_with_one(db, element, reply)?,
        }
    }
    Ok(())
}

pub(super) fn get_many(db: &Database, args: Args, reply: &mut Reply, kind: Type) -> Result {
    reply.array(args.len() - 2);
    get(db, args, reply, kind)
}

pub(super) fn remove(db: &mut Database, args: Args, reply: &mut Reply, kind: Type) -> Result {
    db.spend(args[2..].len() * WRITE_WORK)?;
    if kind == Type::Hash {
        db.spend_scans(Collection::of(db, args[1], kind)?.packed_fields(), args[2..].len() * WRITE_SCANS)?;
    }
    let mut removed = 0;
    for name in &args[2..] {
        if Collection::of(db, args[1], kind)?.get(name).is_some() {
            let edit = match kind {
                Type::Hash => Edit::RemoveField(name),
                Type::Set => Edit::RemoveMember(name),
                _ => Edit::RemoveScore(name),
            };
            db.write(args[1], edit);
            removed += 1;
        }
    }
    db.delete_if_empty(args[1]);
    match kind {
        _ if removed == 0 => {}
        Type::Hash => db.notify_removal(Class::Hash, "hdel", args[1]),
        Type::Set => db.notify_removal(Class::Set, "srem", args[1]),
        _ => db.notify_removal(Class::SortedSet, "zrem", args[1]),
    }
    reply.count(removed);
    Ok(())
}

pub(super) fn scan(db: &Database, args: Args, reply: &mut Reply, kind: Type) -> Result {
    let cursor = cursor(args[2])?;
    let collection = Collection::of(db, args[1], kind)?;
    let options = ScanOptions::parse(if collection.len() == 0 { &[] } else { &args[3..] }, Some(kind))?;
    db.spend(options.count.min(collection.len() + collection.expired_len()))?;
    let mut found = Vec::new();
    reply_with_cursor(collection.scan(cursor, options.count, &mut found), reply);
    let shape = if kind == Type::Hash && !options.has_only_names { Shape::WithValues } else { Shape::Names };
    let mark = reply.mark();
    let mut matches = 0;
    for element in found {
        if !reply.is_full() && (options.pattern == b"*" || db.matches(options.pattern, element.name)?) {
            matches += 1;
            shape.reply_with_one(db, Some(element), reply)?;
            if kind == Type::SortedSet && !options.has_only_names {
                reply.bulk(format_double(element.score).as_bytes());
            }
        }
    }
    reply.array_at(mark, if options.has_only_names { matches } else { 2 * matches });
    Ok(())
}

/// A set or a sorted set that a command has computed. It is a copy, so it can replace one of its sources.
pub(super) struct NewSet {
    kind: Type,
    members: Vec<(Vec<u8>, f64)>,
}

impl NewSet {
    /// Checks that there is time and room for these elements, whose names must differ, and copies them.
    pub fn new(db: &Database, target: &[u8], kind: Type, elements: Elements) -> Result<Self> {
        db.spend(elements.len() * WRITE_WORK)?;
        let elements: Vec<_> = elements.collect();
        let trees = if kind == Type::Set { 1 } else { 2 };
        let bytes = elements.iter().map(|it| trees * (it.name.len() + MEMBER_OVERHEAD_BYTES)).sum();
        db.reserve(bytes, db.get(target))?;
        Ok(NewSet { kind, members: elements.iter().map(|it| (it.name.to_vec(), it.score)).collect() })
    }

    /// Stores the set under a key, or deletes the key if the set is empty. Replies with the number of
    /// members.
    pub fn store(self, db: &mut Database, key: &[u8], event: &str, reply: &mut Reply) -> Result {
        db.spend_lookups(key, self.members.len())?;
        reply.count(self.members.len());
        if !self.members.is_empty() {
            db.write(key, Edit::Create(self.kind));
            db.notify(if self.kind == Type::Set { Class::Set } else { Class::SortedSet }, event, key);
        } else if db.entry(key).is_some() {
            db.delete(key);
        }
        for (member, score) in self.members {
            match self.kind {
                Type::Set => db.write(key, Edit::AddMember(&member)),
                _ => db.write(key, Edit::SetScore { member: &member, score }),
            }
        }
        Ok(())
    }
}
