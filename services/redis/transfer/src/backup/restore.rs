//! Sends a table to a new cache as batches of edits, with the command `TRANSFER`.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use quorate_client::ClientError;
use quorate_memcached::CAS_KEY;
use quorate_resp::Frame;
use quorate_table::{BatchWriter, DATABASES, Db, Edit, Entry, Mutation, SYSTEM, Table, Value};

use super::archive::for_each_section;
use super::{Execute, Result, Sink, call, unexpected};
use crate::replies::{NOT_READY, failure, text};
use crate::slots::Layout;

/// A batch is sent once it has this size. It exceeds `PIECE_BYTES` only if it contains a large element.
const BATCH_BYTES: usize = 192 << 10;
const PIECE_BYTES: usize = 256 << 10;

/// How long a new shard may take to receive its slots.
const READY_TIMEOUT: Duration = Duration::from_secs(45);
const READY_INTERVAL: Duration = Duration::from_millis(50);

/// Returns true if a line of `ACL LIST` describes a user who needs no password.
fn is_open(user: &Frame) -> bool {
    ["on", "nopass"].iter().all(|rule| text(user).split(' ').any(|it| it == *rule))
}

/// Returns true if a cache refuses clients that have not logged in.
pub fn needs_login(execute: Execute) -> Result<bool> {
    let replies = call(execute, &[&[b"ACL", b"LIST"]])?;
    let [Frame::Array(users)] = &replies[..] else { return Err(unexpected()) };
    Ok(!users.iter().any(|user| text(user).starts_with("user default ") && is_open(user)))
}

/// Returns true if a cache has no keys, functions, password or users. It then refuses its clients' writes, so
/// that it can be deleted without losing one.
pub fn seal_if_unused(execute: Execute) -> Result<bool> {
    let replies = call(execute, &[&[b"ACL", b"LIST"]])?;
    if !matches!(&replies[..], [Frame::Array(users)] if users.len() == 1 && is_open(&users[0])) {
        return Ok(false);
    }
    // The import mode checks that the cache is empty and locks clients out, in one step.
    let attempt = RandomState::new().hash_one(0).to_le_bytes();
    match call(execute, &[&[b"TRANSFER", b"OPEN", &attempt, b"empty"]]) {
        Err(ClientError::Input(why)) if why == "the cache is not empty" => Ok(false),
        opened => opened.map(|_| true),
    }
}

/// The restore of all groups of a cache. The saved cache may have had any other number of shards.
pub struct CacheRestore<'a> {
    layout: &'a Layout,
    /// `None` for a shard that an earlier attempt has finished.
    groups: Vec<Option<Restore<'a>>>,
}

impl<'a> CacheRestore<'a> {
    /// Like [`Restore::begin`]. `executors` has one entry for each group of the layout.
    pub fn begin(layout: &'a Layout, executors: &[Execute<'a>], origin: &[u8]) -> Result<Option<Self>> {
        let mut groups = Vec::new();
        for execute in executors.iter().copied() {
            if layout.is_sharded() {
                await_slots(execute)?;
            }
            match Restore::begin(execute, origin)? {
                // The first shard finishes last.
                None if groups.is_empty() => return Ok(None),
                group => groups.push(group),
            }
        }
        Ok(Some(CacheRestore { layout, groups }))
    }

    /// `read` must pass the saved bytes to the sink that it is given.
    pub fn send(mut self, read: &dyn Fn(Sink) -> Result<()>) -> Result<()> {
        let mut hidden: Option<Vec<u8>> = None;
        let mut cas_counter: Option<Vec<u8>> = None;
        for_each_section(read, &mut |table, slots| {
            if let Some(Value::String(counter)) = table.get(SYSTEM, CAS_KEY).map(|entry| entry.value) {
                cas_counter = cas_counter.take().max(Some(counter.bytes().to_vec()));
            }
            if let (None, Some(Some(first))) = (&hidden, self.groups.first_mut()) {
                // The batch is still empty, and is never sent while it collects the hidden database.
                table.iter(SYSTEM).try_for_each(|entry| first.add(SYSTEM, entry))?;
                hidden = Some(first.batch.take());
            }
            for db in 0..DATABASES {
                table
                    .iter(db)
                    .filter(|entry| slots.has_key(entry.key))
                    .try_for_each(|it| self.add(db, it))?;
            }
            Ok(())
        })?;
        let mut hidden = hidden.unwrap_or_default();
        if let Some(value) = &cas_counter {
            // No shard may hand out a CAS number that an item of any saved shard has had.
            let mut last = BatchWriter::default();
            last.push(Mutation::Edit {
                db: SYSTEM,
                key: CAS_KEY,
                edit: Edit::Put { value, expires_ms: None },
            });
            hidden.extend(last.take());
        }
        self.groups.iter_mut().flatten().try_for_each(|group| group.flush(b"APPLY"))?;
        self.groups.iter_mut().rev().flatten().try_for_each(|group| group.send_batch(b"FINISH", &hidden))
    }

    fn add(&mut self, db: Db, entry: Entry) -> Result<()> {
        if db != 0 && self.layout.is_sharded() {
            return Err(failure(format!("it uses database {db}, but a sharded cache has only database 0")));
        }
        self.groups[self.layout.index_of(entry.key)].as_mut().map_or(Ok(()), |group| group.add(db, entry))
    }
}

