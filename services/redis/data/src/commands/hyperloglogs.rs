//! HyperLogLogs, which are strings. A command changes a copy, and writes only the bytes that differ.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::ops::Range;

use quorate_algorithms::hyperloglog::{HyperLogLog, Invalid, Union};
use quorate_resp::Reply;
use quorate_table::{Edit, Text};

use crate::command::flags::*;
use crate::command::{Args, Command, Keys, ONE_KEY, data};
use crate::database::{Class, Database};
use crate::error::{Error, Result};

/// The work of one pass over all registers.
const PASS_WORK: usize = 512;
/// The work of finding a register in the sparse encoding.
const SEARCH_WORK: usize = 32;
const COMPARED_BYTES: usize = 64;

pub(super) static COMMANDS: &[Command] = &[
    data("pfadd", -2, WRITE | DENY_OOM | FAST, ONE_KEY, pfadd),
    data("pfcount", -2, READ, Keys::Range(1, -1, 1), pfcount),
    data("pfmerge", -2, WRITE | DENY_OOM, Keys::Range(1, -1, 1), pfmerge),
];

impl From<Invalid> for Error {
    fn from(invalid: Invalid) -> Self {
        Error::text(match invalid {
            Invalid::Header => "WRONGTYPE Key is not a valid HyperLogLog string value.",
            Invalid::Runs => "INVALIDOBJ Corrupted HLL object detected",
        })
    }
}

fn load(db: &Database, key: &[u8]) -> Result<HyperLogLog> {
    let Some(text) = db.string(key)? else { return Ok(HyperLogLog::default()) };
    db.spend_bytes(text.len())?;
    Ok(HyperLogLog::parse(&text.bytes())?)
}

fn union(db: &Database, keys: Args) -> Result<Union> {
    let mut seen = BTreeSet::new();
    let keys = Vec::from_iter(keys.iter().filter(|key| seen.insert(**key)));
    db.spend(keys.len() * PASS_WORK)?;
    keys.iter().try_fold(Union::default(), |union, key| Ok(union.with(&load(db, key)?)?))
}

/// Returns byte ranges that cover every position at which `new` differs from `old`, or extends beyond it.
fn differences(old: &[u8], new: &[u8]) -> Vec<Range<usize>> {
    let mut ranges: Vec<Range<usize>> = Vec::new();
    let blocks = (0..new.len()).step_by(COMPARED_BYTES).map(|at| at..new.len().min(at + COMPARED_BYTES));
    let changed = blocks.filter(|block| old.get(block.clone()) != new.get(block.clone()));
    for at in changed.flatten().filter(|at| old.get(*at) != new.get(*at)) {
        match ranges.last_mut() {
            Some(last) if at - last.end < COMPARED_BYTES => last.end = at + 1,
            _ => ranges.push(at..at + 1),
        }
    }
    ranges
}

/// Stores the HyperLogLog at `key`. It always writes something, so that `WATCH` notices even a merge that
/// changes nothing.
fn store(db: &mut Database, key: &[u8], log: &HyperLogLog) -> Result {
    let value = log.bytes();
    let Some(old) = db.string(key)?.map(Text::bytes).filter(|old| old.len() <= value.len()) else {
        let expires_ms = db.entry(key).and_then(|entry| entry.expires_ms);
        db.write(key, Edit::Put { value, expires_ms });
        return Ok(());
    };
    let mut ranges = differences(&old, value);
    ranges.extend(ranges.is_empty().then_some(0..1));
    for range in ranges {
        db.write(key, Edit::SetRange { offset: range.start, bytes: &value[range] });
    }
    Ok(())
}

fn pfadd(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let mut log = load(db, args[1])?;
    let mut has_changed = db.entry(args[1]).is_none();
    for element in &args[2..] {
        db.spend(if log.is_dense() { 1 } else { SEARCH_WORK })?;
        has_changed |= log.add(element)?;
    }
    if has_changed {
        store(db, args[1], &log)?;
        db.notify(Class::String, "pfadd", args[1]);
    }
    reply.integer(has_changed.into());
    Ok(())
}

/// Returns the estimated cardinality of the HyperLogLog at `key`, and caches it in the value, unless this is
/// a follower or writes are held back.
fn cached_count(db: &mut Database, key: &[u8]) -> Result<i64> {
    let mut log = load(db, key)?;
    if let Some(count) = log.cached_count().or(db.entry(key).is_none().then_some(0)) {
        return Ok(count);
    }
    db.spend(PASS_WORK)?;
    let count = log.recount()?;
    if !db.is_read_only && !db.conditions.is_throttled {
        store(db, key, &log)?;
    }
    Ok(count)
}

fn pfcount(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    reply.integer(if let [_, key] = args { cached_count(db, key)? } else { union(db, &args[1..])?.count() });
    Ok(())
}

fn pfmerge(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let union = union(db, &args[1..])?;
    let mut log = load(db, args[1])?;
    db.spend(if log.is_dense() { PASS_WORK } else { SEARCH_WORK * union.used_registers() })?;
    log.merge(&union)?;
    store(db, args[1], &log)?;
    db.notify(Class::String, "pfadd", args[1]);
    reply.ok();
    Ok(())
}
