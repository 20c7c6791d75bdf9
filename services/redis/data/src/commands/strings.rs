//! The commands of strings and counters.

use quorate_algorithms::float::LongDouble;
use quorate_resp::{Decimal, MAX_BULK_BYTES, Reply};
use quorate_table::{Edit, Entry, Text, Value};

use super::expiry::{EX, Lifetime, PX, TimeUnit};
use crate::args::{NOT_FLOAT, NOT_INTEGER, Options, integer, integer_in};
use crate::command::flags::*;
use crate::command::{Args, Command, Keys, ONE_KEY, data};
use crate::database::{Class, Database};
use crate::error::{Error, OUT_OF_MEMORY, Result, SYNTAX, WRONG_TYPE};

const ADD: u32 = WRITE | DENY_OOM;

pub(super) static COMMANDS: &[Command] = &[
    data("get", 2, READ | FAST, ONE_KEY, get),
    data("set", -3, ADD, ONE_KEY, set),
    data("setnx", 3, ADD | FAST, ONE_KEY, msetnx),
    data("setex", 4, ADD, ONE_KEY, |db, args, reply| setex(db, args, reply, EX)),
    data("psetex", 4, ADD, ONE_KEY, |db, args, reply| setex(db, args, reply, PX)),
    data("getset", 3, ADD | FAST, ONE_KEY, getset),
    data("getdel", 2, WRITE | FAST, ONE_KEY, getdel),
    data("getex", -2, WRITE | FAST, ONE_KEY, getex),
    data("mget", -2, READ | FAST, Keys::Range(1, -1, 1), mget),
    data("mset", -3, ADD, Keys::Range(1, -1, 2), mset),
    data("msetnx", -3, ADD, Keys::Range(1, -1, 2), msetnx),
    data("msetex", -4, ADD, Keys::CountedPairs, msetex),
    data("delifeq", 3, WRITE | FAST, ONE_KEY, delifeq),
    data("strlen", 2, READ | FAST, ONE_KEY, strlen),
    data("getrange", 4, READ, ONE_KEY, getrange),
    data("substr", 4, READ, ONE_KEY, getrange),
    data("setrange", 4, ADD, ONE_KEY, setrange),
    data("append", 3, ADD | FAST, ONE_KEY, append),
    data("incr", 2, ADD | FAST, ONE_KEY, |db, args, reply| add(db, args[1], 1, reply)),
    data("decr", 2, ADD | FAST, ONE_KEY, |db, args, reply| add(db, args[1], -1, reply)),
    data("incrby", 3, ADD | FAST, ONE_KEY, |db, args, reply| add(db, args[1], integer(args[2])?, reply)),
    data("decrby", 3, ADD | FAST, ONE_KEY, decrby),
    data("incrbyfloat", 3, ADD | FAST, ONE_KEY, incrbyfloat),
];

/// Replies with a string or with null. Returns true if there is a string.
fn reply_with(db: &Database, text: Option<Text>, reply: &mut Reply) -> Result<bool> {
    match text {
        Some(text) if !reply.is_full() => {
            db.spend_bytes(text.len())?;
            reply.bulk(&text.bytes());
        }
        _ => reply.null(),
    }
    Ok(text.is_some())
}

fn get(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    reply_with(db, db.string(args[1])?, reply).map(drop)
}

fn put(db: &mut Database, key: &[u8], value: &[u8], expires_ms: Option<u64>) {
    db.write(key, Edit::Put { value, expires_ms });
    db.notify(Class::String, "set", key);
}

fn set(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let key = args[1];
    let mut options = Options(&args[3..]);
    let mut lifetime = Lifetime::Default;
    let mut must_exist = None;
    let mut expected = None;
    let mut returns_old = false;
    while let Some(option) = options.keyword() {
        match &*option {
            b"nx" | b"xx" | b"ifeq" if expected.is_some() => return Err(SYNTAX),
            b"ifeq" if must_exist.is_none() => expected = Some(options.value()?),
            b"nx" if must_exist != Some(true) => must_exist = Some(false),
            b"xx" if must_exist != Some(false) => must_exist = Some(true),
            b"get" => returns_old = true,
            other => lifetime = lifetime.with(other, b"keepttl", &mut options)?,
        }
    }
    let expires_ms = match lifetime {
        Lifetime::Default => None,
        Lifetime::Opposite => db.entry(key).and_then(|entry| entry.expires_ms),
        Lifetime::Given(unit, time) => Some(unit.positive_deadline(db, time, args[0])?),
    };
    let is_allowed = match expected {
        Some(expected) => has_value(db, key, expected)?,
        None => must_exist.is_none_or(|must_exist| must_exist == db.entry(key).is_some()),
    };
    match is_allowed {
        _ if returns_old => get(db, args, reply)?,
        true => reply.ok(),
        false => reply.null(),
    }
    if is_allowed {
        put(db, key, args[2], expires_ms);
        if matches!(lifetime, Lifetime::Given(..)) {
            db.notify(Class::Generic, "expire", key);
        }
    }
    Ok(())
}

