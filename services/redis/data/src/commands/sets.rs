//! The commands of sets, except for their [algebra](super::algebra).

use alloc::vec::Vec;

use quorate_resp::Reply;
use quorate_table::Edit;
use quorate_table::Type::Set;

use super::collection::{Collection, Shape, WRITE_WORK, all, get, get_many, len, remove, scan};
use super::picks::{distinct, pick};
use crate::args::at_least;
use crate::command::flags::*;
use crate::command::{Args, Command, Keys, ONE_KEY, data};
use crate::database::{Class, Database};
use crate::error::{Result, SYNTAX};

pub(super) static COMMANDS: &[Command] = &[
    data("sadd", -3, WRITE | DENY_OOM | FAST, ONE_KEY, sadd),
    data("srem", -3, WRITE | FAST, ONE_KEY, |db, args, reply| remove(db, args, reply, Set)),
    data("smove", 4, WRITE | FAST, Keys::Range(1, 2, 1), smove),
    data("spop", -2, WRITE | FAST, ONE_KEY, spop),
    data("scard", 2, READ | FAST, ONE_KEY, |db, args, reply| len(db, args, reply, Set)),
    data("sismember", 3, READ | FAST, ONE_KEY, |db, args, reply| get(db, args, reply, Set)),
    data("smismember", -3, READ | FAST, ONE_KEY, |db, args, reply| get_many(db, args, reply, Set)),
    data("smembers", 2, READ, ONE_KEY, |db, args, reply| all(db, args, reply, Set, Shape::Set)),
    data("srandmember", -2, READ, ONE_KEY, |db, args, reply| pick(db, args, reply, Set)),
    data("sscan", -3, READ, ONE_KEY, |db, args, reply| scan(db, args, reply, Set)),
];

/// Adds `members` to the set at `key`, which is created if needed. Returns how many of them are new.
fn add(db: &mut Database, key: &[u8], members: Args) -> Result<usize> {
    db.create_if_absent(key, Set);
    let mut added = 0;
    for member in members {
        if db.set(key)?.is_some_and(|set| !set.contains(member)) {
            db.write(key, Edit::AddMember(member));
            added += 1;
        }
    }
    if added > 0 {
        db.notify(Class::Set, "sadd", key);
    }
    Ok(added)
}

fn sadd(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    db.spend(args[2..].len() * WRITE_WORK)?;
    reply.count(add(db, args[1], &args[2..])?);
    Ok(())
}

fn smove(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let is_member = match db.set(args[1])? {
        Some(source) => db.set(args[2]).map(|_| source.contains(args[3]))?,
        None => false,
    };
    if is_member && args[1] != args[2] {
        db.write(args[1], Edit::RemoveMember(args[3]));
        db.delete_if_empty(args[1]);
        db.notify_removal(Class::Set, "srem", args[1]);
        add(db, args[2], &args[3..])?;
    }
    reply.integer(is_member.into());
    Ok(())
}

/// Reads the optional count of `SPOP`, `ZPOPMIN` and `ZPOPMAX`.
pub(super) fn pop_count(args: Args) -> Result<Option<usize>> {
    match args[2..] {
        [] => Ok(None),
        [count] => Ok(Some(at_least(count, 0, "ERR value is out of range, must be positive")? as usize)),
        _ => Err(SYNTAX),
    }
}

fn spop(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let count = pop_count(args)?;
    let set = Collection(db.source_of_pop(args[1], Set)?);
    let picked = distinct(db, set, count.unwrap_or(1))?;
    db.spend(picked.len() * WRITE_WORK)?;
    match count {
        Some(_) => reply.set(picked.len()),
        None if set.len() == 0 => reply.null(),
        None => {}
    }
    let takes_all = (1..=picked.len()).contains(&set.len());
    let mut members = Vec::new();
    for element in picked {
        Shape::Set.reply_with_one(db, Some(element), reply)?;
        members.extend((!takes_all).then(|| element.name.to_vec()));
    }
    members.iter().for_each(|member| db.write(args[1], Edit::RemoveMember(member)));
    if takes_all {
        db.write(args[1], Edit::Delete);
    }
    if takes_all || !members.is_empty() {
        db.notify_removal(Class::Set, "spop", args[1]);
    }
    Ok(())
}
