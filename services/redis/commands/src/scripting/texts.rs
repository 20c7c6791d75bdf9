//! The texts of scripts. They are in the hidden database, so a new leader knows them.

use alloc::vec::Vec;

use quorate_table::{Edit, List, SYSTEM, Type, Value};

use crate::database::{Database, system_hash};
use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::interpreter::ScriptId;

/// The key, in the hidden database, of the hash that maps each script's id to its source code.
pub(crate) const TEXTS: &[u8] = b"scripts";

/// The key of the list of scripts that were added only by `EVAL`, as ids, the least recently used first.
/// A use is not a write: the leader notes uses in memory, and reorders the list when it adds a script.
const EVALUATED: &[u8] = b"evaluated";
const MAX_EVALUATED: usize = 500;

/// The key of a string that each `SCRIPT FLUSH` of a shard changes, so that the other shards follow.
pub(crate) const FLUSHED: &[u8] = b"scripts-flushed";

/// Texts may take a quarter of the cache's memory, or this much if that is more. They get this room even in a
/// full cache, because the script may be about to empty it.
const MIN_ROOM_BYTES: u64 = 1 << 20;

/// The scripts of `EVAL` may keep this much even if loaded scripts fill all the room.
const RESERVED_BYTES: usize = 1 << 20;

const NO_ROOM: Error = Error::limit(
    "OOM scripts may take only a quarter of this cache's memory; use SCRIPT FLUSH, or raise its --memory",
);

pub(super) fn get<'a>(db: &'a Database, id: &ScriptId) -> Option<&'a [u8]> {
    system_hash(&db.table, TEXTS)?.get(id)
}

fn evaluated(db: &Database) -> Option<List<'_>> {
    if let Value::List(list) = db.table.get(SYSTEM, EVALUATED)?.value { Some(list) } else { None }
}

pub(crate) fn drop_oldest(db: &mut Database) -> Option<()> {
    let id = evaluated(db)?.get(0)?.to_vec();
    db.write_in(SYSTEM, TEXTS, Edit::RemoveField(&id));
    db.write_in(SYSTEM, EVALUATED, Edit::RemoveElements { start: 0, count: 1 });
    Some(())
}

pub(super) fn note_use(engine: &mut Engine, id: ScriptId) {
    let used = &mut engine.scripting.used;
    if used.insert(id) && used.len() > 2 * MAX_EVALUATED {
        let noted = core::mem::take(used);
        used.extend(evaluated_ids(&engine.db).filter(|id| noted.contains(id)));
    }
}

pub(crate) fn evaluated_ids(db: &Database) -> impl Iterator<Item = ScriptId> {
    evaluated(db).into_iter().flat_map(List::iter).filter_map(|id| id.try_into().ok())
}

/// Moves the scripts that were used to the end of the list.
fn record_uses(engine: &mut Engine) {
    let used = core::mem::take(&mut engine.scripting.used);
    let ids = Vec::from_iter(evaluated_ids(&engine.db));
    for (start, id) in ids.iter().enumerate().rev().filter(|(_, id)| used.contains(*id)) {
        if engine.db.allowance.is_some() {
            engine.scripting.recorded.insert(*id);
        }
        engine.db.write_in(SYSTEM, EVALUATED, Edit::InsertElement { index: ids.len(), element: id });
        engine.db.write_in(SYSTEM, EVALUATED, Edit::RemoveElements { start, count: 1 });
    }
}

/// Stores a text, for which it may drop scripts of `EVAL`. If there is no room, it drops none.
fn add(engine: &mut Engine, id: &ScriptId, text: &[u8], is_loaded: bool) -> Option<()> {
    record_uses(engine);
    let db = &mut engine.db;
    let room = (db.conditions.memory_limit / 4).max(MIN_ROOM_BYTES) as usize;
    let needed = |db: &Database| text.len() + db.table.get(SYSTEM, TEXTS).map_or(0, |it| it.value.memory());
    if needed(db) > room {
        let droppable: usize = evaluated_ids(db).filter_map(|id| get(db, &id)).map(<[u8]>::len).sum();
        if needed(db).saturating_sub(droppable) > room + if is_loaded { 0 } else { RESERVED_BYTES } {
            return None;
        }
        while needed(db) > room + RESERVED_BYTES && drop_oldest(db).is_some() {}
    }
    db.set_system_field(TEXTS, id, text);
    Some(())
}

/// Stores a script's source, if there is room, until scripts that were used later displace it.
pub(super) fn remember(engine: &mut Engine, id: &ScriptId, text: &[u8]) {
    if get(&engine.db, id).is_some() || add(engine, id, text, false).is_none() {
        return;
    }
    let db = &mut engine.db;
    let index = evaluated(db).map_or(0, List::len);
    if index == 0 {
        db.write_in(SYSTEM, EVALUATED, Edit::Create(Type::List));
    }
    db.write_in(SYSTEM, EVALUATED, Edit::InsertElement { index, element: id });
    if index >= MAX_EVALUATED {
        drop_oldest(db);
    }
}

/// Stores a script's source until `SCRIPT FLUSH`.
pub(super) fn keep(engine: &mut Engine, id: &ScriptId, text: &[u8]) -> Result {
    let db = &mut engine.db;
    if get(db, id).is_none() {
        add(engine, id, text, true).ok_or(NO_ROOM)?;
    } else {
        unlist(db, id);
    }
    Ok(())
}

/// Removes a script from the list of those that were added only by `EVAL`.
pub(crate) fn unlist(db: &mut Database, id: &[u8]) {
    if let Some(start) = evaluated(db).and_then(|ids| ids.iter().position(|other| other == id)) {
        db.write_in(SYSTEM, EVALUATED, Edit::RemoveElements { start, count: 1 });
    }
}

pub(super) fn clear(db: &mut Database) {
    db.write_in(SYSTEM, TEXTS, Edit::Delete);
    db.write_in(SYSTEM, EVALUATED, Edit::Delete);
    if db.shard.is_some() {
        let value = db.random().to_le_bytes();
        db.write_in(SYSTEM, FLUSHED, Edit::Put { value: &value, expires_ms: None });
    }
}