fn has_value(db: &Database, key: &[u8], expected: &[u8]) -> Result<bool> {
    Ok(db.string(key)?.is_some_and(|text| text.len() == expected.len() && *text.bytes() == *expected))
}

fn delifeq(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let is_equal = has_value(db, args[1], args[2])?;
    if is_equal {
        db.delete(args[1]);
    }
    reply.integer(is_equal.into());
    Ok(())
}

fn setex(db: &mut Database, args: Args, reply: &mut Reply, unit: TimeUnit) -> Result {
    let expires_ms = Some(unit.positive_deadline(db, args[2], args[0])?);
    put(db, args[1], args[3], expires_ms);
    db.notify(Class::Generic, "expire", args[1]);
    reply.ok();
    Ok(())
}

fn getset(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    get(db, args, reply)?;
    put(db, args[1], args[2], None);
    Ok(())
}

fn getdel(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    if reply_with(db, db.string(args[1])?, reply)? {
        db.delete(args[1]);
    }
    Ok(())
}

/// Returns a string and its time of expiry.
fn expiring_string<'a>(db: &'a Database, key: &[u8]) -> Result<(Option<Text<'a>>, Option<u64>)> {
    match db.entry(key) {
        Some(Entry { value: Value::String(text), expires_ms, .. }) => Ok((Some(text), expires_ms)),
        Some(_) => Err(WRONG_TYPE),
        None => Ok((None, None)),
    }
}

fn getex(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let mut options = Options(&args[2..]);
    let mut lifetime = Lifetime::Default;
    while let Some(option) = options.keyword() {
        lifetime = lifetime.with(&option, b"persist", &mut options)?;
    }
    let (text, expires_ms) = expiring_string(db, args[1])?;
    let exists = reply_with(db, text, reply)?;
    match lifetime {
        Lifetime::Opposite if expires_ms.is_some() => {
            db.write(args[1], Edit::Expire(None));
            db.notify(Class::Generic, "persist", args[1]);
        }
        Lifetime::Given(unit, time) if exists => {
            unit.expire(db, args[1], unit.positive_deadline(db, time, args[0])?);
        }
        _ => {}
    }
    Ok(())
}

fn mget(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    reply.array(args.len() - 1);
    args[1..].iter().try_for_each(|key| reply_with(db, db.string(key).unwrap_or(None), reply).map(drop))
}

fn put_all(db: &mut Database, pairs: &[[&[u8]; 2]]) {
    pairs.iter().for_each(|[key, value]| put(db, key, value, None));
}

fn mset(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let (pairs, []) = args[1..].as_chunks() else { return Err(Error::arity("mset")) };
    put_all(db, pairs);
    reply.ok();
    Ok(())
}

fn msetnx(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let (pairs, []) = args[1..].as_chunks() else { return Err(Error::arity("msetnx")) };
    let are_absent = pairs.iter().all(|[key, _]| db.entry(key).is_none());
    if are_absent {
        put_all(db, pairs);
    }
    reply.integer(are_absent.into());
    Ok(())
}

fn msetex(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let count =
        integer_in(args[1], 1..=i32::MAX.into()).or(Err("ERR invalid numkeys value or out of range"))?;
    let (pairs, options) = args[2..].split_at_checked(2 * count as usize).ok_or(SYNTAX)?;
    let pairs = pairs.as_chunks::<2>().0;
    let mut options = Options(options);
    let mut lifetime = Lifetime::Default;
    let mut must_exist = None;
    while let Some(option) = options.keyword() {
        match &*option {
            b"nx" if must_exist != Some(true) => must_exist = Some(false),
            b"xx" if must_exist != Some(false) => must_exist = Some(true),
            other => lifetime = lifetime.with(other, b"keepttl", &mut options)?,
        }
    }
    let given_ms = match lifetime {
        Lifetime::Given(unit, time) => Some(unit.positive_deadline(db, time, args[0])?),
        _ => None,
    };
    let is_allowed =
        must_exist.is_none_or(|exists| pairs.iter().all(|[key, _]| db.entry(key).is_some() == exists));
    reply.integer(is_allowed.into());
    if !is_allowed {
        return Ok(());
    }
    for [key, value] in pairs {
        let expires_ms = match lifetime {
            Lifetime::Opposite => db.entry(key).and_then(|entry| entry.expires_ms),
            _ => given_ms,
        };
        put(db, key, value, expires_ms);
        if given_ms.is_some() {
            db.notify(Class::Generic, "expire", key);
        }
    }
    Ok(())
}

