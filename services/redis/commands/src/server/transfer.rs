//! `TRANSFER`: what an operator needs to save and restore a cache, and to [import] data.
//!
//! | subcommand | effect |
//! |---|---|
//! | `BARRIER` | answers once all earlier writes are committed |
//! | `BEGIN origin attempt` | empties a cache that was never in use; answers 0 if it has this content already |
//! | `PIECE attempt number bytes` | stores a piece of a batch of edits |
//! | `APPLY attempt number bytes` | completes the batch, and applies it, whatever the limit of memory is |
//! | `FINISH attempt number bytes` | the same for the last batch, which is the hidden database |
//! | `OPEN attempt condition` | empties a cache that is `new`, `empty` or `any`, and begins the import mode |
//! | `HOLD`, `RUN`, `CLOSE` | like `PIECE`, `APPLY` and `FINISH`, for an import's batches of requests |
//! | `FOLLOWING source`, `SWITCH source seconds` | the two sides of a [switch](crate::switch) |
//! | `RETURN id db command key…` | undoes [pops](crate::Pops) once, even in a full cache. Since level 8 |
//!
//! Users and the policy of eviction come last, so until then nobody gets in and nothing is evicted. The
//! progress is in the hidden database: a step can be repeated at any leader, and a new attempt ends the old.

mod import;
pub(super) mod returns;

use alloc::vec::Vec;

use quorate_protocol::codec::Writer;
use quorate_resp::{Reply, parse_integer};
use quorate_table::{BatchReader, DATABASES, Edit, Mutation, OWNERSHIP_KEY, SYSTEM, Type, Value};

use crate::args::is;
use crate::command::flags::{ADMIN, MAY_WRITE, NO_SCRIPT, READ, REPEATABLE, WRITE};
use crate::command::{Args, Command, Keys, container, server};
use crate::database::{Database, system_hash};
use crate::engine::{Engine, NOT_SERVED, await_commit};
use crate::error::{Error, Result, SYNTAX};
use crate::registry::help;
use crate::session::Client;
use crate::users::DEFAULT_USER;

const FLAGS: u32 = ADMIN | NO_SCRIPT | MAY_WRITE;

pub(super) static COMMANDS: &[Command] = &[container("transfer", SUBCOMMANDS)];

static SUBCOMMANDS: &[Command] = &[
    server("transfer|barrier", 2, FLAGS, barrier),
    server("transfer|begin", 4, FLAGS, begin),
    server("transfer|piece", 5, FLAGS, step),
    server("transfer|apply", 5, FLAGS, step),
    server("transfer|finish", 5, FLAGS, step),
    server("transfer|open", 4, FLAGS, import::open),
    server("transfer|hold", 5, FLAGS, import::step),
    server("transfer|run", 5, FLAGS, import::step),
    server("transfer|close", 5, FLAGS, import::step),
    server("transfer|following", 3, ADMIN | NO_SCRIPT | REPEATABLE, import::following),
    server("transfer|switch", 4, ADMIN | NO_SCRIPT | REPEATABLE, import::switch),
    Command { keys: Keys::Range(6, 6, 1), ..server("transfer|return", -8, FLAGS, returns::execute) },
    help("transfer|help"),
];

/// Keys in the hidden database. `PROGRESS` is a hash, with the fields below, that records how far a restore
/// has got. `PIECES` is a list that collects the pieces of a batch until the last one arrives.
const PROGRESS: &[u8] = b"restore";
const PIECES: &[u8] = b"restore-pieces";

const ORIGIN: &[u8] = b"origin";
pub(super) const ATTEMPT: &[u8] = b"attempt";
const STEP: &[u8] = b"step";
/// The field that records the memory limit and the memory in use when the restore finished. Absent until
/// then.
const FINISHED: &[u8] = b"finished";

const MALFORMED: Error = Error::text("ERR the batch is malformed");

fn progress<'a>(db: &'a Database, field: &[u8]) -> Option<&'a [u8]> {
    system_hash(&db.table, PROGRESS)?.get(field)
}

pub(super) fn is_restoring(db: &Database) -> bool {
    progress(db, ORIGIN).is_some() && progress(db, FINISHED).is_none()
}

/// Keeps other commands of an operator from changing or opening a cache that is half restored.
fn check_not_restoring(db: &Database) -> Result {
    let refusal = Error::text("ERR the cache is half restored: repeat `quorate restore`, or delete it");
    if is_restoring(db) { Err(refusal) } else { Ok(()) }
}

/// Checks that no restore or import forbids a command. The `flags` of `EXEC` are those of its transaction.
pub(crate) fn check_available(db: &Database, client: &Client, command: &Command, flags: u32) -> Result {
    match client.profile.origin.is_internal() {
        true if command.has(WRITE) || command.name == "config|set" => check_not_restoring(db),
        false if db.is_importing && flags & (READ | WRITE | MAY_WRITE) != 0 => {
            Err("LOADING an import into this cache is unfinished".into())
        }
        _ => Ok(()),
    }
}

impl Engine {
    /// Returns true if the memory limit is unchanged since a restore, and the data have not grown. The same
    /// data can take more memory after a restore, which alone must not cause evictions.
    pub(crate) fn fits_as_restored(&self) -> bool {
        let Some(([limit, used], [])) = progress(&self.db, FINISHED).map(<[u8]>::as_chunks) else {
            return false;
        };
        u64::from_le_bytes(*limit) == self.memory_limit()
            && self.db.table.memory() as u64 <= u64::from_le_bytes(*used)
    }
}

