//! The commands that take keys of any type.

use quorate_resp::{Reply, parse_integer};
use quorate_table::{DATABASES, Edit, Value};

use crate::args::{Options, database, integer32};
use crate::command::flags::*;
use crate::command::{Args, Command, Keys, ONE_KEY, container, data, help, refused};
use crate::database::{Class, Database};
use crate::error::{Error, Result, SYNTAX};

const ALL_KEYS: Keys = Keys::Range(1, -1, 1);
const TWO_KEYS: Keys = Keys::Range(1, 2, 1);
const KEY_OF_SUBCOMMAND: Keys = Keys::Range(2, 2, 1);

/// Redis calls a string of up to this length `embstr`.
const MAX_EMBEDDED_BYTES: usize = 44;

/// The average memory for a key's slot, header and allocation.
const KEY_OVERHEAD_BYTES: usize = 54;

const SAME_OBJECT: Error = Error::text("ERR source and destination objects are the same");
const NO_HISTORY: &str = "a cache records neither when nor how often a key was used";
const NO_ALLOCATOR: &str = "a cache has no allocator of its own; see INFO memory";

pub(super) static COMMANDS: &[Command] = &[
    data("del", -2, WRITE, ALL_KEYS, del),
    data("unlink", -2, WRITE | FAST, ALL_KEYS, del),
    data("exists", -2, READ | FAST | NO_TOUCH, ALL_KEYS, exists),
    data("touch", -2, READ | FAST, ALL_KEYS, exists),
    data("type", 2, READ | FAST | NO_TOUCH, ONE_KEY, type_of),
    data("rename", 3, WRITE, TWO_KEYS, |db, args, reply| rename(db, args, true).map(|_| reply.ok())),
    data("renamenx", 3, WRITE | FAST, TWO_KEYS, renamenx),
    data("copy", -3, WRITE | DENY_OOM, TWO_KEYS, copy),
    data("move", 3, WRITE | FAST, ONE_KEY, move_key),
    container("object", OBJECT),
];

static OBJECT: &[Command] = &[
    data("object|encoding", 3, READ | NO_TOUCH, KEY_OF_SUBCOMMAND, encoding),
    data("object|refcount", 3, READ | NO_TOUCH, KEY_OF_SUBCOMMAND, refcount),
    refused("object|idletime", NO_HISTORY),
    refused("object|freq", NO_HISTORY),
    help("object|help"),
];

pub(super) static MEMORY_COMMANDS: &[Command] = &[container("memory", MEMORY)];

static MEMORY: &[Command] = &[
    data("memory|usage", -3, READ | NO_TOUCH, KEY_OF_SUBCOMMAND, memory_usage),
    refused("memory|doctor", NO_ALLOCATOR),
    refused("memory|malloc-stats", NO_ALLOCATOR),
    refused("memory|purge", NO_ALLOCATOR),
    data("memory|stats", 2, ANY_KEY | REPEATABLE, Keys::None, memory_statistics),
    help("memory|help"),
];

fn memory_statistics(db: &mut Database, _: Args, reply: &mut Reply) -> Result {
    let keys = (0..DATABASES).map(|number| db.key_count(number)).sum();
    let bytes = db.table.memory();
    let fields = [
        ("total.allocated", bytes + db.table.overhead()),
        ("keys.count", keys),
        ("keys.bytes-per-key", bytes.checked_div(keys).unwrap_or(0)),
        ("dataset.bytes", bytes),
    ];
    reply.map(fields.len());
    for (name, value) in fields {
        reply.bulk(name.as_bytes());
        reply.count(value);
    }
    Ok(())
}

fn del(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let mut deleted = 0;
    for key in &args[1..] {
        if db.entry(key).is_some() {
            db.delete(key);
            deleted += 1;
        }
    }
    reply.count(deleted);
    Ok(())
}

fn exists(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    reply.count(args[1..].iter().filter(|key| db.entry(key).is_some()).count());
    Ok(())
}

