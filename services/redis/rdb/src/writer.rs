//! Writes files and payloads in the plain encodings. A server packs small values when it loads them.

use alloc::vec::Vec;
use alloc::{format, vec};

use quorate_table::{Db, Entry, Fields, Group, Stream, StreamId, Value};

use crate::error::{Error, Result};
use crate::format::*;
use crate::input::{Budget, Input};
use crate::packed::ListpackWriter;

/// A stream's node ends when it reaches either of these sizes, which are the defaults of Redis.
const NODE_ENTRIES: usize = 100;
const NODE_BYTES: usize = 4096;

/// The latest time of expiry that Redis allows for a field, in the year 4199.
const MAX_REDIS_FIELD_MS: u64 = (1 << 46) - 1;

/// Valkey 9 and Redis 7.4 each store expiring fields in a format that the other cannot read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    Valkey,
    Redis,
}

/// Writes one file. Each method appends to `out`, which the caller may drain between calls.
#[derive(Debug)]
pub struct Writer {
    version: u16,
    db: Option<Db>,
    crc: u64,
}

impl Writer {
    /// Begins a file that Redis 7.2 and all later servers can load. It cannot hold expiring fields.
    pub fn new(out: &mut Vec<u8>) -> Self {
        Writer::begin(&format!("REDIS{VERSION:04}"), VERSION, out)
    }

    pub fn with_expiring_fields(dialect: Dialect, out: &mut Vec<u8>) -> Self {
        match dialect {
            Dialect::Valkey => Writer::begin(&format!("VALKEY{VALKEY_VERSION:03}"), VALKEY_VERSION, out),
            Dialect::Redis => {
                Writer::begin(&format!("REDIS{REDIS_EXPIRING_VERSION:04}"), REDIS_EXPIRING_VERSION, out)
            }
        }
    }

    fn begin(header: &str, version: u16, out: &mut Vec<u8>) -> Self {
        out.extend_from_slice(header.as_bytes());
        Writer { version, db: None, crc: crc64(0, header.as_bytes()) }
    }

    pub fn aux(&mut self, name: &[u8], value: &[u8], out: &mut Vec<u8>) {
        self.record(AUX, out, &|out| [name, value].iter().for_each(|text| out.string(text)));
    }

    /// Adds the source of a library.
    pub fn function(&mut self, source: &[u8], out: &mut Vec<u8>) {
        self.record(FUNCTION, out, &|out| out.string(source));
    }

    /// # Panics
    /// Panics if the value has expiring fields that the file cannot hold.
    pub fn entry(&mut self, db: Db, entry: Entry, out: &mut Vec<u8>) {
        if version(entry.value) > self.version {
            let added = self.payload(db, entry.key, entry.expires_ms, &dump(entry.value), out);
            return added.expect("the file can hold expiring fields");
        }
        self.begin_key(db, entry.expires_ms, out);
        self.record(tag(entry.value), out, &|out| {
            out.string(entry.key);
            out.value(entry.value);
        });
    }

    /// Adds a key from a payload that [`dump`] has returned.
    pub fn payload(
        &mut self,
        db: Db,
        key: &[u8],
        expires_ms: Option<u64>,
        payload: &[u8],
        out: &mut Vec<u8>,
    ) -> Result {
        let (mut tag, mut value, version) = unseal(payload)?;
        let converted;
        if (tag, version, self.version) == (EXPIRING_HASH_1, VALKEY_VERSION, REDIS_EXPIRING_VERSION) {
            converted = for_redis(value)?;
            tag = EXPIRING_HASH_2;
            value = &converted;
        } else if version > VERSION && version != self.version {
            return Err(Error::Version(version));
        }
        self.begin_key(db, expires_ms, out);
        self.record(tag, out, &|out| {
            out.string(key);
            out.raw(value);
        });
        Ok(())
    }

    pub fn finish(self, out: &mut Vec<u8>) {
        out.push(END);
        out.extend(crc64(self.crc, &[END]).to_le_bytes());
    }

    fn begin_key(&mut self, db: Db, expires_ms: Option<u64>, out: &mut Vec<u8>) {
        if self.db.replace(db) != Some(db) {
            self.record(SELECT, out, &|out| out.number(db.into()));
        }
        if let Some(expires_ms) = expires_ms {
            self.record(EXPIRY_MS, out, &|out| out.raw(&expires_ms.to_le_bytes()));
        }
    }

    fn record(&mut self, tag: u8, out: &mut Vec<u8>, write: &dyn Fn(&mut Output)) {
        let start = out.len();
        out.push(tag);
        write(&mut Output(out));
        self.crc = crc64(self.crc, &out[start..]);
    }
}

/// Returns the payload of `DUMP`.
pub fn dump(value: Value) -> Vec<u8> {
    let mut payload = vec![tag(value)];
    Output(&mut payload).value(value);
    seal(payload, version(value))
}

/// Converts a hash with expiring fields from Valkey's format. `decoder/expiring.rs` describes both.
fn for_redis(mut input: &[u8]) -> Result<Vec<u8>> {
    let mut fields = Vec::new();
    for _ in 0..input.number()? {
        let pair = [input.string(&mut Budget(0))?, input.string(&mut Budget(0))?];
        let ms = input.unsigned(8)?;
        fields.push((pair, (ms != ABSENT).then_some(ms.min(MAX_REDIS_FIELD_MS))));
    }
    let earliest_ms = fields.iter().filter_map(|(_, ms)| *ms).min().unwrap_or(0);
    let mut bytes = earliest_ms.to_le_bytes().to_vec();
    let mut out = Output(&mut bytes);
    out.count(fields.len());
    for (pair, ms) in fields {
        out.number(ms.map_or(0, |ms| ms - earliest_ms + 1));
        pair.iter().for_each(|text| out.string(text));
    }
    Ok(bytes)
}

