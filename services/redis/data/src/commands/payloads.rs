//! `DUMP` and `RESTORE`, which exchange values with Redis and Valkey.

use alloc::format;

use quorate_rdb::{Decoded, Error as RdbError};
use quorate_resp::Reply;
use quorate_table::Edit;

use super::expiry::{PX, PXAT};
use crate::args::{Options, integer};
use crate::command::flags::*;
use crate::command::{Args, Command, ONE_KEY, data};
use crate::database::{Class, Database, QUICK_WORK};
use crate::error::{OUT_OF_MEMORY, Result, SYNTAX};

/// Encoding or decoding this many bytes counts as the work on one element.
const BYTES_PER_WORK: usize = 32;

pub(super) static COMMANDS: &[Command] = &[
    data("dump", 2, READ, ONE_KEY, dump),
    data("restore", -4, WRITE | DENY_OOM | DANGEROUS, ONE_KEY, restore),
];

fn dump(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let value = db.get(args[1]);
    db.spend(value.map_or(0, |value| value.memory() / BYTES_PER_WORK))?;
    reply.bulk_or_null(value.map(quorate_rdb::dump).as_deref());
    Ok(())
}

fn restore(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let key = args[1];
    let mut options = Options(&args[4..]);
    let mut replaces = false;
    let mut unit = PX;
    // `IDLETIME` and `FREQ` are hints for eviction. They have no effect, as in Redis under a policy that does
    // not use them.
    let mut idle_time = None;
    let mut frequency = None;
    while let Some(option) = options.keyword() {
        match &*option {
            b"replace" => replaces = true,
            b"absttl" => unit = PXAT,
            b"idletime" if frequency.is_none() => {
                let seconds = u64::try_from(options.integer()?);
                idle_time = Some(seconds.or(Err("ERR Invalid IDLETIME value, must be >= 0"))?);
            }
            b"freq" if idle_time.is_none() => {
                let counter = u8::try_from(options.integer()?);
                frequency = Some(counter.or(Err("ERR Invalid FREQ value, must be >= 0 and <= 255"))?);
            }
            _ => return Err(SYNTAX),
        }
    }
    if !replaces && db.entry(key).is_some() {
        return Err("BUSYKEY Target key name already exists.".into());
    }
    let deadline_ms = match integer(args[2])? {
        ..0 => return Err("ERR Invalid TTL value, must be >= 0".into()),
        0 => None,
        _ => Some(unit.positive_deadline(db, args[2], args[0])?),
    };
    let value = decode(db, args[3])?;
    db.check_level(value.edits())?;
    if deadline_ms.is_none_or(|deadline_ms| !unit.has_come(db, deadline_ms)) {
        db.spend_lookups(key, value.count)?;
        db.reserve(value.bytes.saturating_sub(args[3].len()), db.get(key))?;
        if db.entry(key).is_some() {
            db.notify(Class::New, "new", key);
        }
        value
            .edits()
            .chain(deadline_ms.map(|ms| Edit::Expire(Some(ms))))
            .for_each(|edit| db.write(key, edit));
        db.notify(Class::Generic, "restore", key);
    } else if db.entry(key).is_some() {
        db.delete(key);
    }
    reply.ok();
    Ok(())
}

/// Decodes a `DUMP` payload. The value's size is not known in advance, so a call on a shared thread decodes
/// with a low size limit.
fn decode(db: &Database, payload: &[u8]) -> Result<Decoded> {
    db.spend(payload.len() / BYTES_PER_WORK)?;
    let memory = usize::try_from(db.conditions.memory_limit).unwrap_or(usize::MAX);
    let limit = if db.conditions.may_take_long { memory } else { memory.min(QUICK_WORK * BYTES_PER_WORK) };
    let decoded = quorate_rdb::decode(payload, limit);
    db.spend(decoded.as_ref().map_or(QUICK_WORK + 1, |value| value.count.max(value.bytes / BYTES_PER_WORK)))?;
    decoded.map_err(|error| match error {
        RdbError::Checksum | RdbError::Version(_) => "ERR DUMP payload version or checksum are wrong".into(),
        RdbError::Truncated | RdbError::Malformed(_) if db.is_importing => {
            format!("ERR Bad data format: {error}").into()
        }
        RdbError::Truncated | RdbError::Malformed(_) => "ERR Bad data format".into(),
        RdbError::Unsupported(reason) => format!("ERR Bad data format: {reason}").into(),
        RdbError::TooLarge => OUT_OF_MEMORY,
    })
}