fn strlen(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    reply.count(db.string(args[1])?.map_or(0, Text::len));
    Ok(())
}

fn getrange(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let first = integer(args[2])?;
    let last = integer(args[3])?;
    let text = db.string(args[1])?.unwrap_or(Text::from(&[][..]));
    let len = text.len() as i64;
    let position = |index: i64| if index < 0 { index + len } else { index }.clamp(0, len) as usize;
    let start = position(first);
    let end = if last < first && first < 0 { start } else { (position(last) + 1).clamp(start, text.len()) };
    db.spend_bytes(end - start)?;
    if !reply.is_full() {
        reply.bulk(&text.range(start..end));
    }
    Ok(())
}

/// Overwrites part of a string, which has the length `len` or is absent. Returns its new length.
pub(super) fn write_range(
    db: &mut Database,
    key: &[u8],
    len: Option<usize>,
    offset: usize,
    bytes: &[u8],
) -> Result<usize> {
    let end = offset.saturating_add(bytes.len());
    if end > MAX_BULK_BYTES {
        return Err("ERR string exceeds maximum allowed size (proto-max-bulk-len)".into());
    }
    if end as u64 > db.conditions.memory_limit {
        return Err(OUT_OF_MEMORY);
    }
    db.reserve(offset.saturating_sub(len.unwrap_or(0)), None)?;
    if len.is_none() {
        db.write(key, Edit::Put { value: b"", expires_ms: None });
    }
    db.write(key, Edit::SetRange { offset, bytes });
    Ok(end.max(len.unwrap_or(0)))
}

fn setrange(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let offset = usize::try_from(integer(args[2])?).map_err(|_| "ERR offset is out of range")?;
    let len = db.string(args[1])?.map(Text::len);
    reply.count(if args[3].is_empty() {
        len.unwrap_or(0)
    } else {
        write_range(db, args[1], len, offset, args[3])
            .inspect(|_| db.notify(Class::String, "setrange", args[1]))?
    });
    Ok(())
}

fn append(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let len = db.string(args[1])?.map(Text::len);
    reply.count(write_range(db, args[1], len, len.unwrap_or(0), args[2])?);
    db.notify(Class::String, "append", args[1]);
    Ok(())
}

fn add(db: &mut Database, key: &[u8], increment: i64, reply: &mut Reply) -> Result {
    let (text, expires_ms) = expiring_string(db, key)?;
    let old = text.map_or(Ok(0), |text| integer(text.as_slice().ok_or(NOT_INTEGER)?))?;
    let sum = old.checked_add(increment).ok_or("ERR increment or decrement would overflow")?;
    db.write(key, Edit::Put { value: &Decimal::new(sum), expires_ms });
    db.notify(Class::String, "incrby", key);
    reply.integer(sum);
    Ok(())
}

fn decrby(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    add(db, args[1], integer(args[2])?.checked_neg().ok_or("ERR decrement would overflow")?, reply)
}

fn incrbyfloat(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let (text, expires_ms) = expiring_string(db, args[1])?;
    let old = text.map_or(Some(&b"0"[..]), Text::as_slice).ok_or(NOT_FLOAT)?;
    db.spend(LongDouble::work(old) + LongDouble::work(args[2]))?;
    let (old, increment) = LongDouble::parse(old).zip(LongDouble::parse(args[2])).ok_or(NOT_FLOAT)?;
    let sum = old.checked_add(increment).ok_or("ERR increment would produce NaN or Infinity")?.to_text();
    db.write(args[1], Edit::Put { value: sum.as_bytes(), expires_ms });
    db.notify(Class::String, "incrbyfloat", args[1]);
    reply.bulk(sum.as_bytes());
    Ok(())
}