fn version(value: Value) -> u16 {
    if tag(value) == EXPIRING_HASH_1 { VALKEY_VERSION } else { VERSION }
}

fn tag(value: Value) -> u8 {
    match value {
        Value::String(_) => STRING,
        Value::List(_) => LIST,
        Value::Hash(hash) if hash.first_expiring().is_some() => EXPIRING_HASH_1,
        Value::Hash(_) => HASH,
        Value::Set(_) => SET,
        Value::SortedSet(_) => SORTED_SET,
        Value::Stream(_) => STREAM_3,
    }
}

struct Output<'a>(&'a mut Vec<u8>);

impl Output<'_> {
    fn raw(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn number(&mut self, value: u64) {
        let (first, width) = match value {
            0..0x40 => (value as u8, 0),
            0x40..0x4000 => (0x40 | (value >> 8) as u8, 1),
            0x4000..=0xffff_ffff => (0x80, 4),
            _ => (0x81, 8),
        };
        self.0.push(first);
        self.raw(&value.to_be_bytes()[8 - width..]);
    }

    fn count(&mut self, count: usize) {
        self.number(count as u64);
    }

    fn string(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.raw(bytes);
    }

    fn id(&mut self, id: StreamId) {
        self.number(id.ms);
        self.number(id.seq);
    }

    fn value(&mut self, value: Value) {
        match value {
            Value::String(text) => {
                self.count(text.len());
                text.chunks().for_each(|chunk| self.raw(chunk));
            }
            Value::List(list) => {
                self.count(list.len());
                list.iter().for_each(|element| self.string(element));
            }
            Value::Set(set) => {
                self.count(set.len());
                set.iter().for_each(|member| self.string(member));
            }
            Value::Hash(hash) => {
                let has_times = tag(value) == EXPIRING_HASH_1;
                self.count(hash.len());
                for (field, value) in hash.iter() {
                    self.string(field);
                    self.string(value);
                    if has_times {
                        self.raw(&hash.expires_ms(field).unwrap_or(ABSENT).to_le_bytes());
                    }
                }
            }
            Value::SortedSet(set) => {
                self.count(set.len());
                for (member, score) in set.iter() {
                    self.string(member);
                    self.raw(&score.to_le_bytes());
                }
            }
            Value::Stream(stream) => self.stream(stream),
        }
    }

    fn stream(&mut self, stream: &Stream) {
        let lengths = node_lengths(stream);
        let mut rest = stream.iter();
        self.count(lengths.len());
        for len in lengths {
            self.node(&Vec::from_iter(rest.by_ref().take(len)));
        }
        self.count(stream.len());
        self.id(stream.last_id());
        self.id(stream.nth(0).map_or(StreamId::MIN, |(id, _)| id));
        self.id(stream.max_deleted_id());
        self.number(stream.entries_added().min(i64::MAX as u64));
        self.count(stream.groups().len());
        stream.groups().for_each(|group| self.group(group));
    }

    fn node(&mut self, entries: &[(StreamId, Fields)]) {
        let (base, shared) = entries[0];
        let mut node = ListpackWriter::default();
        node.number(entries.len() as u64);
        node.number(0);
        node.number(shared.len() as u64);
        names(shared).for_each(|name| node.string(name));
        node.number(0);
        for (id, fields) in entries {
            let start = node.count;
            let shares = names(*fields).eq(names(shared));
            node.number(if shares { SHARED_FIELDS } else { 0 });
            node.number(id.ms - base.ms);
            node.number(id.seq.wrapping_sub(base.seq));
            if !shares {
                node.number(fields.len() as u64);
            }
            for (name, value) in fields.iter() {
                if !shares {
                    node.string(name);
                }
                node.string(value);
            }
            node.number(node.count - start);
        }
        self.string(&base.to_be_bytes());
        self.string(&node.finish());
    }

    fn group(&mut self, group: Group) {
        self.string(group.name);
        self.id(group.last_delivered);
        self.number(group.entries_read.unwrap_or(ABSENT));
        self.count(group.pending_len());
        for pending in group.pending(StreamId::MIN..=StreamId::MAX) {
            self.raw(&pending.id.to_be_bytes());
            self.raw(&pending.delivered_ms.to_le_bytes());
            self.number(pending.count);
        }
        self.count(group.consumers().len());
        for consumer in group.consumers() {
            self.string(consumer.name);
            self.raw(&consumer.seen_ms.to_le_bytes());
            self.raw(&consumer.active_ms.unwrap_or(ABSENT).to_le_bytes());
            self.count(consumer.pending_len());
            for pending in consumer.pending(StreamId::MIN..=StreamId::MAX) {
                self.raw(&pending.id.to_be_bytes());
            }
        }
    }
}

fn names(fields: Fields<'_>) -> impl Iterator<Item = &[u8]> {
    fields.iter().map(|(name, _)| name)
}

/// Returns how many entries go into each node.
fn node_lengths(stream: &Stream) -> Vec<usize> {
    let mut lengths = Vec::new();
    let mut bytes = 0;
    for (_, fields) in stream.iter() {
        match lengths.last_mut() {
            Some(len) if *len < NODE_ENTRIES && bytes < NODE_BYTES => *len += 1,
            _ => {
                lengths.push(1);
                bytes = 0;
            }
        }
        bytes += fields.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
    }
    lengths
}
