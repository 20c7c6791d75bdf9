//! The commands on streams, and the lookups and replies that they share.

mod entries;
mod groups;
mod ids;
mod info;
mod lag;
mod pending;
mod read;

use alloc::string::ToString;

use quorate_resp::Reply;
use quorate_table::{Fields, Group, Stream, StreamId};

use crate::command::flags::*;
use crate::command::{Args, Command, Keys, ONE_KEY, container, data, help};
use crate::database::Database;
use crate::error::{Error, Result, quoted};

const KEY_OF_SUBCOMMAND: Keys = Keys::Range(2, 2, 1);
const NO_KEY: Error = Error::text("ERR no such key");

/// `XINFO` reports nodes of this many entries, as Redis has by default.
const NODE_ENTRIES: usize = 100;

const MAX_QUOTED_BYTES: usize = 1 << 10;

pub(super) static COMMANDS: &[Command] = &[
    data("xadd", -5, WRITE | DENY_OOM | FAST, ONE_KEY, entries::xadd),
    data("xlen", 2, READ | FAST, ONE_KEY, entries::xlen),
    data("xrange", -4, READ, ONE_KEY, |db, args, reply| entries::range(db, args, false, reply)),
    data("xrevrange", -4, READ, ONE_KEY, |db, args, reply| entries::range(db, args, true, reply)),
    data("xdel", -3, WRITE | FAST, ONE_KEY, entries::xdel),
    data("xtrim", -4, WRITE, ONE_KEY, entries::xtrim),
    data("xsetid", -3, WRITE | DENY_OOM | FAST, ONE_KEY, entries::xsetid),
    data("xread", -4, READ | BLOCKING, Keys::Streams, read::xread),
    data("xreadgroup", -7, WRITE | BLOCKING, Keys::Streams, read::xreadgroup),
    data("xack", -4, WRITE | FAST, ONE_KEY, pending::xack),
    data("xpending", -3, READ, ONE_KEY, pending::xpending),
    data("xclaim", -6, WRITE | FAST, ONE_KEY, pending::xclaim),
    data("xautoclaim", -6, WRITE | FAST, ONE_KEY, pending::xautoclaim),
    container("xgroup", XGROUP),
    container("xinfo", XINFO),
];

static XGROUP: &[Command] = &[
    data("xgroup|create", -5, WRITE | DENY_OOM, KEY_OF_SUBCOMMAND, groups::create),
    data("xgroup|setid", -5, WRITE, KEY_OF_SUBCOMMAND, groups::set_id),
    data("xgroup|destroy", 4, WRITE, KEY_OF_SUBCOMMAND, groups::destroy),
    data("xgroup|createconsumer", 5, WRITE | DENY_OOM, KEY_OF_SUBCOMMAND, groups::create_consumer),
    data("xgroup|delconsumer", 5, WRITE, KEY_OF_SUBCOMMAND, groups::delete_consumer),
    help("xgroup|help"),
];

static XINFO: &[Command] = &[
    data("xinfo|stream", -3, READ, KEY_OF_SUBCOMMAND, info::stream),
    data("xinfo|groups", 3, READ, KEY_OF_SUBCOMMAND, info::groups),
    data("xinfo|consumers", 4, READ, KEY_OF_SUBCOMMAND, info::consumers),
    help("xinfo|help"),
];

type Entries<'a, 'b> = &'a mut dyn ExactSizeIterator<Item = (StreamId, Fields<'b>)>;

/// Finds a stream and one of its groups. If either is absent, the error ends with `context`.
fn find_group<'a>(
    db: &'a Database,
    key: &[u8],
    name: &[u8],
    context: &str,
) -> Result<(&'a Stream, Group<'a>)> {
    db.stream(key)?.and_then(|stream| Some((stream, stream.group(name)?))).ok_or_else(|| {
        let [key, name] = [key, name].map(|word| quoted(word, MAX_QUOTED_BYTES));
        Error::joined(&[
            b"NOGROUP No such key '",
            key,
            b"' or consumer group '",
            name,
            b"'",
            context.as_bytes(),
        ])
    })
}

fn group_of_subcommand<'a>(stream: &'a Stream, args: Args) -> Result<Group<'a>> {
    stream.group(args[3]).ok_or_else(|| {
        let [key, name] = [args[2], args[3]].map(|word| quoted(word, MAX_QUOTED_BYTES));
        Error::joined(&[b"NOGROUP No such consumer group '", name, b"' for key name '", key, b"'"])
    })
}

fn subcommand_syntax(args: Args) -> Error {
    let text = b"ERR unknown subcommand or wrong number of arguments for '";
    Error::joined(&[text, args[1], b"'. Try ", &args[0].to_ascii_uppercase(), b" HELP."])
}

/// Converts a client's count to a limit. Zero or less means no limit, and becomes `usize::MAX`.
fn limit(count: i64) -> usize {
    if count > 0 { count as usize } else { usize::MAX }
}

fn spend_on(db: &Database, fields: Fields) -> Result {
    fields.iter().try_for_each(|(name, value)| db.spend(1).and(db.spend_bytes(name.len() + value.len())))
}

fn reply_id(id: StreamId, reply: &mut Reply) {
    reply.bulk(id.to_string().as_bytes());
}

/// Writes an entry. One that was deleted has no fields.
fn reply_entry(id: StreamId, fields: Option<Fields>, reply: &mut Reply) {
    if reply.is_full() {
        return;
    }
    reply.array(2);
    reply_id(id, reply);
    let Some(fields) = fields else { return reply.null_array() };
    reply.array(fields.len() * 2);
    for (name, value) in fields.iter() {
        reply.bulk(name);
        reply.bulk(value);
    }
}

fn reply_entries(db: &Database, entries: Entries, reply: &mut Reply) -> Result {
    db.spend(entries.len())?;
    reply.array(entries.len());
    while let Some((id, fields)) = entries.next().filter(|_| !reply.is_full()) {
        spend_on(db, fields)?;
        reply_entry(id, Some(fields), reply);
    }
    Ok(())
}
