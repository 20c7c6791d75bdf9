//! Executes each return once, however often it is repeated.
//!
//! A shard remembers the ids of its returns, each with the slot of its key. They migrate with that slot.

use alloc::vec::Vec;

use quorate_resp::Reply;
use quorate_table::{BatchWriter, Edit, Mutation, SYSTEM, SlotSet, key_slot};

use super::check_operator;
use crate::args::{database, integer32};
use crate::command::Args;
use crate::database::{Database, system_hash};
use crate::engine::{Engine, await_commit};
use crate::error::{Result, SYNTAX};
use crate::registry::resolve;
use crate::session::Client;

/// A hash in the hidden database, from each id to its [`Record`].
pub const KEY: &[u8] = b"returns";

/// A shard forgets an id once it has executed so many further returns.
const MAX_AGE: u64 = 4096;

#[derive(Clone, Copy)]
pub struct Record {
    slot: u16,
    /// How many returns the shard had executed when it got this id.
    count: u64,
}

impl Record {
    pub fn decode(value: &[u8]) -> Option<Record> {
        let (slot, count) = value.split_first_chunk()?;
        Some(Record { slot: u16::from_le_bytes(*slot), count: u64::from_le_bytes(count.try_into().ok()?) })
    }

    fn encode(self) -> Vec<u8> {
        [&self.slot.to_le_bytes()[..], &self.count.to_le_bytes()[..]].concat()
    }
}

fn records(db: &Database) -> impl Iterator<Item = (&[u8], Record)> {
    let fields = system_hash(&db.table, KEY).into_iter().flat_map(|hash| hash.iter());
    fields.filter_map(|(id, value)| Some((id, Record::decode(value)?)))
}

fn executed(db: &Database) -> u64 {
    records(db).map(|(_, record)| record.count).max().unwrap_or(0)
}

fn forget(db: &mut Database, is_obsolete: impl Fn(Record) -> bool) {
    let ids =
        Vec::from_iter(records(db).filter(|(_, record)| is_obsolete(*record)).map(|(id, _)| id.to_vec()));
    ids.iter().for_each(|id| db.write_in(SYSTEM, KEY, Edit::RemoveField(id)));
}

pub(super) fn execute(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    check_operator(client)?;
    let [_, _, id, number, request @ ..] = args else { return Err(SYNTAX) };
    let &[b"LPUSH" | b"RPUSH" | b"SADD" | b"ZADD", key, ..] = request else { return Err(SYNTAX) };
    let command = resolve(request)?;
    if system_hash(&engine.db.table, KEY).is_some_and(|hash| hash.get(id).is_some()) {
        await_commit(&mut engine.db);
        reply.integer(0);
        return Ok(());
    }
    let selected = core::mem::replace(&mut client.profile.db, database(integer32(number)?)?);
    let outcome = engine.invoke(client, command, request, reply);
    client.profile.db = selected;
    outcome?;
    let db = &mut engine.db;
    let count = executed(db).saturating_add(1);
    db.set_system_field(KEY, id, &Record { slot: key_slot(key), count }.encode());
    forget(db, |record| count - record.count >= MAX_AGE);
    Ok(())
}

/// Returns the ids of these slots as a batch. It is empty below level 8, where nothing is returned.
pub fn export(db: &Database, slots: &SlotSet) -> Vec<u8> {
    let mut batch = BatchWriter::default();
    for (field, record) in records(db).filter(|(_, record)| slots.contains(record.slot)) {
        let value = record.encode();
        batch.push(Mutation::Edit { db: SYSTEM, key: KEY, edit: Edit::SetField { field, value: &value } });
    }
    batch.take()
}

/// Replaces the ids of these slots. The new ones age from now on, and displace none of another slot.
pub fn import(db: &mut Database, slots: &SlotSet, imported: &[(&[u8], Record)]) {
    let count = executed(db);
    forget(db, |record| slots.contains(record.slot));
    for &(id, record) in imported {
        db.set_system_field(KEY, id, &Record { count, ..record }.encode());
    }
}