fn await_slots(execute: Execute) -> Result<()> {
    let begun = Instant::now();
    while call(execute, &[&[b"SHARD", b"READY"]])? != [Frame::Integer(1)] {
        if begun.elapsed() > READY_TIMEOUT {
            return Err(failure(NOT_READY));
        }
        std::thread::sleep(READY_INTERVAL);
    }
    Ok(())
}

/// The restore of one group.
pub struct Restore<'a> {
    execute: Execute<'a>,
    attempt: [u8; 8],
    steps: u64,
    batch: BatchWriter,
}

impl<'a> Restore<'a> {
    /// Returns `None` if the content that `origin` identifies has been restored into this cache before.
    ///
    /// # Errors
    /// Fails if the cache is in use.
    pub fn begin(execute: Execute<'a>, origin: &[u8]) -> Result<Option<Self>> {
        let attempt = RandomState::new().hash_one(origin).to_le_bytes();
        let has_begun = call(execute, &[&[b"TRANSFER", b"BEGIN", origin, &attempt]])? != [Frame::Integer(0)];
        Ok(has_begun.then(|| Restore { execute, attempt, steps: 0, batch: BatchWriter::default() }))
    }

    /// Sends all keys, and then the hidden database, which lets clients in.
    pub fn send(mut self, table: &Table) -> Result<()> {
        for db in 0..DATABASES {
            table.iter(db).try_for_each(|entry| self.add(db, entry))?;
        }
        self.flush(b"APPLY")?;
        table.iter(SYSTEM).try_for_each(|entry| self.add(SYSTEM, entry))?;
        self.flush(b"FINISH")
    }

    fn add(&mut self, db: Db, Entry { key, value, expires_ms }: Entry) -> Result<()> {
        if let Value::String(text) = value
            && let Some(value) = text.as_slice()
        {
            return self.push(db, key, Edit::Put { value, expires_ms });
        }
        let mut outcome = Ok(());
        value.edits(&mut |edit| {
            if outcome.is_ok() {
                outcome = self.push(db, key, edit);
            }
        });
        if outcome.is_ok() && expires_ms.is_some() {
            self.push(db, key, Edit::Expire(expires_ms))
        } else {
            outcome
        }
    }

    fn push(&mut self, db: Db, key: &[u8], edit: Edit) -> Result<()> {
        self.batch.push(Mutation::Edit { db, key, edit });
        // Each batch repeats the key, so a long key must not end the batch after every edit.
        if db != SYSTEM && self.batch.len() >= BATCH_BYTES + 2 * key.len() {
            self.flush(b"APPLY")
        } else {
            Ok(())
        }
    }

    fn flush(&mut self, action: &[u8]) -> Result<()> {
        let batch = self.batch.take();
        self.send_batch(action, &batch)
    }

    fn send_batch(&mut self, action: &[u8], batch: &[u8]) -> Result<()> {
        let mut pieces = batch.chunks(PIECE_BYTES);
        let last = pieces.next_back().unwrap_or_default();
        pieces.try_for_each(|piece| self.step(b"PIECE", piece))?;
        self.step(action, last)
    }

    fn step(&mut self, action: &[u8], bytes: &[u8]) -> Result<()> {
        self.steps += 1;
        let number = self.steps.to_string();
        call(self.execute, &[&[b"TRANSFER", action, &self.attempt, number.as_bytes(), bytes]]).map(drop)
    }
}
