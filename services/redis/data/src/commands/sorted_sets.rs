//! Sorted sets, except for their [ranges](super::sorted_ranges) and [algebra](super::algebra).

use alloc::vec::Vec;

use quorate_resp::Reply;
use quorate_table::Type::SortedSet;
use quorate_table::{Edit, Value};

use super::collection::{Shape, WRITE_WORK, get, get_many, len, remove, scan};
use super::multi_pop::MultiPop;
use super::picks::pick;
use super::sets::pop_count;
use super::sorted_ranges::{Selection, remove_ranks};
use crate::args::{double, is, keyword, timeout_seconds};
use crate::command::flags::*;
use crate::command::{Args, Command, Keys, ONE_KEY, data};
use crate::database::{Class, Database};
use crate::error::{Block, Error, Result, SYNTAX};

const ADD: u32 = WRITE | DENY_OOM | FAST;
const WAIT: u32 = WRITE | BLOCKING;
const BEFORE_TIMEOUT: Keys = Keys::Range(1, -2, 1);

pub(super) static COMMANDS: &[Command] = &[
    data("zadd", -4, ADD, ONE_KEY, |db, args, reply| zadd(db, args, reply, false)),
    data("zincrby", 4, ADD, ONE_KEY, |db, args, reply| zadd(db, args, reply, true)),
    data("zrem", -3, WRITE | FAST, ONE_KEY, |db, args, reply| remove(db, args, reply, SortedSet)),
    data("zcard", 2, READ | FAST, ONE_KEY, |db, args, reply| len(db, args, reply, SortedSet)),
    data("zscore", 3, READ | FAST, ONE_KEY, |db, args, reply| get(db, args, reply, SortedSet)),
    data("zmscore", -3, READ | FAST, ONE_KEY, |db, args, reply| get_many(db, args, reply, SortedSet)),
    data("zrank", -3, READ | FAST, ONE_KEY, |db, args, reply| rank(db, args, reply, false)),
    data("zrevrank", -3, READ | FAST, ONE_KEY, |db, args, reply| rank(db, args, reply, true)),
    data("zrandmember", -2, READ, ONE_KEY, |db, args, reply| pick(db, args, reply, SortedSet)),
    data("zscan", -3, READ, ONE_KEY, |db, args, reply| scan(db, args, reply, SortedSet)),
    data("zpopmin", -2, WRITE | FAST, ONE_KEY, |db, args, reply| zpop(db, args, reply, false)),
    data("zpopmax", -2, WRITE | FAST, ONE_KEY, |db, args, reply| zpop(db, args, reply, true)),
    data("bzpopmin", -3, WAIT | FAST, BEFORE_TIMEOUT, |db, args, reply| bzpop(db, args, reply, false)),
    data("bzpopmax", -3, WAIT | FAST, BEFORE_TIMEOUT, |db, args, reply| bzpop(db, args, reply, true)),
    data("zmpop", -4, WRITE, Keys::Counted { at: 1, has_target: false }, zmpop),
    data("bzmpop", -5, WAIT, Keys::Counted { at: 2, has_target: false }, zmpop),
];

#[derive(Clone, Copy, Default)]
pub(super) struct AddOptions {
    pub only_new: bool,
    pub only_existing: bool,
    pub only_greater: bool,
    pub only_less: bool,
    pub counts_changed: bool,
    /// The option `INCR`. It allows only one member, because adding to a score can fail with NaN.
    pub increments: bool,
}

impl AddOptions {
    fn check(self, members: usize) -> Result {
        if self.only_new && self.only_existing {
            Err("ERR XX and NX options at the same time are not compatible".into())
        } else if u8::from(self.only_new) + u8::from(self.only_greater) + u8::from(self.only_less) > 1 {
            Err("ERR GT, LT, and/or NX options at the same time are not compatible".into())
        } else if self.increments && members > 1 {
            Err("ERR INCR option supports a single increment-element pair".into())
        } else {
            Ok(())
        }
    }

    /// Returns the score that a member gets, unless the options forbid it.
    fn new_score(self, old: Option<f64>, given: f64) -> Result<Option<f64>> {
        let Some(old) = old else { return Ok((!self.only_existing).then_some(given)) };
        match if self.increments { old + given } else { given } {
            _ if self.only_new => Ok(None),
            new if new.is_nan() => Err("ERR resulting score is not a number (NaN)".into()),
            new if self.only_greater && new <= old || self.only_less && new >= old => Ok(None),
            new => Ok(Some(new)),
        }
    }

