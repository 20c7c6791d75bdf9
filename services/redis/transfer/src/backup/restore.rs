//! Sends a table to a new cache as batches of edits, with the command `TRANSFER`.

use std::hash::{BuildHasher, RandomState};

use quorate_client::ClientError;
use quorate_resp::Frame;
use quorate_table::{BatchWriter, DATABASES, Db, Edit, Entry, Mutation, SYSTEM, Table, Value};

use super::{Execute, Result, call};
use crate::replies::text;

/// A batch is sent once it has this size. It exceeds `PIECE_BYTES` only if it contains a large element.
const BATCH_BYTES: usize = 192 << 10;
const PIECE_BYTES: usize = 256 << 10;

/// Returns true if a cache has no keys, functions, password or users. It then refuses its clients' writes, so
/// that it can be deleted without losing one.
pub fn seal_if_unused(execute: Execute) -> Result<bool> {
    let is_open =
        |user: &Frame| ["on", "nopass"].iter().all(|rule| text(user).split(' ').any(|it| it == *rule));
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
