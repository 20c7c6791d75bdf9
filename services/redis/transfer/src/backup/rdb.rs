//! Writes a cache as an RDB file.

use quorate_client::ClientError;
use quorate_rdb::{Dialect, Error as RdbError, Writer};
use quorate_resp::Frame;
use quorate_table::{DATABASES, Db, SYSTEM, SlotSet, Table, Value};

use super::{Execute, Result, Sink, call, unexpected};
use crate::replies::{failure, text};

const BUFFER_BYTES: usize = 256 << 10;

const FIRST_EXPIRING_FIELD: &str = "the cache got its first expiring field while it was saved: try again";

pub struct RdbFile<'a> {
    writer: Writer,
    buffer: Vec<u8>,
    sink: Sink<'a>,
    keys: u64,
    takes_expiring_fields: bool,
}

/// Writes the functions and keys of a table, and returns the number of keys. The journal of a `volatile`
/// cache has no keys, so these are read from the cache itself.
pub fn write_rdb(table: &Table, volatile: Option<Execute>, sink: Sink) -> Result<u64> {
    write_rdb_in(Dialect::Valkey, table, volatile, sink)
}

/// Like [`write_rdb`]. The dialect matters only if there are expiring fields.
pub fn write_rdb_in(dialect: Dialect, table: &Table, volatile: Option<Execute>, sink: Sink) -> Result<u64> {
    let is_expiring = volatile.map_or_else(|| Ok(has_expiring_hashes(table)), has_expiring_fields)?;
    let mut file = RdbFile::begin(is_expiring.then_some(dialect), sink);
    file.add_functions(table);
    match volatile {
        Some(execute) => file.add_scanned(execute, false)?,
        None => file.add_keys(table, &SlotSet::all())?,
    }
    file.finish()
}

fn has_expiring_hashes(table: &Table) -> bool {
    (0..DATABASES).any(|db| table.expiring_hashes(db) > 0)
}

/// Asks a running cache whether any field of a hash has a time of expiry.
pub fn has_expiring_fields(execute: Execute) -> Result<bool> {
    let info: String = call(execute, &[&[b"INFO", b"keyspace"]])?.iter().map(text).collect();
    Ok(info.split("keys_with_volatile_items=").skip(1).any(|count| !count.starts_with('0')))
}

impl<'a> RdbFile<'a> {
    /// The file can have expiring fields only if it has a dialect.
    pub fn begin(dialect: Option<Dialect>, sink: Sink<'a>) -> Self {
        let mut buffer = Vec::new();
        let writer = match dialect {
            Some(dialect) => Writer::with_expiring_fields(dialect, &mut buffer),
            None => Writer::new(&mut buffer),
        };
        RdbFile { writer, buffer, sink, keys: 0, takes_expiring_fields: dialect.is_some() }
    }

    pub fn add_functions(&mut self, table: &Table) {
        if let Some(Value::Hash(libraries)) = table.get(SYSTEM, b"functions").map(|entry| entry.value) {
            libraries.iter().for_each(|(_, source)| self.writer.function(source, &mut self.buffer));
        }
    }

    pub fn add_keys(&mut self, table: &Table, slots: &SlotSet) -> Result<()> {
        if !self.takes_expiring_fields && has_expiring_hashes(table) {
            return Err(failure(FIRST_EXPIRING_FIELD));
        }
        for db in 0..DATABASES {
            for entry in table.iter(db).filter(|entry| slots.has_key(entry.key)) {
                self.writer.entry(db, entry, &mut self.buffer);
                self.end_key()?;
            }
        }
        Ok(())
    }

    /// Adds the keys of a running cache, or of one shard.
    pub fn add_scanned(&mut self, execute: Execute, is_shard: bool) -> Result<()> {
        let databases = if is_shard { 1 } else { DATABASES };
        (0..databases).try_for_each(|db| self.scan(execute, db))
    }

    /// Returns the number of keys.
    pub fn finish(mut self) -> Result<u64> {
        self.writer.finish(&mut self.buffer);
        (self.sink)(&self.buffer)?;
        Ok(self.keys)
    }

    fn end_key(&mut self) -> Result<()> {
        self.keys += 1;
        if self.buffer.len() >= BUFFER_BYTES {
            (self.sink)(&self.buffer)?;
            self.buffer.clear();
        }
        Ok(())
    }

    /// Dumps all keys of `db`, using `SCAN`. Redis refuses a file with a duplicate key, but a cache's `SCAN`,
    /// unlike Redis's, never repeats one.
    fn scan(&mut self, execute: Execute, db: Db) -> Result<()> {
        let mut cursor = b"0".to_vec();
        loop {
            let replies = call(
                execute,
                &[&[b"SELECT", db.to_string().as_bytes()], &[b"SCAN", &cursor, b"COUNT", b"128"]],
            )?;
            let [_, Frame::Array(page)] = &replies[..] else { return Err(unexpected()) };
            let [Frame::Bulk(next), Frame::Array(keys)] = &page[..] else { return Err(unexpected()) };
            let keys = keys
                .iter()
                .map(|key| if let Frame::Bulk(key) = key { Ok(&key[..]) } else { Err(unexpected()) });
            self.dump(execute, db, &keys.collect::<Result<Vec<_>>>()?)?;
            if next == b"0" {
                return Ok(());
            }
            cursor.clone_from(next);
        }
    }

    fn dump(&mut self, execute: Execute, db: Db, keys: &[&[u8]]) -> Result<()> {
        let values = match (read_keys(execute, db, keys), keys) {
            (Ok(values), _) => values,
            (Err(error), []) => return Err(error),
            (Err(error), [key]) => {
                return Err(ClientError::Explained(
                    Box::new(error),
                    format!("the key is \"{}\"", key.escape_ascii()),
                ));
            }
            // Retry key by key, since the values together may be too large for one call.
            (Err(_), _) => return keys.chunks(1).try_for_each(|key| self.dump(execute, db, key)),
        };
        for (key, value) in keys.iter().zip(values.chunks(2)) {
            match value {
                [Frame::Null, _] => {}
                [Frame::Bulk(payload), Frame::Integer(expires_ms)] => {
                    let expires_ms = u64::try_from(*expires_ms).ok();
                    self.writer
                        .payload(db, key, expires_ms, payload, &mut self.buffer)
                        .map_err(unwritable)?;
                    self.end_key()?;
                }
                _ => return Err(unexpected()),
            }
        }
        Ok(())
    }
}

fn unwritable(error: RdbError) -> ClientError {
    match error {
        RdbError::Version(_) => failure(FIRST_EXPIRING_FIELD),
        _ => unexpected(),
    }
}

/// Returns the payload and the time of expiry of each key, in turn.
fn read_keys(execute: Execute, db: Db, keys: &[&[u8]]) -> Result<Vec<Frame>> {
    let db = db.to_string();
    let select = [b"SELECT", db.as_bytes()];
    let reads = Vec::from_iter(keys.iter().flat_map(|key| [[b"DUMP", *key], [b"PEXPIRETIME", *key]]));
    let mut requests: Vec<&[&[u8]]> = vec![&select, &[b"CLIENT", b"NO-TOUCH", b"ON"], &[b"MULTI"]];
    requests.extend(reads.iter().map(|words| &words[..]));
    requests.push(&[b"EXEC"]);
    match call(execute, &requests)?.pop() {
        Some(Frame::Array(values)) if values.len() == reads.len() => Ok(values),
        _ => Err(unexpected()),
    }
}
