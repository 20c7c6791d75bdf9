//! The commands of hashes.

use quorate_algorithms::float::LongDouble;
use quorate_resp::{Decimal, Reply, parse_integer};
use quorate_table::Edit;
use quorate_table::Type::Hash;

use super::collection::{Collection, Shape, WRITE_SCANS, WRITE_WORK, all, get, get_many, len, remove, scan};
use super::field_expiry::{expiry_of, set_field};
use super::picks::pick;
use crate::args::{NOT_FLOAT, integer};
use crate::command::flags::*;
use crate::command::{Args, Command, ONE_KEY, data};
use crate::database::{Class, Database};
use crate::error::{Error, Result};

const ADD: u32 = WRITE | DENY_OOM | FAST;

pub(super) static COMMANDS: &[Command] = &[
    data("hset", -4, ADD, ONE_KEY, |db, args, reply| set(db, args, "hset").map(|added| reply.count(added))),
    data("hmset", -4, ADD, ONE_KEY, |db, args, reply| set(db, args, "hmset").map(|_| reply.ok())),
    data("hsetnx", 4, ADD, ONE_KEY, hsetnx),
    data("hincrby", 4, ADD, ONE_KEY, hincrby),
    data("hincrbyfloat", 4, ADD, ONE_KEY, hincrbyfloat),
    data("hdel", -3, WRITE | FAST, ONE_KEY, |db, args, reply| remove(db, args, reply, Hash)),
    data("hget", 3, READ | FAST, ONE_KEY, |db, args, reply| get(db, args, reply, Hash)),
    data("hmget", -3, READ | FAST, ONE_KEY, |db, args, reply| get_many(db, args, reply, Hash)),
    data("hlen", 2, READ | FAST, ONE_KEY, |db, args, reply| len(db, args, reply, Hash)),
    data("hexists", 3, READ | FAST, ONE_KEY, hexists),
    data("hstrlen", 3, READ | FAST, ONE_KEY, hstrlen),
    data("hkeys", 2, READ, ONE_KEY, |db, args, reply| all(db, args, reply, Hash, Shape::Names)),
    data("hvals", 2, READ, ONE_KEY, |db, args, reply| all(db, args, reply, Hash, Shape::Values)),
    data("hgetall", 2, READ, ONE_KEY, |db, args, reply| all(db, args, reply, Hash, Shape::Map)),
    data("hrandfield", -2, READ, ONE_KEY, |db, args, reply| pick(db, args, reply, Hash)),
    data("hscan", -3, READ, ONE_KEY, |db, args, reply| scan(db, args, reply, Hash)),
];

/// Returns the value of the field `args[2]` in the hash at the key `args[1]`.
fn read_field<'a>(db: &'a Database, args: Args) -> Result<Option<&'a [u8]>> {
    Ok(db.hash(args[1])?.and_then(|hash| hash.get(args[2])))
}

/// Sets the field `args[2]`, which keeps its time of expiry.
fn write_field(db: &mut Database, args: Args, value: &[u8], event: &str) {
    db.create_if_absent(args[1], Hash);
    set_field(db, args[1], args[2], value, expiry_of(db, args[1], args[2]));
    db.notify(Class::Hash, event, args[1]);
}

/// Stores the field-value pairs of `args[2..]` in the hash `args[1]`. Returns how many fields are new.
fn set(db: &mut Database, args: Args, command: &str) -> Result<usize> {
    let (pairs, []) = args[2..].as_chunks() else { return Err(Error::arity(command)) };
    let old = Collection::of(db, args[1], Hash)?;
    let old_len = old.len();
    db.spend_scans(old.packed_fields_with(pairs.len()), pairs.len() * WRITE_SCANS)?;
    db.spend(pairs.len() * WRITE_WORK)?;
    db.create_if_absent(args[1], Hash);
    pairs.iter().for_each(|[field, value]| db.write(args[1], Edit::SetField { field, value }));
    db.notify(Class::Hash, "hset", args[1]);
    Ok(Collection::of(db, args[1], Hash)?.len() - old_len)
}

fn hsetnx(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let is_absent = read_field(db, args)?.is_none();
    if is_absent {
        write_field(db, args, args[3], "hset");
    }
    reply.integer(is_absent.into());
    Ok(())
}

fn hincrby(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let increment = integer(args[3])?;
    let old =
        read_field(db, args)?.map_or(Some(0), parse_integer).ok_or("ERR hash value is not an integer")?;
    let sum = old.checked_add(increment).ok_or("ERR increment or decrement would overflow")?;
    write_field(db, args, &Decimal::new(sum), "hincrby");
    reply.integer(sum);
    Ok(())
}

fn hincrbyfloat(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let parse = |text| db.spend(LongDouble::work(text)).map(|()| LongDouble::parse(text));
    let increment = parse(args[3])?.ok_or(NOT_FLOAT)?;
    if !increment.is_finite() {
        return Err("ERR value is NaN or Infinity".into());
    }
    let old = read_field(db, args)?.unwrap_or(b"0");
    db.spend_bytes(old.len())?;
    let old = parse(old)?.ok_or("ERR hash value is not a float")?;
    let sum = old.checked_add(increment).ok_or("ERR increment would produce NaN or Infinity")?.to_text();
    write_field(db, args, sum.as_bytes(), "hincrbyfloat");
    reply.bulk(sum.as_bytes());
    Ok(())
}

fn hexists(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    reply.integer(read_field(db, args)?.is_some().into());
    Ok(())
}

fn hstrlen(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    reply.count(read_field(db, args)?.map_or(0, <[u8]>::len));
    Ok(())
}