pub(super) fn type_name(value: Value) -> &'static str {
    match value {
        Value::String(_) => "string",
        Value::List(_) => "list",
        Value::Hash(_) => "hash",
        Value::Set(_) => "set",
        Value::SortedSet(_) => "zset",
        Value::Stream(_) => "stream",
    }
}

fn type_of(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    reply.status(db.get(args[1]).map_or("none", type_name).as_bytes());
    Ok(())
}

/// Renames the key `args[1]` to `args[2]`, overwriting an existing key only if `replaces` is set. Returns
/// true if it was renamed.
fn rename(db: &mut Database, args: Args, replaces: bool) -> Result<bool> {
    db.entry(args[1]).ok_or("ERR no such key")?;
    let is_allowed = args[1] != args[2] && (replaces || db.entry(args[2]).is_none());
    if is_allowed {
        db.write(args[1], Edit::Rename { db: db.selected, key: args[2] });
        db.notify(Class::Generic, "rename_from", args[1]);
        db.notify(Class::Generic, "rename_to", args[2]);
    }
    Ok(is_allowed)
}

fn renamenx(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    reply.integer(rename(db, args, false)?.into());
    Ok(())
}

fn copy(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let mut options = Options(&args[3..]);
    let mut target = db.selected;
    let mut replaces = false;
    while let Some(option) = options.keyword() {
        match &*option {
            b"replace" => replaces = true,
            b"db" => target = database(integer32(options.value()?)?)?,
            _ => return Err(SYNTAX),
        }
    }
    if target != 0 {
        db.check_unsharded("Copying to another database")?;
    }
    if target == db.selected && args[1] == args[2] {
        return Err(SAME_OBJECT);
    }
    let bytes = db.get(args[1]).map(Value::memory).filter(|_| !db.open(target, args[2], false) || replaces);
    if let Some(bytes) = bytes {
        db.reserve(bytes, db.table.get(target, args[2]).map(|old| old.value))?;
        db.write(args[1], Edit::Duplicate { db: target, key: args[2] });
        db.notify_in(target, Class::Generic, "copy_to", args[2]);
    }
    reply.integer(bytes.is_some().into());
    Ok(())
}

fn move_key(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    db.check_unsharded("MOVE")?;
    let key = args[1];
    let target = database(integer32(args[2])?)?;
    if target == db.selected {
        return Err(SAME_OBJECT);
    }
    let is_allowed = db.entry(key).is_some() && !db.open(target, key, false);
    if is_allowed {
        db.write(key, Edit::Rename { db: target, key });
        db.notify(Class::Generic, "move_from", key);
        db.notify_in(target, Class::Generic, "move_to", key);
    }
    reply.integer(is_allowed.into());
    Ok(())
}

/// Replies with the name of Redis's encoding that is nearest to the value's form.
fn encoding(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let name = db.get(args[2]).map(|value| match value {
        Value::String(text) if text.as_slice().and_then(parse_integer).is_some() => "int",
        Value::String(text) if text.len() <= MAX_EMBEDDED_BYTES => "embstr",
        Value::String(_) => "raw",
        Value::Stream(_) => "stream",
        Value::Set(set) if set.is_intset() => "intset",
        _ if value.is_packed() => "listpack",
        Value::List(_) => "quicklist",
        Value::Hash(_) | Value::Set(_) => "hashtable",
        Value::SortedSet(_) => "skiplist",
    });
    reply.bulk_or_null(name.map(str::as_bytes));
    Ok(())
}

fn refcount(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    match db.get(args[2]) {
        Some(_) => reply.integer(1),
        None => reply.null(),
    }
    Ok(())
}

/// Serves `MEMORY USAGE`. The option `SAMPLES` has no effect, because every value tracks its size.
fn memory_usage(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let mut options = Options(&args[3..]);
    while let Some(option) = options.keyword() {
        if &*option != b"samples" || options.integer()? < 0 {
            return Err(SYNTAX);
        }
    }
    match db.get(args[2]) {
        Some(value) => reply.count(KEY_OVERHEAD_BYTES + args[2].len() + value.memory()),
        None => reply.null(),
    }
    Ok(())
}
