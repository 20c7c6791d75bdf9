//! `SHARD`, by which the cluster manages the shards of a cache, and the commands that list a slot's keys.
//!
//! | subcommand | effect |
//! |---|---|
//! | `STEP bytes` | takes a [`ShardStep`] |
//! | `ENABLE` | makes an unsharded cache the owner of all slots, if it uses only database 0 |
//! | `READY` | answers 1 once the shard has been assigned its slots |
//! | `PROGRESS` | at the first shard, says why resharding is stalled |
//! | `SERVES count [first last]…` | is declined unless it has so many slots, and these. Needs no right |
//! | `CHECK`, `MSET` | check and execute a part of a [split] write, with that write's rights. Since level 8 |

mod migration;
mod shared;
mod split;

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::codec::{Reader, Writer};
use quorate_resp::Reply;
use quorate_table::{Ownership, SLOT_COUNT, SlotSet};

use super::transfer::check_operator;
use crate::args::integer;
use crate::command::flags::{ADMIN, MAY_WRITE, NO_AUTH, NO_SCRIPT, NO_TOUCH, REPEATABLE, WRITE};
use crate::command::{Args, Command, Keys, container, server};
use crate::engine::Engine;
use crate::error::Result;
use crate::registry::help;
use crate::session::Client;
use crate::shard_steps::{ShardReply, ShardStep};

pub(super) static COMMANDS: &[Command] = &[container("shard", SUBCOMMANDS)];

const PART: u32 = ADMIN | NO_AUTH | NO_SCRIPT | NO_TOUCH;

static SUBCOMMANDS: &[Command] = &[
    server("shard|step", 3, ADMIN | NO_SCRIPT | MAY_WRITE, step),
    server("shard|enable", 2, ADMIN | NO_SCRIPT | MAY_WRITE | REPEATABLE, enable),
    server("shard|ready", 2, ADMIN | NO_SCRIPT | REPEATABLE, ready),
    server("shard|progress", 2, ADMIN | NO_SCRIPT | REPEATABLE, progress),
    server("shard|serves", -3, NO_AUTH | NO_SCRIPT | REPEATABLE, serves),
    Command {
        keys: Keys::Range(4, -1, 1),
        ..server("shard|check", -5, PART | MAY_WRITE | REPEATABLE, split::check)
    },
    Command { keys: Keys::Range(2, -1, 2), ..server("shard|mset", -4, PART | WRITE, split::mset) },
    help("shard|help"),
];

/// A step changes more than the table, so nothing may roll it back.
fn admit(engine: &mut Engine, client: &Client) -> Result {
    check_operator(client)?;
    if client.profile.is_in_transaction {
        return Err("ERR SHARD inside MULTI is not allowed".into());
    }
    engine.sharding.awaits_commit = true;
    Ok(())
}

fn step(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    admit(engine, client)?;
    let step = Reader::whole(Bytes::copy_from_slice(args[2])).map_err(|_| "ERR the step is malformed")?;
    engine.check_migration();
    let outcome = match step {
        ShardStep::Survey(slots) => engine.survey(&slots),
        ShardStep::Assign { version, slots } => engine.assign(client, version, slots),
        ShardStep::BeginImport { version, slots } => engine.begin_import(version, slots),
        ShardStep::BeginExport { version, slots, piece_bytes } => {
            engine.begin_export(version, slots, piece_bytes as usize)
        }
        ShardStep::Pull { version } => engine.pull(client, version),
        ShardStep::Push { version, piece } => engine.take_piece(version, &piece),
        ShardStep::Fence { version } => engine.fence(version),
        ShardStep::NoteStall(text) => {
            engine.sharding.stall = text;
            Ok(ShardReply::Done)
        }
        ShardStep::Revision => Ok(ShardReply::Revision(engine.shared_revision())),
        ShardStep::Inventory => engine.inventory().map(ShardReply::Inventory),
        ShardStep::Compare(inventory) => engine.compare(inventory).map(ShardReply::Update),
        ShardStep::Adopt(update) => engine.adopt(client, &update),
    };
    reply.bulk(&Writer::whole(&outcome?));
    Ok(())
}

fn enable(engine: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    admit(engine, client)?;
    if !engine.is_shard() {
        if engine.environment.facts().has_old_members {
            return Err("ERR shards need level 7; finish the upgrade of the cluster first".into());
        }
        engine.check_databases()?;
        engine.store_ownership(&Ownership { served: SlotSet::all(), ..Ownership::default() });
        engine.release_clients(client);
    }
    reply.ok();
    Ok(())
}

fn ready(engine: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    admit(engine, client)?;
    reply.integer(engine.db.table.ownership().is_some().into());
    Ok(())
}

fn progress(engine: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    check_operator(client)?;
    reply.bulk(engine.sharding.stall.as_bytes());
    Ok(())
}

/// The count is compared where requests are declined.
fn serves(engine: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    if !engine.users.is_logged_in(client) {
        return Err("NOAUTH Authentication required.".into());
    }
    reply.ok();
    Ok(())
}

/// Returns the slot that `word` names, and the number of keys that the shard serves in it.
fn open_slot(engine: &mut Engine, word: &[u8], subject: &str) -> Result<(SlotSet, usize)> {
    let shard = engine.db.shard.as_ref().ok_or("ERR This instance has cluster support disabled")?;
    let slot = u16::try_from(integer(word)?).ok().filter(|slot| *slot < SLOT_COUNT);
    let slot = slot.ok_or_else(|| format!("ERR Invalid {subject}"))?;
    let slots = SlotSet::of(slot..=slot).intersection(&shard.served);
    engine.complete_census()?;
    engine.db.needs = engine.db.table.position();
    let count = engine.db.table.usage(&slots).keys;
    Ok((slots, count))
}

pub(crate) fn count_keys_in_slot(
    engine: &mut Engine,
    _: &mut Client,
    args: Args,
    reply: &mut Reply,
) -> Result {
    reply.count(open_slot(engine, args[2], "slot")?.1);
    Ok(())
}

/// Keys have no index by slot, so this searches the shard until it has found enough.
pub(crate) fn keys_in_slot(engine: &mut Engine, _: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let (slots, count) = open_slot(engine, args[2], "slot or number of keys")?;
    let wanted = usize::try_from(integer(args[3])?).map_err(|_| "ERR Invalid slot or number of keys")?;
    let mut keys = Vec::new();
    for entry in engine.db.table.iter(0) {
        if keys.len() == wanted.min(count) {
            break;
        }
        engine.db.spend(1).and(engine.db.spend_bytes(entry.key.len()))?;
        keys.extend(slots.has_key(entry.key).then_some(entry.key));
    }
    reply.array(keys.len());
    keys.into_iter().for_each(|key| reply.bulk(key));
    Ok(())
}
