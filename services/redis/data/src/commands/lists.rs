//! Lists, with their blocking commands.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::Range;

use quorate_resp::Reply;
use quorate_table::{Edit, List, Type, Value};

use self::End::{Left, Right};
use super::multi_pop::MultiPop;
use crate::args::{Options, at_least, index_range, integer, integer_in, is, keyword, timeout_seconds};
use crate::command::flags::*;
use crate::command::{Args, Command, Keys, ONE_KEY, data};
use crate::database::{Class, Database};
use crate::error::{Block, Error, Result, SYNTAX};

const ADDS: u32 = WRITE | DENY_OOM;
const TWO_KEYS: Keys = Keys::Range(1, 2, 1);
const BEFORE_TIMEOUT: Keys = Keys::Range(1, -2, 1);
const WORK_PER_EDIT: usize = 8;

const PUSH_EVENTS: [&str; 2] = ["lpush", "rpush"];
const POP_EVENTS: [&str; 2] = ["lpop", "rpop"];

const ZERO_RANK: Error = Error::text(
    "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to \
     start from the end of the list",
);

pub(super) static COMMANDS: &[Command] = &[
    data("lpush", -3, ADDS | FAST, ONE_KEY, |db, args, reply| push(db, args, Left, true, reply)),
    data("rpush", -3, ADDS | FAST, ONE_KEY, |db, args, reply| push(db, args, Right, true, reply)),
    data("lpushx", -3, ADDS | FAST, ONE_KEY, |db, args, reply| push(db, args, Left, false, reply)),
    data("rpushx", -3, ADDS | FAST, ONE_KEY, |db, args, reply| push(db, args, Right, false, reply)),
    data("lpop", -2, WRITE | FAST, ONE_KEY, |db, args, reply| pop(db, args, Left, reply)),
    data("rpop", -2, WRITE | FAST, ONE_KEY, |db, args, reply| pop(db, args, Right, reply)),
    data("blpop", -3, WRITE | BLOCKING, BEFORE_TIMEOUT, |db, args, reply| pop_any(db, args, Left, reply)),
    data("brpop", -3, WRITE | BLOCKING, BEFORE_TIMEOUT, |db, args, reply| pop_any(db, args, Right, reply)),
    data("lmpop", -4, WRITE, Keys::Counted { at: 1, has_target: false }, pop_many),
    data("blmpop", -5, WRITE | BLOCKING, Keys::Counted { at: 2, has_target: false }, pop_many),
    data("rpoplpush", 3, ADDS, TWO_KEYS, move_element),
    data("brpoplpush", 4, ADDS | BLOCKING, TWO_KEYS, move_element),
    data("lmove", 5, ADDS, TWO_KEYS, move_element),
    data("blmove", 6, ADDS | BLOCKING, TWO_KEYS, move_element),
    data("llen", 2, READ | FAST, ONE_KEY, |db, args, reply| length(db, args[1]).map(|len| reply.count(len))),
    data("lindex", 3, READ, ONE_KEY, get),
    data("lrange", 4, READ, ONE_KEY, range),
    data("lpos", -3, READ, ONE_KEY, positions),
    data("lset", 4, ADDS, ONE_KEY, set),
    data("linsert", 5, ADDS, ONE_KEY, insert),
    data("lrem", 4, WRITE, ONE_KEY, remove),
    data("ltrim", 4, WRITE, ONE_KEY, trim),
];

#[derive(Clone, Copy, PartialEq)]
enum End {
    Left,
    Right,
}

impl End {
    fn parse(word: &[u8]) -> Result<End> {
        match &*keyword(word) {
            b"left" => Ok(Left),
            b"right" => Ok(Right),
            _ => Err(SYNTAX),
        }
    }

    fn of_sign(number: i64) -> End {
        if number < 0 { Right } else { Left }
    }

    /// Returns the lowest index of the `count` elements at this end of a list of length `len`.
    fn start(self, count: usize, len: usize) -> usize {
        if self == Left { 0 } else { len - count }
    }

    /// Returns at most `count` elements with their indexes, from this end inwards.
    fn walk(self, list: List<'_>, count: usize) -> impl Iterator<Item = (usize, &[u8])> {
        let count = count.min(list.len());
        let start = self.start(count, list.len());
        let mut elements = (start..start + count).zip(list.range(start..start + count));
        core::iter::from_fn(move || if self == Left { elements.next() } else { elements.next_back() })
    }
}

fn length(db: &Database, key: &[u8]) -> Result<usize> {
    Ok(db.list(key)?.map_or(0, List::len))
}

/// Converts a client's limit to a `usize`. 0 means no limit, and becomes `usize::MAX`.
fn limit(number: u64) -> usize {
    if number == 0 { usize::MAX } else { number as usize }
}

