//! The commands that read, count, store or remove a range of a sorted set.

use alloc::boxed::Box;
use core::ops::Range;

use quorate_resp::Reply;
use quorate_table::{Edit, SortedSet, Type};

use self::By::{Lex, Rank, Score};
use self::Form::{Ascending, Descending, General, Store};
use super::collection::{Element, Elements, NewSet, Shape, WRITE_WORK};
use crate::args::{Options, index_range, integer, lenient_double};
use crate::command::flags::*;
use crate::command::{Args, Command, Keys, ONE_KEY, data};
use crate::database::{Class, Database};
use crate::error::{Error, Result, SYNTAX};

const LIMIT_BY_RANK: Error =
    Error::text("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX");
const SCORES_BY_LEX: Error =
    Error::text("ERR syntax error, WITHSCORES not supported in combination with BYLEX");

pub(super) static COMMANDS: &[Command] = &[
    data("zrange", -4, READ, ONE_KEY, |db, args, reply| range(db, args, reply, General)),
    data("zrangestore", -5, WRITE | DENY_OOM, Keys::Range(1, 2, 1), |db, args, reply| {
        range(db, args, reply, Store)
    }),
    data("zrangebyscore", -4, READ, ONE_KEY, |db, args, reply| range(db, args, reply, Ascending(Score))),
    data("zrangebylex", -4, READ, ONE_KEY, |db, args, reply| range(db, args, reply, Ascending(Lex))),
    data("zrevrange", -4, READ, ONE_KEY, |db, args, reply| range(db, args, reply, Descending(Rank))),
    data("zrevrangebyscore", -4, READ, ONE_KEY, |db, args, reply| range(db, args, reply, Descending(Score))),
    data("zrevrangebylex", -4, READ, ONE_KEY, |db, args, reply| range(db, args, reply, Descending(Lex))),
    data("zcount", 4, READ | FAST, ONE_KEY, |db, args, reply| count(db, args, reply, Score)),
    data("zlexcount", 4, READ | FAST, ONE_KEY, |db, args, reply| count(db, args, reply, Lex)),
    data("zremrangebyrank", 4, WRITE, ONE_KEY, |db, args, reply| remove(db, args, reply, Rank)),
    data("zremrangebyscore", 4, WRITE, ONE_KEY, |db, args, reply| remove(db, args, reply, Score)),
    data("zremrangebylex", 4, WRITE, ONE_KEY, |db, args, reply| remove(db, args, reply, Lex)),
];

#[derive(Clone, Copy, PartialEq)]
enum By {
    Rank,
    Score,
    Lex,
}

/// The syntax of a range command. `ZRANGE` and `ZRANGESTORE` take the direction and the kind of bounds as
/// options; older commands, such as `ZREVRANGEBYSCORE`, fix both by their name.
#[derive(Clone, Copy, PartialEq)]
enum Form {
    General,
    Store,
    Ascending(By),
    Descending(By),
}

/// Converts the bound `word`, such as `(1.5` or `[abc`, into the rank at which the range starts or ends.
fn boundary(set: Option<SortedSet>, by: By, word: &[u8], is_end: bool) -> Result<usize> {
    let passes_equal = word.starts_with(b"(") != is_end;
    let find =
        |is_before: &mut dyn FnMut(f64, &[u8]) -> bool| set.map_or(0, |it| it.partition_point(is_before));
    match (by, word) {
        (Score, [b'(', bound @ ..] | bound) => {
            let bound = lenient_double(bound).ok_or("ERR min or max is not a float")?;
            Ok(find(&mut |score, _| score < bound || passes_equal && score == bound))
        }
        (_, b"-") => Ok(0),
        (_, b"+") => Ok(set.map_or(0, SortedSet::len)),
        (_, [b'(' | b'[', bound @ ..]) => {
            Ok(find(&mut |_, name| name < bound || passes_equal && name == bound))
        }
        _ => Err("ERR min or max not valid string range item".into()),
    }
}

/// A range of ascending ranks of a sorted set, and the direction in which it is read.
pub(super) struct Selection<'a> {
    set: Option<SortedSet<'a>>,
    pub ranks: Range<usize>,
    is_reversed: bool,
}

impl<'a> Selection<'a> {
    pub fn all(set: Option<SortedSet<'a>>, is_reversed: bool) -> Self {
        Selection { set, ranks: 0..set.map_or(0, SortedSet::len), is_reversed }
    }

