//! The commands with which one client asks for more durable writes, or for less current reads.

use alloc::boxed::Box;

use quorate_resp::Reply;
use quorate_table::Type;

use crate::args::{at_least, integer, integer_in, timeout_millis};
use crate::command::flags::*;
use crate::command::{Args, Command, server};
use crate::engine::{Engine, Fate};
use crate::error::{Block, Error, Result};
use crate::session::Client;
use crate::settings::Durability;

pub(super) static COMMANDS: &[Command] = &[
    server("wait", 3, BLOCKING | REPEATABLE, wait),
    server("waitaof", 4, BLOCKING | NO_SCRIPT | REPEATABLE, wait_for_disks),
    server("readonly", 1, FAST | REPEATABLE, |_, client, _, reply| choose(client, true, reply)),
    server("readwrite", 1, FAST | REPEATABLE, |_, client, _, reply| choose(client, false, reply)),
];

fn choose(client: &mut Client, is_read_only: bool, reply: &mut Reply) -> Result {
    client.profile.is_read_only = is_read_only;
    reply.ok();
    Ok(())
}

/// Returns the number of replicas that certainly have the client's writes on disk: a majority, or 0. The
/// engine never learns of more, so the wait ends with the commit, however many replicas the client asks for.
fn await_copies(engine: &mut Engine, client: &mut Client, wants_any: bool, timeout: &[u8]) -> Result<usize> {
    let timeout_ms = timeout_millis(timeout, engine.db.now_ms())?;
    match engine.report_fate(client) {
        _ if engine.settings.durability == Durability::None => Ok(0),
        Fate::Committed => Ok(engine.environment.replica_count() / 2 + 1),
        Fate::Open if wants_any && engine.db.can_block => {
            engine.commit_waits.insert((client.written_at, client.id));
            let block =
                Block { kind: Type::List, timeout_ms, keys: 0..0, rewritten: None, wakes_on_delete: false };
            Err(Error::Block(Box::new(block)))
        }
        Fate::Open | Fate::Unknown => Ok(0),
    }
}

fn wait(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    reply.count(await_copies(engine, client, integer(args[1])? > 0, args[2])?.saturating_sub(1));
    Ok(())
}

fn wait_for_disks(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let wants_local = integer_in(args[1], 0..=1)? == 1;
    let replicas = at_least(args[2], 0, "ERR value is out of range, must be positive")?;
    let copies = await_copies(engine, client, wants_local || replicas > 0, args[3])?;
    if wants_local && engine.settings.durability == Durability::None {
        return Err("ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.".into());
    }
    reply.array(2);
    reply.count(copies.min(1));
    reply.count(copies.saturating_sub(1));
    Ok(())
}
