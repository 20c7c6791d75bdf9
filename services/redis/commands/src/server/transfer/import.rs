//! The import mode, in which an operator replays the data and the commands of another server.
//!
//! Only the source may expire a key, since a command that prolongs it may still be on its way. So nothing
//! expires or is evicted, and other clients get `LOADING`. The mode and the number of the last step are in
//! the hidden database: each step is committed before its answer, and may be repeated.

use alloc::format;
use alloc::vec::Vec;

use quorate_resp::{Reply, parse_integer, split_request};
use quorate_table::{DATABASES, Edit, SYSTEM};

use super::{
    ATTEMPT, MALFORMED, PIECES, STEP, check_not_restoring, check_operator, store_piece, system_list,
};
use crate::args::{integer, is};
use crate::command::Args;
use crate::database::{IMPORT, IS_OPEN};
use crate::engine::Engine;
use crate::error::{Error, OUT_OF_MEMORY, Result, SYNTAX};
use crate::registry::resolve;
use crate::session::Client;
use crate::settings::Durability;
use crate::users::DEFAULT_USER;

const EPOCH: &[u8] = b"epoch";

pub(super) fn open(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    check_operator(client).and(check_not_restoring(&engine.db)).and(engine.db.spend(usize::MAX))?;
    if engine.db.import_field(ATTEMPT) != args[2] {
        match args[3] {
            b"new" if engine.users.contains(DEFAULT_USER) => return Err("ERR the cache is in use".into()),
            b"empty" if engine.key_count() > 0 || engine.has_libraries() => {
                return Err("ERR the cache is not empty".into());
            }
            b"new" | b"empty" | b"any" => (0..DATABASES).for_each(|number| engine.db.flush(number)),
            _ => return Err(SYNTAX),
        }
        engine.db.invalidate_all();
        // Remove the existing libraries, whose function names could collide with imported ones.
        engine.flush_libraries();
        engine.db.write_in(SYSTEM, PIECES, Edit::Delete);
        for (name, value) in [(EPOCH, &engine.epoch.to_le_bytes()[..]), (STEP, b"0"), (IS_OPEN, b"1")] {
            engine.db.set_system_field(IMPORT, name, value);
        }
    }
    engine.db.set_system_field(IMPORT, ATTEMPT, args[2]);
    engine.read_settings();
    reply.ok();
    Ok(())
}

pub(super) fn step(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    check_operator(client).and(engine.db.spend(usize::MAX))?;
    let db = &mut engine.db;
    if engine.settings.durability == Durability::None && db.import_field(EPOCH) != engine.epoch.to_le_bytes()
    {
        return Err("ERR the cache has lost its keys in a failover, since its durability is none".into());
    }
    let done = parse_integer(db.import_field(STEP)).filter(|_| db.import_field(ATTEMPT) == args[2]);
    let has_room = db.table.memory() as u64 / 2 <= db.conditions.memory_limit;
    let savepoint = db.savepoint();
    db.set_system_field(IMPORT, STEP, args[3]);
    let outcome = match done.and_then(|done| parse_integer(args[3])?.checked_sub(done)) {
        Some(0) => Ok(()),
        Some(1) if db.is_importing && !is(args[1], "hold") => run(engine, client, args[4]),
        Some(1) if db.is_importing => has_room.then(|| store_piece(db, args[4])).ok_or(OUT_OF_MEMORY),
        _ => Err("ERR another import into this cache has begun".into()),
    };
    if outcome.is_err() {
        engine.db.roll_back(savepoint);
    } else if is(args[1], "close") {
        engine.db.set_system_field(IMPORT, IS_OPEN, b"0");
    }
    engine.read_system();
    outcome.map(|()| reply.ok())
}

/// Answers the quiet period after which the follower must end, or 0.
pub(super) fn following(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    check_operator(client)?;
    reply.integer(engine.switch.follow(args[2], engine.db.conditions.monotonic_ms).unwrap_or(0));
    Ok(())
}

/// Answers the source that is followed, which is empty if there is none, or `OK` if no import is open.
pub(super) fn switch(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    check_operator(client)?;
    if engine.db.is_importing {
        let now_ms = engine.db.conditions.monotonic_ms;
        reply.bulk(engine.switch.request(args[2], integer(args[3])?, now_ms).unwrap_or_default());
    } else {
        // The end of the import may not be committed yet.
        engine.sharding.awaits_commit = true;
        reply.ok();
    }
    Ok(())
}

/// Executes a batch. The error of a request is preceded by `REFUSED` and its offset in the batch.
fn run(engine: &mut Engine, client: &mut Client, last_piece: &[u8]) -> Result {
    let batch = [&system_list(&engine.db, PIECES)[..], &[last_piece]].concat().concat();
    engine.db.write_in(SYSTEM, PIECES, Edit::Delete);
    let mut rest = &batch[..];
    let mut args = Vec::new();
    while !rest.is_empty() {
        let offset = batch.len() - rest.len();
        rest = split_request(rest, &mut args)
            .filter(|_| !is(args[0], "transfer") && !is(args[0], "shard"))
            .ok_or(MALFORMED)?;
        let mut reply = Reply::with_limit(false, engine.db.reply_limit());
        let command = resolve(&args);
        if let Ok(command) = &command {
            engine.check_nested_slots(client, command, &args)?;
        }
        match command.and_then(|command| engine.invoke(client, command, &args, &mut reply)) {
            Err(Error::Reply(why) | Error::Limit(why)) => {
                Err(Error::joined(&[format!("REFUSED {offset} ").as_bytes(), &why]))
            }
            outcome => outcome.and_then(|()| engine.make_room()),
        }?;
    }
    Ok(())
}
