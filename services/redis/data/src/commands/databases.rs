//! The commands that search, count, empty or exchange whole databases.

use alloc::vec::Vec;
use core::ops::Range;

use quorate_resp::Reply;
use quorate_table::{DATABASES, Db, Entry};

use super::keys::type_name;
use super::scan::{ScanOptions, cursor, reply_with_cursor};
use crate::args::{database, integer32, is};
use crate::command::flags::*;
use crate::command::{Args, Command, Keys, data};
use crate::database::Database;
use crate::error::{Result, SYNTAX};

/// A command that searches for keys deletes at most this many expired keys on its way, and skips the others.
const MAX_EXPIRED: usize = 100;

const REPLACE: u32 = WRITE | ANY_KEY | DANGEROUS;
const FLUSH: u32 = REPLACE | AUDITED;

pub(super) static COMMANDS: &[Command] = &[
    data("keys", 2, READ | ANY_KEY | DANGEROUS, Keys::None, keys),
    data("scan", -2, READ | ANY_KEY, Keys::None, scan),
    data("randomkey", 1, READ | ANY_KEY, Keys::None, randomkey),
    data("dbsize", 1, READ | ANY_KEY | FAST, Keys::None, dbsize),
    data("flushdb", -1, FLUSH, Keys::None, |db, args, reply| {
        flush(db, args, reply, db.selected..db.selected + 1)
    }),
    data("flushall", -1, FLUSH, Keys::None, |db, args, reply| flush(db, args, reply, 0..DATABASES)),
    data("swapdb", 3, REPLACE | FAST, Keys::None, swapdb),
];

fn reply_with_keys(
    db: &Database,
    entries: &mut dyn Iterator<Item = Entry>,
    pattern: &[u8],
    reply: &mut Reply,
) -> Result {
    let mark = reply.mark();
    let mut count = 0;
    for entry in entries {
        if db.is_live(entry)? && db.matches(pattern, entry.key)? {
            reply.bulk(entry.key);
            count += 1;
        }
    }
    reply.array_at(mark, count);
    Ok(())
}

fn keys(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    db.spend(db.table.len(db.selected))?;
    reply_with_keys(db, &mut db.table.iter(db.selected), args[1], reply)
}

fn scan(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let cursor = cursor(args[1])?;
    let options = ScanOptions::parse(&args[2..], None)?;
    db.spend(options.count.min(db.table.len(db.selected)))?;
    let mut entries = Vec::new();
    let next = db.table.scan(db.selected, cursor, options.count, &mut |entry| entries.push(entry));
    let expired = entries.iter().filter(|entry| db.is_expired(entry.expires_ms) && db.is_served(entry.key));
    let expired: Vec<Vec<u8>> = expired.take(MAX_EXPIRED).map(|entry| entry.key.to_vec()).collect();
    entries.retain(|entry| options.type_name.is_none_or(|name| is(name, type_name(entry.value))));
    reply_with_cursor(next, reply);
    reply_with_keys(db, &mut entries.into_iter(), options.pattern, reply)?;
    expired.iter().for_each(|key| db.expire(db.selected, key));
    Ok(())
}

fn randomkey(db: &mut Database, _: Args, reply: &mut Reply) -> Result {
    for _ in 0..MAX_EXPIRED {
        let Some(entry) = db.table.random_key(db.selected, db.random()) else { break };
        db.spend_bytes(entry.key.len())?;
        let key = entry.key.to_vec();
        if db.is_served(&key) && db.open(db.selected, &key, false) {
            reply.bulk(&key);
            return Ok(());
        }
    }
    db.spend(db.table.len(db.selected))?;
    let mut key = None;
    for entry in db.table.iter(db.selected) {
        if db.is_live(entry)? {
            key = Some(entry.key);
            break;
        }
    }
    db.spend_bytes(key.map_or(0, <[u8]>::len))?;
    reply.bulk_or_null(key);
    Ok(())
}

fn dbsize(db: &mut Database, _: Args, reply: &mut Reply) -> Result {
    reply.count(db.key_count(db.selected));
    Ok(())
}

fn flush(db: &mut Database, args: Args, reply: &mut Reply, indexes: Range<Db>) -> Result {
    if args.len() > 2 || args.get(1).is_some_and(|mode| !is(mode, "sync") && !is(mode, "async")) {
        return Err(SYNTAX);
    }
    db.spend(db.watches.keys().len())?;
    db.invalidate_all();
    for index in indexes {
        if db.table.len(index) > 0 {
            db.flush(index);
        }
    }
    reply.ok();
    Ok(())
}

fn swapdb(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    db.check_unsharded("SWAPDB")?;
    let first = integer32(args[1]).map_err(|_| "ERR invalid first DB index")?;
    let second = database(integer32(args[2]).map_err(|_| "ERR invalid second DB index")?)?;
    let first = database(first)?;
    db.spend(db.watches.keys().len())?;
    if first != second {
        db.swap(first, second);
    }
    reply.ok();
    Ok(())
}
