//! Mutations and their stored format. `ExpireField` needs level 7, and all others level 6.
//!
//! A batch is a sequence of mutations, so batches can be concatenated. Each begins with a tag:
//!
//! | tag | followed by | meaning |
//! |---|---|---|
//! | 1 to 28 | database, key, fields | an [`Edit`]; `edit_format!` below lists tags and fields |
//! | the same plus 128 | fields | an edit of the same key as the edit directly before it |
//! | 64 | database | flush |
//! | 65 | two databases | swap |
//! | 66 | | a rewrite begins |
//! | 67 | bytes | copies: a batch of edits that only a loading table applies |
//! | 68 | bytes | the same, but the last value continues in the next copies |
//!
//! Databases and types are one byte. Numbers are LEB128 varints. An optional number is 0, or 1 and the
//! number. Bytes follow their length. A score is the number that has the bytes of its IEEE 754 form in
//! reverse, which makes round scores short. A stream id is two numbers. The fields of a stream's entry are
//! bytes that hold names and values in turn, each after its length.
//!
//! No mutation depends on the seed, or on how a value is represented in memory.

use alloc::vec::Vec;
use core::ops::Range;

use quorate_protocol::codec::Malformed;

use crate::wire::Wire;
use crate::{Db, Fields, SYSTEM, StreamId, Type};

const FLUSH: u8 = 64;
const SWAP: u8 = 65;
const BEGIN_REWRITE: u8 = 66;
const COPIES: u8 = 67;
const UNFINISHED_COPIES: u8 = 68;
const SAME_KEY: u8 = 128;

