//! The texts of scripts. They are in the hidden database, so a new leader knows them.

use quorate_table::{Edit, List, SYSTEM, Type, Value};

use crate::database::{Database, system_hash};
use crate::error::Result;
use crate::interpreter::ScriptId;

/// The key, in the hidden database, of the hash that maps each script's id to its source code.
const TEXTS: &[u8] = b"scripts";

/// The key of the list of scripts that were added only by `EVAL`, as ids, oldest first. Ordering it by use
/// would make each use a write.
const EVALUATED: &[u8] = b"evaluated";
const MAX_EVALUATED: usize = 500;

/// Texts may take a quarter of the cache's memory, or this much if that is more. They get this room even in a
/// full cache, because the script may be about to empty it.
const MIN_ROOM_BYTES: u64 = 1 << 20;

pub(super) fn get<'a>(db: &'a Database, id: &ScriptId) -> Option<&'a [u8]> {
    system_hash(&db.table, TEXTS)?.get(id)
}

fn evaluated(db: &Database) -> Option<List<'_>> {
    if let Value::List(list) = db.table.get(SYSTEM, EVALUATED)?.value { Some(list) } else { None }
}

fn drop_oldest(db: &mut Database) -> Option<()> {
    let id = evaluated(db)?.get(0)?.to_vec();
    db.write_in(SYSTEM, TEXTS, Edit::RemoveField(&id));
    db.write_in(SYSTEM, EVALUATED, Edit::RemoveElements { start: 0, count: 1 });
    Some(())
}

fn add(db: &mut Database, id: &ScriptId, text: &[u8]) -> Option<()> {
    let room = (db.conditions.memory_limit / 4).max(MIN_ROOM_BYTES).checked_sub(text.len() as u64)?;
    while db.table.get(SYSTEM, TEXTS).is_some_and(|texts| texts.value.memory() as u64 > room) {
        drop_oldest(db)?;
    }
    db.set_system_field(TEXTS, id, text);
    Some(())
}

/// Stores a script's source, if there is room, until newer scripts displace it.
pub(super) fn remember(db: &mut Database, id: &ScriptId, text: &[u8]) {
    if get(db, id).is_some() || add(db, id, text).is_none() {
        return;
    }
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
pub(super) fn keep(db: &mut Database, id: &ScriptId, text: &[u8]) -> Result {
    if get(db, id).is_none() {
        add(db, id, text).ok_or("OOM scripts may take only a quarter of this cache's memory")?;
    } else if let Some(start) = evaluated(db).and_then(|ids| ids.iter().position(|other| other == id)) {
        db.write_in(SYSTEM, EVALUATED, Edit::RemoveElements { start, count: 1 });
    }
    Ok(())
}

pub(super) fn clear(db: &mut Database) {
    db.write_in(SYSTEM, TEXTS, Edit::Delete);
    db.write_in(SYSTEM, EVALUATED, Edit::Delete);
}
