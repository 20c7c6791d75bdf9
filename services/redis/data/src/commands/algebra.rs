//! Unions, intersections and differences of sets and of sorted sets.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Ordering;

use quorate_resp::{Reply, parse_integer};
use quorate_table::Type;

use self::Operation::{Difference, Intersection, Union};
use self::Output::{Count, Members, Store};
use super::collection::{Collection, Element, NewSet, Shape};
use crate::args::{Options, at_least, double, keyword};
use crate::command::flags::*;
use crate::command::{Args, Command, Keys, data};
use crate::database::Database;
use crate::error::{Error, Result, SYNTAX};

const ADD: u32 = WRITE | DENY_OOM;
const ALL: Keys = Keys::Range(1, -1, 1);
const COUNTED: Keys = Keys::Counted { at: 1, has_target: false };
const STORING: Keys = Keys::Counted { at: 2, has_target: true };

/// The cost of looking up one member and sorting it into the result. Reading one member costs 1.
const SEARCH_WORK: usize = 4;

pub(super) static SET_COMMANDS: &[Command] = &[
    data("sunion", -2, READ, ALL, |db, args, reply| plain(db, args, reply, Union, Members)),
    data("sinter", -2, READ, ALL, |db, args, reply| plain(db, args, reply, Intersection, Members)),
    data("sdiff", -2, READ, ALL, |db, args, reply| plain(db, args, reply, Difference, Members)),
    data("sunionstore", -3, ADD, ALL, |db, args, reply| plain(db, args, reply, Union, Store)),
    data("sinterstore", -3, ADD, ALL, |db, args, reply| plain(db, args, reply, Intersection, Store)),
    data("sdiffstore", -3, ADD, ALL, |db, args, reply| plain(db, args, reply, Difference, Store)),
    data("sintercard", -3, READ, COUNTED, sintercard),
];

pub(super) static SORTED_SET_COMMANDS: &[Command] = &[
    data("zunion", -3, READ, COUNTED, |db, args, reply| sorted(db, args, reply, Union, Members)),
    data("zinter", -3, READ, COUNTED, |db, args, reply| sorted(db, args, reply, Intersection, Members)),
    data("zdiff", -3, READ, COUNTED, |db, args, reply| sorted(db, args, reply, Difference, Members)),
    data("zunionstore", -4, ADD, STORING, |db, args, reply| sorted(db, args, reply, Union, Store)),
    data("zinterstore", -4, ADD, STORING, |db, args, reply| sorted(db, args, reply, Intersection, Store)),
    data("zdiffstore", -4, ADD, STORING, |db, args, reply| sorted(db, args, reply, Difference, Store)),
    data("zintercard", -3, READ, COUNTED, |db, args, reply| sorted(db, args, reply, Intersection, Count)),
];

#[derive(Clone, Copy, PartialEq)]
enum Operation {
    Union,
    Intersection,
    Difference,
}

#[derive(Clone, Copy, PartialEq)]
enum Output {
    Members,
    Store,
    Count,
}

struct Query<'a> {
    db: &'a Database,
    /// At least one set, each with its weight.
    sources: Vec<(Collection<'a>, f64)>,
    aggregate: fn(f64, f64) -> f64,
    /// An intersection stops once it has found this many members. 0 means no limit.
    limit: usize,
}