fn write_element(db: &Database, element: &[u8], reply: &mut Reply) -> Result {
    db.spend_bytes(element.len()).map(|()| reply.bulk(element))
}

/// Returns `Error::Block` to wait for `keys`, unless `timeout_ms` is `None` or blocking is not allowed here.
fn wait(db: &Database, keys: Range<usize>, timeout_ms: Option<u64>) -> Result {
    let Some(timeout_ms) = timeout_ms.filter(|_| db.can_block) else { return Ok(()) };
    let block = Block { kind: Type::List, timeout_ms, keys, rewritten: None, wakes_on_delete: false };
    Err(Error::Block(Box::new(block)))
}

fn push(db: &mut Database, args: Args, end: End, creates: bool, reply: &mut Reply) -> Result {
    let mut len = length(db, args[1])?;
    if len > 0 || creates {
        db.spend(args.len() * WORK_PER_EDIT)?;
        db.create_if_absent(args[1], Type::List);
        for element in &args[2..] {
            db.write(args[1], Edit::InsertElement { index: end.start(0, len), element });
            len += 1;
        }
        db.notify(Class::List, PUSH_EVENTS[end as usize], args[1]);
    }
    reply.count(len);
    Ok(())
}

/// Pops one element, or with a count an array of them.
fn take(db: &mut Database, key: &[u8], end: End, wanted: Option<u64>, reply: &mut Reply) -> Result {
    let Some(Value::List(list)) = db.source_of_pop(key, Type::List)? else {
        match wanted {
            Some(_) => reply.null_array(),
            None => reply.null(),
        }
        return Ok(());
    };
    let len = list.len();
    let count = wanted.unwrap_or(1).min(len as u64) as usize;
    db.spend(count)?;
    if wanted.is_some() {
        reply.array(count);
    }
    end.walk(list, count).try_for_each(|(_, element)| write_element(db, element, reply))?;
    if count == len {
        db.write(key, Edit::Delete);
    } else if count > 0 {
        db.write(key, Edit::RemoveElements { start: end.start(count, len), count });
    }
    if count > 0 {
        db.notify_removal(Class::List, POP_EVENTS[end as usize], key);
    }
    Ok(())
}

/// Pops from the first list that exists, and puts its key in the reply. Returns false if none exists.
fn take_any(db: &mut Database, keys: Args, end: End, count: Option<u64>, reply: &mut Reply) -> Result<bool> {
    let Some(key) = keys.iter().find(|key| db.get(key).is_some()) else {
        reply.null_array();
        return Ok(false);
    };
    reply.array(2);
    reply.bulk(key);
    take(db, key, end, count, reply).map(|()| true)
}

fn pop(db: &mut Database, args: Args, end: End, reply: &mut Reply) -> Result {
    let count = match args[2..] {
        [] => None,
        [count] => Some(at_least(count, 0, "ERR value is out of range, must be positive")?),
        _ => return Err(Error::arity(if end == Left { "lpop" } else { "rpop" })),
    };
    take(db, args[1], end, count, reply)
}

fn pop_any(db: &mut Database, args: Args, end: End, reply: &mut Reply) -> Result {
    let keys = 1..args.len() - 1;
    let timeout_ms = Some(timeout_seconds(args[keys.end])?);
    if take_any(db, &args[keys.clone()], end, None, reply)? { Ok(()) } else { wait(db, keys, timeout_ms) }
}

fn pop_many(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let MultiPop { keys, is_from_back, count, timeout_ms } =
        MultiPop::parse(args, is(args[0], "blmpop"), ["left", "right"])?;
    let end = if is_from_back { Right } else { Left };
    let is_served = take_any(db, &args[keys.clone()], end, Some(count), reply)?;
    if is_served { Ok(()) } else { wait(db, keys, timeout_ms) }
}

fn move_element(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let (from, to, timeout) = match &args[3..] {
        [from, to, timeout @ ..] => (End::parse(from)?, End::parse(to)?, timeout),
        timeout => (Right, Left, timeout),
    };
    let timeout_ms = timeout.first().map(|word| timeout_seconds(word)).transpose()?;
    let Some((start, element)) = db.list(args[1])?.and_then(|list| from.walk(list, 1).next()) else {
        reply.null();
        return wait(db, 1..2, timeout_ms);
    };
    let index = to.start(0, length(db, args[2])? - usize::from(args[1] == args[2]));
    write_element(db, element, reply)?;
    let element = element.to_vec();
    db.write(args[1], Edit::RemoveElements { start, count: 1 });
    db.create_if_absent(args[2], Type::List);
    db.write(args[2], Edit::InsertElement { index, element: &element });
    db.delete_if_empty(args[1]);
    db.notify(Class::List, PUSH_EVENTS[to as usize], args[2]);
    db.notify_removal(Class::List, POP_EVENTS[from as usize], args[1]);
    Ok(())
}