    /// Adds members or changes their scores, and replies as `ZADD` does.
    pub fn add(self, db: &mut Database, key: &[u8], members: &[(&[u8], f64)], reply: &mut Reply) -> Result {
        db.spend(members.len() * WRITE_WORK)?;
        let mut counted = 0;
        let mut has_changed = false;
        let mut new = None;
        for &(member, given) in members {
            let old = db.sorted_set(key)?.and_then(|set| set.score(member));
            new = self.new_score(old, given)?;
            if let Some(score) = new.filter(|_| new != old) {
                db.create_if_absent(key, SortedSet);
                db.write(key, Edit::SetScore { member, score });
                counted += usize::from(old.is_none() || self.counts_changed);
                has_changed = true;
            }
        }
        if has_changed {
            db.notify(Class::SortedSet, if self.increments { "zincr" } else { "zadd" }, key);
        }
        match new {
            _ if !self.increments => reply.count(counted),
            Some(score) => reply.double(score),
            None => reply.null(),
        }
        Ok(())
    }
}

fn zadd(db: &mut Database, args: Args, reply: &mut Reply, increments: bool) -> Result {
    let mut options = AddOptions { increments, ..AddOptions::default() };
    let mut words = &args[2..];
    while let [option, rest @ ..] = words {
        match &*keyword(option) {
            b"nx" => options.only_new = true,
            b"xx" => options.only_existing = true,
            b"gt" => options.only_greater = true,
            b"lt" => options.only_less = true,
            b"ch" => options.counts_changed = true,
            b"incr" => options.increments = true,
            _ => break,
        }
        words = rest;
    }
    let (pairs @ [_, ..], []) = words.as_chunks() else { return Err(SYNTAX) };
    options.check(pairs.len())?;
    let members: Result<Vec<_>> = pairs.iter().map(|&[score, member]| Ok((member, double(score)?))).collect();
    options.add(db, args[1], &members?, reply)
}

fn rank(db: &Database, args: Args, reply: &mut Reply, is_reversed: bool) -> Result {
    let has_score = match args[3..] {
        [] => false,
        [option] if is(option, "withscore") => true,
        [_] => return Err(SYNTAX),
        _ => return Err(Error::arity(if is_reversed { "zrevrank" } else { "zrank" })),
    };
    let rank = db
        .sorted_set(args[1])?
        .and_then(|set| set.rank(args[2]).map(|rank| if is_reversed { set.len() - 1 - rank } else { rank }));
    match rank {
        Some(rank) if has_score => {
            reply.array(2);
            reply.count(rank);
            get(db, &args[..3], reply, SortedSet)?;
        }
        Some(rank) => reply.count(rank),
        None if has_score => reply.null_array(),
        None => reply.null(),
    }
    Ok(())
}

/// If `many` is set, pops up to that number of members, and replies in that shape. Otherwise pops one member,
/// and replies with it and its score, without an array header.
fn pop(
    db: &mut Database,
    key: &[u8],
    is_max: bool,
    many: Option<(usize, Shape)>,
    reply: &mut Reply,
) -> Result {
    let set = match db.source_of_pop(key, SortedSet)? {
        Some(Value::SortedSet(set)) => Some(set),
        _ => None,
    };
    let popped = Selection::all(set, is_max).limited(0, many.map_or(1, |(count, _)| count));
    match many {
        Some((_, shape)) => shape.reply(db, popped.elements(), reply)?,
        None => Shape::WithScores.reply_with_one(db, popped.elements().next(), reply)?,
    }
    let ranks = popped.ranks;
    remove_ranks(db, key, ranks, if is_max { "zpopmax" } else { "zpopmin" })
}

fn zpop(db: &mut Database, args: Args, reply: &mut Reply, is_max: bool) -> Result {
    let count = pop_count(args)?;
    if count.is_none() && db.entry(args[1]).is_some() {
        reply.array(2);
        return pop(db, args[1], is_max, None, reply);
    }
    pop(db, args[1], is_max, Some((count.unwrap_or(0), Shape::WithScores)), reply)
}

/// Pops from the first key that exists, and puts that key in the reply. If none exists, the command may
/// block.
fn pop_any(db: &mut Database, args: Args, request: MultiPop, is_nested: bool, reply: &mut Reply) -> Result {
    let MultiPop { keys, is_from_back, count, timeout_ms } = request;
    if let Some(key) = args[keys.clone()].iter().find(|key| db.entry(key).is_some()) {
        reply.array(if is_nested { 2 } else { 3 });
        reply.bulk(key);
        return pop(db, key, is_from_back, is_nested.then_some((count as usize, Shape::NestedScores)), reply);
    }
    if let Some(timeout_ms) = timeout_ms.filter(|_| db.can_block) {
        let block = Block { kind: SortedSet, timeout_ms, keys, rewritten: None, wakes_on_delete: false };
        return Err(Error::Block(block.into()));
    }
    reply.null_array();
    Ok(())
}

fn bzpop(db: &mut Database, args: Args, reply: &mut Reply, is_max: bool) -> Result {
    let keys = 1..args.len() - 1;
    let timeout_ms = Some(timeout_seconds(args[keys.end])?);
    pop_any(db, args, MultiPop { keys, is_from_back: is_max, count: 1, timeout_ms }, false, reply)
}

fn zmpop(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    pop_any(db, args, MultiPop::parse(args, is(args[0], "bzmpop"), ["min", "max"])?, true, reply)
}