pub(super) fn check_operator(client: &Client) -> Result {
    let refusal =
        Error::text("NOPERM only `quorate backup`, `quorate restore` and `quorate cache` may do this");
    client.profile.origin.is_operator.then_some(()).ok_or(refusal)
}

fn barrier(engine: &mut Engine, client: &mut Client, _: Args, reply: &mut Reply) -> Result {
    check_operator(client)?;
    await_commit(&mut engine.db);
    reply.ok();
    Ok(())
}

fn begin(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    check_operator(client)?;
    let db = &mut engine.db;
    let has_keys = (0..DATABASES).any(|number| db.table.len(number) > 0);
    if progress(db, FINISHED).is_some() && progress(db, ORIGIN) == Some(args[2]) {
        await_commit(db);
        reply.integer(0);
        return Ok(());
    }
    // A further shard may have got its users from the first one already.
    if engine.users.contains(DEFAULT_USER) && !engine.shard_role.is_further || has_keys && !is_restoring(db) {
        return Err("ERR the cache is in use, and is left as it is: delete it first, or see --as".into());
    }
    let ownership = db.table.ownership();
    (0..=SYSTEM).for_each(|number| db.flush(number));
    if let Some(ownership) = ownership {
        db.write_in(SYSTEM, OWNERSHIP_KEY, Edit::Put { value: &Writer::whole(&ownership), expires_ms: None });
    }
    for (field, value) in [(ORIGIN, args[2]), (ATTEMPT, args[3]), (STEP, b"0")] {
        db.set_system_field(PROGRESS, field, value);
    }
    engine.read_system();
    reply.integer(1);
    Ok(())
}

fn step(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    check_operator(client)?;
    let db = &mut engine.db;
    let &[_, action, attempt, number, bytes] = args else { return Err(SYNTAX) };
    let done = progress(db, STEP).filter(|_| progress(db, ATTEMPT) == Some(attempt));
    match done.and_then(|done| parse_integer(number)?.checked_sub(parse_integer(done)?)) {
        Some(0) => {}
        Some(1) if db.conditions.is_disk_full => {
            return Err("MISCONF the disks of this cache are nearly full".into());
        }
        Some(1) if is_restoring(db) && is(action, "piece") => store_piece(db, bytes),
        Some(1) if is_restoring(db) => apply(db, bytes, is(action, "finish"))?,
        _ => return Err("ERR another restore of this cache has begun".into()),
    }
    db.set_system_field(PROGRESS, STEP, number);
    if is(action, "finish") && is_restoring(db) {
        // Write a placeholder first, because the field counts towards the memory that it records.
        db.set_system_field(PROGRESS, FINISHED, &[0; 16]);
        engine.read_system();
        let memory = [engine.memory_limit(), engine.db.table.memory() as u64].map(u64::to_le_bytes);
        engine.db.set_system_field(PROGRESS, FINISHED, memory.as_flattened());
    }
    reply.ok();
    Ok(())
}

fn system_list<'a>(db: &'a Database, key: &[u8]) -> Vec<&'a [u8]> {
    match db.table.get(SYSTEM, key).map(|entry| entry.value) {
        Some(Value::List(list)) => list.range(0..list.len()).collect(),
        _ => Vec::new(),
    }
}

fn store_piece(db: &mut Database, element: &[u8]) {
    let index = system_list(db, PIECES).len();
    if index == 0 {
        db.write_in(SYSTEM, PIECES, Edit::Create(Type::List));
    }
    db.write_in(SYSTEM, PIECES, Edit::InsertElement { index, element });
}

fn apply(db: &mut Database, last_piece: &[u8], is_hidden: bool) -> Result {
    let mut pieces = system_list(db, PIECES);
    pieces.push(last_piece);
    // Each byte counts as a unit of work, because an edit can be only a few bytes long.
    db.spend(pieces.iter().map(|piece| piece.len()).sum())?;
    let batch = pieces.concat();
    let mut reader = BatchReader::new(&batch);
    let mut edits = Vec::new();
    while let Some(mutation) = reader.read().map_err(|_| MALFORMED)? {
        match mutation {
            // If the saved cache was itself restored, skip the progress record of that earlier restore.
            Mutation::Edit { db: SYSTEM, key: PROGRESS, .. } => {}
            // A shard keeps its own slots.
            Mutation::Edit { db: SYSTEM, key: OWNERSHIP_KEY, .. } => {}
            Mutation::Edit { db: 0, key, .. } if !db.is_served(key) => return Err(NOT_SERVED),
            Mutation::Edit { db: 1..DATABASES, .. } if db.shard.is_some() => {
                return Err("ERR a sharded cache has only database 0".into());
            }
            Mutation::Edit { db, key, edit } if (db == SYSTEM) == is_hidden => edits.push((db, key, edit)),
            _ => return Err(MALFORMED),
        }
    }
    db.check_level(edits.iter().map(|(_, _, edit)| *edit))?;
    db.write_in(SYSTEM, PIECES, Edit::Delete);
    edits.into_iter().for_each(|(number, key, edit)| db.write_in(number, key, edit));
    Ok(())
}