/// A change of one key. Only `Put` and `Create` apply to an absent key. An edit is also skipped if the value
/// has another type, or lacks the index, group or consumer that it names. Ranges end where the value ends.
/// A collection that becomes empty stays.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Edit<'a> {
    Put {
        value: &'a [u8],
        expires_ms: Option<u64>,
    },
    Delete,
    Expire(Option<u64>),
    /// Replaces the key by an empty value without expiry.
    Create(Type),
    /// Moves the edited key, with its expiry, to `key` in `db`, replacing what is there. Keys neither enter
    /// nor leave [`SYSTEM`].
    Rename {
        db: Db,
        key: &'a [u8],
    },
    /// Like `Rename`, but keeps the original key.
    Duplicate {
        db: Db,
        key: &'a [u8],
    },
    /// Overwrites part of a string, after padding it with zeros up to `offset`. It is skipped if it would pad
    /// beyond [`MAX_STRING`](crate::MAX_STRING).
    SetRange {
        offset: usize,
        bytes: &'a [u8],
    },
    /// The field loses its time of expiry.
    SetField {
        field: &'a [u8],
        value: &'a [u8],
    },
    RemoveField(&'a [u8]),
    /// Inserts into a list. The index may be its length.
    InsertElement {
        index: usize,
        element: &'a [u8],
    },
    SetElement {
        index: usize,
        element: &'a [u8],
    },
    RemoveElements {
        start: usize,
        count: usize,
    },
    /// Adds to a set.
    AddMember(&'a [u8]),
    /// Removes from a set.
    RemoveMember(&'a [u8]),
    /// Adds to a sorted set, or changes a score. Negative zero becomes zero, and NaN is skipped.
    SetScore {
        member: &'a [u8],
        score: f64,
    },
    /// Removes from a sorted set.
    RemoveScore(&'a [u8]),
    RemoveRanks {
        start: usize,
        count: usize,
    },
    /// Appends to a stream, sets its `last_id`, and adds one to `entries_added`. It is skipped unless the id
    /// is above those of all entries.
    AppendEntry {
        id: StreamId,
        fields: Fields<'a>,
    },
    /// Removes an entry if it exists, and then raises `max_deleted_id` to its id.
    DeleteEntry(StreamId),
    /// Removes this many entries from the start of a stream.
    TrimEntries(usize),
    SetStreamIds {
        last_id: StreamId,
        max_deleted_id: StreamId,
        entries_added: u64,
    },
    /// Creates or changes a group.
    SetGroup {
        group: &'a [u8],
        last_delivered: StreamId,
        entries_read: Option<u64>,
    },
    /// Removes a group with its consumers and pending entries.
    RemoveGroup(&'a [u8]),
    /// Creates or changes a consumer.
    SetConsumer {
        group: &'a [u8],
        consumer: &'a [u8],
        seen_ms: u64,
        active_ms: Option<u64>,
    },
    /// Removes a consumer with its pending entries.
    RemoveConsumer {
        group: &'a [u8],
        consumer: &'a [u8],
    },
    /// Creates or changes a pending entry, and assigns it to `consumer`, which must exist, instead of its
    /// previous owner.
    SetPending {
        group: &'a [u8],
        id: StreamId,
        consumer: &'a [u8],
        delivered_ms: u64,
        count: u64,
    },
    RemovePending {
        group: &'a [u8],
        id: StreamId,
    },
    /// Sets or removes the time of expiry of a field that exists. The time 0 becomes 1.
    ExpireField {
        field: &'a [u8],
        expires_ms: Option<u64>,
    },
}

macro_rules! edit_format {
    ($($tag:literal $name:ident $(($only:ident))? $({ $($field:ident),+ })?,)+) => {
        impl<'a> Edit<'a> {
            pub(crate) fn tag(&self) -> u8 {
                match self {
                    $(Edit::$name { .. } => $tag,)+
                }
            }

            pub(crate) fn put_fields(self, out: &mut Vec<u8>) {
                match self {
                    $(Edit::$name $(($only))? $({ $($field),+ })? => {
                        $($only.put(out);)?
                        $($($field.put(out);)+)?
                    })+
                }
            }

            pub(crate) fn take_fields(tag: u8, input: &mut &'a [u8]) -> Result<Self, Malformed> {
                match tag {
                    $($tag => {
                        $(let $only = Wire::take(input)?;)?
                        $($(let $field = Wire::take(input)?;)+)?
                        Ok(Edit::$name $(($only))? $({ $($field),+ })?)
                    })+
                    _ => Err(Malformed("tag of a mutation")),
                }
            }
        }
    };
}

edit_format! {
    1 Put { value, expires_ms },
    2 Delete,
    3 Expire(expires_ms),
    4 Create(kind),
    5 Rename { db, key },
    6 Duplicate { db, key },
    7 SetRange { offset, bytes },
    8 SetField { field, value },
    9 RemoveField(field),
    10 InsertElement { index, element },
    11 SetElement { index, element },
    12 RemoveElements { start, count },
    13 AddMember(member),
    14 RemoveMember(member),
    15 SetScore { member, score },
    16 RemoveScore(member),
    17 RemoveRanks { start, count },
    18 AppendEntry { id, fields },
    19 DeleteEntry(id),
    20 TrimEntries(count),
    21 SetStreamIds { last_id, max_deleted_id, entries_added },
    22 SetGroup { group, last_delivered, entries_read },
    23 RemoveGroup(group),
    24 SetConsumer { group, consumer, seen_ms, active_ms },
    25 RemoveConsumer { group, consumer },
    26 SetPending { group, id, consumer, delivered_ms, count },
    27 RemovePending { group, id },
    28 ExpireField { field, expires_ms },
}

/// One element of a batch.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Mutation<'a> {
    Edit { db: Db, key: &'a [u8], edit: Edit<'a> },
    Flush(Db),
    Swap(Db, Db),
    BeginRewrite,
    Copies { batch: &'a [u8], unfinished: bool },
}

/// Encodes mutations.
#[derive(Debug, Default)]
pub struct BatchWriter {
    bytes: Vec<u8>,
    /// If the last mutation is an edit: its database, and where its key is in `bytes`.
    last_key: Option<(Db, Range<usize>)>,
}

impl BatchWriter {
    pub fn push(&mut self, mutation: Mutation<'_>) {
        match mutation {
            Mutation::Edit { db, key, edit } => return self.push_edit(db, key, edit),
            Mutation::Flush(db) => self.bytes.extend([FLUSH, db]),
            Mutation::Swap(a, b) => self.bytes.extend([SWAP, a, b]),
            Mutation::BeginRewrite => self.bytes.push(BEGIN_REWRITE),
            Mutation::Copies { batch, unfinished } => {
                self.bytes.push(if unfinished { UNFINISHED_COPIES } else { COPIES });
                batch.put(&mut self.bytes);
            }
        }
        self.last_key = None;
    }

    pub(crate) fn push_edit(&mut self, db: Db, key: &[u8], edit: Edit<'_>) {
        if self.last_key.clone().is_some_and(|(last_db, at)| last_db == db && self.bytes[at] == *key) {
            self.bytes.push(edit.tag() | SAME_KEY);
        } else {
            self.bytes.extend([edit.tag(), db]);
            key.put(&mut self.bytes);
            self.last_key = Some((db, self.len() - key.len()..self.len()));
        }
        edit.put_fields(&mut self.bytes);
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn truncate(&mut self, len: usize) {
        self.bytes.truncate(len);
        self.bytes.shrink_to(2 * len);
        self.last_key = None;
    }

    /// Returns the batch, and begins another.
    pub fn take(&mut self) -> Vec<u8> {
        core::mem::take(self).bytes
    }
}

/// Decodes mutations.
#[derive(Clone, Debug)]
pub struct BatchReader<'a> {
    input: &'a [u8],
    last_key: Option<(Db, &'a [u8])>,
}

impl<'a> BatchReader<'a> {
    pub fn new(batch: &'a [u8]) -> Self {
        BatchReader { input: batch, last_key: None }
    }

    /// Returns the next mutation, or `None` at the end of the batch.
    pub fn read(&mut self) -> Result<Option<Mutation<'a>>, Malformed> {
        let Some(&tag) = self.input.split_off_first() else { return Ok(None) };
        let last_key = self.last_key.take();
        Ok(Some(match tag {
            FLUSH => Mutation::Flush(self.db()?),
            SWAP => Mutation::Swap(self.db()?, self.db()?),
            BEGIN_REWRITE => Mutation::BeginRewrite,
            COPIES | UNFINISHED_COPIES => {
                Mutation::Copies { batch: Wire::take(&mut self.input)?, unfinished: tag != COPIES }
            }
            _ => {
                let (db, key) = match tag & SAME_KEY {
                    0 => (self.db()?, Wire::take(&mut self.input)?),
                    _ => last_key.ok_or(Malformed("edit: it has no key"))?,
                };
                self.last_key = Some((db, key));
                let edit = Edit::take_fields(tag & !SAME_KEY, &mut self.input)?;
                if let Edit::Rename { db, .. } | Edit::Duplicate { db, .. } = edit {
                    check_db(db)?;
                }
                Mutation::Edit { db, key, edit }
            }
        }))
    }

    fn db(&mut self) -> Result<Db, Malformed> {
        check_db(Wire::take(&mut self.input)?)
    }
}

fn check_db(db: Db) -> Result<Db, Malformed> {
    if db <= SYSTEM { Ok(db) } else { Err(Malformed("database")) }
}
