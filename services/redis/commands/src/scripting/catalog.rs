//! The libraries and their functions in the hidden database. Nothing has to be compiled to find or list them.

use alloc::vec::Vec;

use quorate_resp::{encode_request, split_request};
use quorate_table::{Edit, SYSTEM};

use crate::database::{Database, system_hash};
use crate::error::{Error, Result};
use crate::interpreter::{Function, ScriptId};

/// The key, in the hidden database, of the hash that maps each library's name to its source code.
pub(crate) const TEXTS: &[u8] = b"functions";

/// The key, in the hidden database, of the hash that maps each function's lower-case name to its [`Record`],
/// encoded as a RESP array.
pub(crate) const RECORDS: &[u8] = b"registered";

pub(super) struct Record<'a> {
    pub library: &'a [u8],
    /// The id of the library's text.
    pub id: ScriptId,
    pub name: &'a [u8],
    pub flags: u8,
    pub description: Option<&'a [u8]>,
}

fn decode(bytes: &[u8]) -> Option<Record<'_>> {
    let mut words = Vec::new();
    split_request(bytes, &mut words)?;
    let [library, id, name, &[flags], ..] = words[..] else { return None };
    Some(Record { library, id: id.try_into().ok()?, name, flags, description: words.get(4).copied() })
}

pub(super) fn find<'a>(db: &'a Database, name: &[u8]) -> Option<Record<'a>> {
    decode(system_hash(&db.table, RECORDS)?.get(&name.to_ascii_lowercase())?)
}

pub(super) fn text<'a>(db: &'a Database, library: &[u8]) -> Option<&'a [u8]> {
    system_hash(&db.table, TEXTS)?.get(library)
}

pub(super) fn is_empty(db: &Database) -> bool {
    system_hash(&db.table, TEXTS).is_none()
}

fn memory(db: &Database, key: &[u8]) -> usize {
    db.table.get(SYSTEM, key).map_or(0, |entry| entry.value.memory())
}

/// Returns the names and texts of all libraries.
pub(super) fn libraries(db: &Database) -> Result<Vec<(&[u8], &[u8])>> {
    fields(db, TEXTS)
}

pub(super) fn records(db: &Database) -> Result<Vec<Record<'_>>> {
    Ok(fields(db, RECORDS)?.into_iter().filter_map(|(_, bytes)| decode(bytes)).collect())
}

fn fields<'a>(db: &'a Database, key: &[u8]) -> Result<Vec<(&'a [u8], &'a [u8])>> {
    let Some(hash) = system_hash(&db.table, key) else { return Ok(Vec::new()) };
    db.spend(hash.len())?;
    db.spend_bytes(memory(db, key))?;
    Ok(hash.iter().collect())
}

/// Stores a library's source and a record for each of its functions. On failure, the caller must roll back.
pub(super) fn add(db: &mut Database, library: &[u8], id: &ScriptId, text: &[u8], all: &[Function]) -> Result {
    db.set_system_field(TEXTS, library, text);
    for Function { name, flags, description } in all {
        if find(db, name).is_some() {
            return Err(Error::quoting("ERR Function ", name, " already exists"));
        }
        let mut words = Vec::from([library, id, name, core::slice::from_ref(flags)]);
        words.extend(description.as_deref());
        let mut record = Vec::new();
        encode_request(&words, &mut record);
        db.set_system_field(RECORDS, &name.to_ascii_lowercase(), &record);
        if (memory(db, TEXTS) + memory(db, RECORDS)) as u64 > db.conditions.memory_limit / 4 {
            return Err(Error::limit("OOM libraries may take only a quarter of this cache's --memory"));
        }
    }
    Ok(())
}

/// Removes a library, and returns its id if it has existed.
pub(super) fn remove(db: &mut Database, library: &[u8]) -> Result<Option<ScriptId>> {
    if text(db, library).is_none() {
        return Ok(None);
    }
    let own = records(db)?.into_iter().filter(|record| record.library == library);
    let own = Vec::from_iter(own.map(|record| (record.name.to_ascii_lowercase(), record.id)));
    own.iter().for_each(|(name, _)| db.write_in(SYSTEM, RECORDS, Edit::RemoveField(name)));
    db.write_in(SYSTEM, TEXTS, Edit::RemoveField(library));
    if system_hash(&db.table, TEXTS).is_some_and(|texts| texts.is_empty()) {
        clear(db);
    }
    Ok(own.first().map(|(_, id)| *id))
}

pub(super) fn clear(db: &mut Database) {
    db.write_in(SYSTEM, TEXTS, Edit::Delete);
    db.write_in(SYSTEM, RECORDS, Edit::Delete);
}