    /// Reads a key and two bounds. A wrong bound is reported before a wrong type.
    fn parse(db: &'a Database, words: Args, by: By, is_reversed: bool) -> Result<Self> {
        let found = db.sorted_set(words[0]);
        let all = Selection::all(*found.as_ref().unwrap_or(&None), is_reversed);
        if by == Rank {
            let positions = index_range(integer(words[1])?, integer(words[2])?, all.ranks.len());
            return found.map(|_| all.limited(positions.start, positions.len()));
        }
        let start = boundary(all.set, by, words[1 + usize::from(is_reversed)], false)?;
        let end = boundary(all.set, by, words[2 - usize::from(is_reversed)], true)?;
        found.map(|_| Selection { ranks: start..end.max(start), ..all })
    }

    pub fn limited(self, offset: usize, count: usize) -> Self {
        let offset = offset.min(self.ranks.len());
        let count = count.min(self.ranks.len() - offset);
        let start =
            if self.is_reversed { self.ranks.end - offset - count } else { self.ranks.start + offset };
        Selection { ranks: start..start + count, ..self }
    }

    pub fn elements(&self) -> Elements<'a> {
        match self.set.map(|set| set.range(self.ranks.clone()).map(Element::scored)) {
            Some(elements) if self.is_reversed => Box::new(elements.rev()),
            Some(elements) => Box::new(elements),
            None => Box::new(core::iter::empty()),
        }
    }
}

fn range(db: &mut Database, args: Args, reply: &mut Reply, form: Form) -> Result {
    let words = &args[1 + usize::from(form == Store)..];
    let takes_mode = matches!(form, General | Store);
    let mut by = if let Ascending(by) | Descending(by) = form { by } else { Rank };
    let mut is_reversed = matches!(form, Descending(_));
    let mut shape = Shape::Names;
    let mut limit = [0, -1];
    let mut options = Options(&words[3..]);
    while let Some(option) = options.keyword() {
        match &*option {
            b"withscores" if form != Store => shape = Shape::WithScores,
            b"limit" if options.0.len() >= 2 => limit = [options.integer()?, options.integer()?],
            b"rev" if takes_mode && !is_reversed => is_reversed = true,
            b"byscore" if takes_mode && by == Rank => by = Score,
            b"bylex" if takes_mode && by == Rank => by = Lex,
            _ => return Err(SYNTAX),
        }
    }
    let [offset, count] = match by {
        Rank if limit[1] != -1 => return Err(LIMIT_BY_RANK),
        Lex if shape == Shape::WithScores => return Err(SCORES_BY_LEX),
        Rank => [0, usize::MAX],
        Score | Lex => limit.map(|number| usize::try_from(number).unwrap_or(usize::MAX)),
    };
    let elements = Selection::parse(db, words, by, is_reversed)?.limited(offset, count).elements();
    match form {
        Store => {
            NewSet::new(db, args[1], Type::SortedSet, elements)?.store(db, args[1], "zrangestore", reply)
        }
        _ => shape.reply(db, elements, reply),
    }
}

fn count(db: &Database, args: Args, reply: &mut Reply, by: By) -> Result {
    reply.count(Selection::parse(db, &args[1..], by, false)?.ranks.len());
    Ok(())
}

fn remove(db: &mut Database, args: Args, reply: &mut Reply, by: By) -> Result {
    let ranks = Selection::parse(db, &args[1..], by, false)?.ranks;
    reply.count(ranks.len());
    remove_ranks(db, args[1], ranks, ["zremrangebyrank", "zremrangebyscore", "zremrangebylex"][by as usize])
}

/// Removes a range of ranks, all of which must exist, and charges the work to the call.
pub(super) fn remove_ranks(db: &mut Database, key: &[u8], ranks: Range<usize>, event: &str) -> Result {
    match db.sorted_set(key)? {
        Some(set) if ranks.len() == set.len() => db.write(key, Edit::Delete),
        Some(set) if !ranks.is_empty() => {
            db.spend(ranks.len() * WRITE_WORK)?;
            db.spend_bytes(set.range(ranks.clone()).map(|(member, _)| member.len()).sum())?;
            db.write(key, Edit::RemoveRanks { start: ranks.start, count: ranks.len() });
        }
        _ => return Ok(()),
    }
    db.notify_removal(Class::SortedSet, event, key);
    Ok(())
}