fn zero_if_nan(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

fn sum(total: f64, score: f64) -> f64 {
    zero_if_nan(total + score)
}

impl<'a> Query<'a> {
    /// Each key must have the type `kind`, or be a set. Repeated keys are dropped unless scores are combined.
    /// One repetition of the first key is kept, because a difference may subtract that key from itself.
    fn new(db: &'a Database, keys: Args, kind: Type, combines_scores: bool) -> Result<Self> {
        let mut seen = BTreeSet::new();
        let others = keys.iter().skip(1).filter(|key| combines_scores || seen.insert(**key));
        let mut sources = Vec::new();
        for key in keys.iter().take(1).chain(others) {
            sources
                .push((Collection::of(db, key, kind).or_else(|_| Collection::of(db, key, Type::Set))?, 1.0));
        }
        Ok(Query { db, sources, aggregate: sum, limit: 0 })
    }

    fn run(mut self, operation: Operation) -> Result<Vec<Element<'a>>> {
        if operation != Difference {
            // Redis also adds scores in this order, which decides how they are rounded.
            self.sources.sort_by_key(|(set, _)| set.len());
        }
        let scores = match operation {
            Intersection => return self.intersection(),
            Union => self.union(&self.sources)?,
            Difference => self.difference()?,
        };
        Ok(scores.into_iter().map(Element::scored).collect())
    }

    fn spend(&self, member: &[u8]) -> Result {
        self.db.spend(SEARCH_WORK).and(self.db.spend_bytes(member.len()))
    }

    fn intersection(&self) -> Result<Vec<Element<'a>>> {
        let (smallest, weight) = self.sources[0];
        let mut found = Vec::new();
        'members: for Element { name, score, .. } in smallest.iter() {
            self.spend(name)?;
            let mut total = zero_if_nan(score * weight);
            for (set, weight) in &self.sources[1..] {
                self.spend(name)?;
                let Some(other) = set.get(name) else { continue 'members };
                total = (self.aggregate)(total, other.score * weight);
            }
            found.push(Element::scored((name, total)));
            if found.len() == self.limit {
                break;
            }
        }
        Ok(found)
    }

    fn union(&self, sources: &[(Collection<'a>, f64)]) -> Result<BTreeMap<&'a [u8], f64>> {
        let mut totals = BTreeMap::new();
        for (set, weight) in sources {
            for Element { name, score, .. } in set.iter() {
                self.spend(name)?;
                let score = zero_if_nan(score * weight);
                totals.entry(name).and_modify(|it| *it = (self.aggregate)(*it, score)).or_insert(score);
            }
        }
        Ok(totals)
    }

    /// Returns the first set minus all the others. Each subtraction iterates over its smaller operand, so
    /// that neither many sets nor large ones multiply the work.
    fn difference(&self) -> Result<BTreeMap<&'a [u8], f64>> {
        let mut kept = self.union(&self.sources[..1])?;
        for (set, _) in &self.sources[1..] {
            if set.len() < kept.len() {
                for Element { name, .. } in set.iter() {
                    self.spend(name)?;
                    kept.remove(name);
                }
            } else {
                kept.keys().try_for_each(|name| self.spend(name))?;
                kept.retain(|name, _| set.get(name).is_none());
            }
        }
        Ok(kept)
    }
}

fn plain(db: &mut Database, args: Args, reply: &mut Reply, operation: Operation, output: Output) -> Result {
    let keys = &args[1 + usize::from(output == Store)..];
    let mut found = Query::new(db, keys, Type::Set, false)?.run(operation)?;
    if output == Store {
        let event = ["sunionstore", "sinterstore", "sdiffstore"][operation as usize];
        return NewSet::new(db, args[1], Type::Set, Box::new(found.into_iter()))?
            .store(db, args[1], event, reply);
    }
    // No order is promised, but applications have come to rely on Redis's order for small sets of integers.
    if found.iter().all(|member| parse_integer(member.name).is_some()) {
        sort(&mut found, |a, b| parse_integer(a.name).cmp(&parse_integer(b.name)));
    }
    Shape::Set.reply(db, Box::new(found.into_iter()), reply)
}

fn sort(elements: &mut [Element], compare: fn(&Element, &Element) -> Ordering) {
    elements.sort_unstable_by(compare);
}

fn read_limit(options: &mut Options) -> Result<usize> {
    Ok(at_least(options.value()?, 0, "ERR LIMIT can't be negative")? as usize)
}

fn sintercard(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let count = at_least(args[1], 1, "ERR numkeys should be greater than 0")? as usize;
    let mut options = Options(&args[2..]);
    let keys =
        options.0.split_off(..count).ok_or("ERR Number of keys can't be greater than number of args")?;
    let mut limit = 0;
    while let Some(option) = options.keyword() {
        match &*option {
            b"limit" => limit = read_limit(&mut options)?,
            _ => return Err(SYNTAX),
        }
    }
    reply.count(Query { limit, ..Query::new(db, keys, Type::Set, false)? }.run(Intersection)?.len());
    Ok(())
}

fn sorted(db: &mut Database, args: Args, reply: &mut Reply, operation: Operation, output: Output) -> Result {
    let mut options = Options(&args[1 + usize::from(output == Store)..]);
    let Ok(count @ 1..) = usize::try_from(options.integer()?) else {
        return Err(Error::quoting(
            "ERR at least 1 input key is needed for '",
            &keyword(args[0]),
            "' command",
        ));
    };
    let combines_scores = operation != Difference && output != Count;
    let mut query =
        Query::new(db, options.0.split_off(..count).ok_or(SYNTAX)?, Type::SortedSet, combines_scores)?;
    let mut shape = Shape::Names;
    while let Some(option) = options.keyword() {
        match &*option {
            b"weights" if combines_scores && options.0.len() >= count => {
                for (_, weight) in &mut query.sources {
                    *weight = double(options.value()?).map_err(|_| "ERR weight value is not a float")?;
                }
            }
            b"aggregate" if combines_scores => {
                query.aggregate = match &*keyword(options.value()?) {
                    b"sum" => sum,
                    b"min" => |least, score| if score < least { score } else { least },
                    b"max" => |most, score| if score > most { score } else { most },
                    _ => return Err(SYNTAX),
                }
            }
            b"withscores" if output == Members => shape = Shape::WithScores,
            b"limit" if output == Count => query.limit = read_limit(&mut options)?,
            _ => return Err(SYNTAX),
        }
    }
    let mut found = query.run(operation)?;
    if output != Count {
        sort(
            &mut found,
            |a, b| if a.score == b.score { a.name.cmp(b.name) } else { a.score.total_cmp(&b.score) },
        );
    }
    let event = ["zunionstore", "zinterstore", "zdiffstore"][operation as usize];
    match output {
        Members => shape.reply(db, Box::new(found.into_iter()), reply)?,
        Store => NewSet::new(db, args[1], Type::SortedSet, Box::new(found.into_iter()))?
            .store(db, args[1], event, reply)?,
        Count => reply.count(found.len()),
    }
    Ok(())
}