fn index_in(list: List, word: &[u8]) -> Result<Option<usize>> {
    integer(word).map(|index| index_range(index, index, list.len()).next())
}

fn get(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    if let Some(list) = db.list(args[1])?
        && let Some(element) = index_in(list, args[2])?.and_then(|index| list.get(index))
    {
        return write_element(db, element, reply);
    }
    reply.null();
    Ok(())
}

fn set(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let list = db.list(args[1])?.ok_or("ERR no such key")?;
    let index = index_in(list, args[2])?.ok_or("ERR index out of range")?;
    db.write(args[1], Edit::SetElement { index, element: args[3] });
    db.notify(Class::List, "lset", args[1]);
    reply.ok();
    Ok(())
}

fn range(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let range = index_range(integer(args[2])?, integer(args[3])?, length(db, args[1])?);
    db.spend(range.len())?;
    reply.array(range.len());
    let Some(list) = db.list(args[1])?.filter(|_| !reply.is_full()) else { return Ok(()) };
    list.range(range).try_for_each(|element| write_element(db, element, reply))
}

fn trim(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let kept = index_range(integer(args[2])?, integer(args[3])?, length(db, args[1])?);
    reply.ok();
    match length(db, args[1])? {
        0 => return Ok(()),
        _ if kept.is_empty() => db.write(args[1], Edit::Delete),
        len => {
            // Even if it removes nothing, this edit aborts the transactions that watch the key, as in Redis.
            db.write(args[1], Edit::RemoveElements { start: kept.end, count: len - kept.end });
            if kept.start > 0 {
                db.write(args[1], Edit::RemoveElements { start: 0, count: kept.start });
            }
        }
    }
    db.notify_removal(Class::List, "ltrim", args[1]);
    Ok(())
}

/// Searches the first `depth` elements from `end` for `wanted`. Returns the indexes of up to `count` matches.
fn find(
    db: &Database,
    key: &[u8],
    wanted: &[u8],
    end: End,
    count: usize,
    depth: usize,
) -> Result<Vec<usize>> {
    let mut found = Vec::new();
    let Some(list) = db.list(key)? else { return Ok(found) };
    for (index, element) in end.walk(list, depth) {
        db.spend(1)?;
        db.spend_bytes(element.len().min(wanted.len()))?;
        found.extend((element == wanted).then_some(index));
        if found.len() == count {
            break;
        }
    }
    Ok(found)
}

fn positions(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let mut rank = 1;
    let mut count = None;
    let mut depth = usize::MAX;
    let mut options = Options(&args[3..]);
    while let Some(option) = options.keyword() {
        match (&*option, options.value()?) {
            (b"rank", b"0") => return Err(ZERO_RANK),
            (b"rank", value) => rank = integer_in(value, -i64::MAX..=i64::MAX)?,
            (b"count", value) => count = Some(limit(at_least(value, 0, "ERR COUNT can't be negative")?)),
            (b"maxlen", value) => depth = limit(at_least(value, 0, "ERR MAXLEN can't be negative")?),
            _ => return Err(SYNTAX),
        }
    }
    let skipped = (rank.unsigned_abs() - 1) as usize;
    let needed = skipped.saturating_add(count.unwrap_or(1));
    let found = find(db, args[1], args[2], End::of_sign(rank), needed, depth)?;
    let found = found.get(skipped..).unwrap_or_default();
    if count.is_some() {
        reply.array(found.len());
    } else if found.is_empty() {
        reply.null();
    }
    found.iter().for_each(|index| reply.count(*index));
    Ok(())
}

fn insert(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let offset = ["before", "after"].iter().position(|side| is(args[2], side)).ok_or(SYNTAX)?;
    let len = length(db, args[1])?;
    if let Some(pivot) = find(db, args[1], args[3], Left, 1, len)?.pop() {
        db.write(args[1], Edit::InsertElement { index: pivot + offset, element: args[4] });
        db.notify(Class::List, "linsert", args[1]);
        reply.count(len + 1);
    } else {
        reply.integer(if len == 0 { 0 } else { -1 });
    }
    Ok(())
}

fn remove(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let count = integer(args[2])?;
    let mut found = find(db, args[1], args[3], End::of_sign(count), limit(count.unsigned_abs()), usize::MAX)?;
    db.spend(found.len() * WORK_PER_EDIT)?;
    if count < 0 {
        found.reverse();
    }
    for run in found.chunk_by(|index, next| index + 1 == *next).rev() {
        db.write(args[1], Edit::RemoveElements { start: run[0], count: run.len() });
    }
    db.delete_if_empty(args[1]);
    if !found.is_empty() {
        db.notify_removal(Class::List, "lrem", args[1]);
    }
    reply.count(found.len());
    Ok(())
}
