//! Executes each return once, however often and however late it is repeated.
//!
//! Each return has a number in a *chain*, and is sent only after the one before it has ended. So a return
//! whose number is not above the highest that any shard has executed is a repetition. A shard keeps that
//! high-water mark for each chain, and passes its marks on with slots that migrate.
//!
//! A mark is never removed, since nothing proves that no repetition is under way. A process begins only a few
//! chains.

use alloc::vec::Vec;

use quorate_resp::{Reply, parse_integer};
use quorate_table::{BatchWriter, Edit, Mutation, SYSTEM};

use super::check_operator;
use crate::args::{database, integer32};
use crate::command::Args;
use crate::database::{Database, system_hash};
use crate::engine::{Engine, await_commit};
use crate::error::{Result, SYNTAX};
use crate::registry::resolve;
use crate::session::Client;

/// A hash in the hidden database, from the id of each chain to its mark in decimal.
pub const KEY: &[u8] = b"returns";

fn is_above_mark(db: &Database, chain: &[u8], number: &[u8]) -> bool {
    let mark = system_hash(&db.table, KEY).and_then(|hash| hash.get(chain));
    parse_integer(number) > mark.and_then(parse_integer)
}

/// `TRANSFER RETURN chain number db command key elements`
pub(super) fn execute(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    check_operator(client)?;
    let [_, _, chain, number, db, request @ ..] = args else { return Err(SYNTAX) };
    let [b"LPUSH" | b"RPUSH" | b"SADD" | b"ZADD", ..] = request else { return Err(SYNTAX) };
    parse_integer(number).ok_or(SYNTAX)?;
    let command = resolve(request)?;
    if !is_above_mark(&engine.db, chain, number) {
        await_commit(&mut engine.db);
        reply.integer(0);
        return Ok(());
    }
    let selected = core::mem::replace(&mut client.profile.db, database(integer32(db)?)?);
    let outcome = engine.invoke(client, command, request, reply);
    client.profile.db = selected;
    outcome?;
    engine.db.set_system_field(KEY, chain, number);
    Ok(())
}

/// Returns all marks as a batch. It is empty below level 8, where nothing is returned.
pub fn export(db: &Database) -> Vec<u8> {
    let mut batch = BatchWriter::default();
    for (field, value) in system_hash(&db.table, KEY).into_iter().flat_map(|hash| hash.iter()) {
        batch.push(Mutation::Edit { db: SYSTEM, key: KEY, edit: Edit::SetField { field, value } });
    }
    batch.take()
}

/// Takes over another shard's mark, if that is higher.
pub fn import(db: &mut Database, chain: &[u8], mark: &[u8]) {
    if is_above_mark(db, chain, mark) {
        db.set_system_field(KEY, chain, mark);
    }
}
