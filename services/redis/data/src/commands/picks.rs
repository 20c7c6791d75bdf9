//! Random elements of hashes, sets and sorted sets.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;

use quorate_resp::Reply;
use quorate_table::Type;

use super::collection::{Collection, Element, Elements, PICK_WORK, Shape};
use crate::args::{integer_in, is};
use crate::command::Args;
use crate::database::Database;
use crate::error::{Error, Result, SYNTAX};

/// The lowest count that `SRANDMEMBER` and similar commands accept. A negative count allows repetitions, so
/// the collection's size does not bound the work.
const MIN_COUNT: i64 = -1_000_000;

/// Returns a function that finds an element by its index. Expired fields leave gaps in the indexes of a
/// hash, so then its other fields are listed first.
fn by_index<'a>(
    db: &Database,
    collection: Collection<'a>,
) -> Result<impl Fn(usize) -> Element<'a> + use<'a>> {
    let mut listed = Vec::new();
    if collection.expired_len() > 0 {
        db.spend((collection.len() + collection.expired_len()) * PICK_WORK)?;
        listed.extend(collection.iter());
    }
    Ok(move |at: usize| {
        listed.get(at).copied().or_else(|| collection.nth(at)).expect("the index is below the length")
    })
}

/// Returns true if a large hash has expired fields, and drawing `count` others costs less than listing them.
fn prefers_drawing(collection: Collection, count: usize) -> bool {
    collection.expired_len() > 0 && collection.packed_fields() == 0 && count <= collection.len() / 16
}

/// Draws indexes until one belongs to a field that has not expired. There must be such a field.
fn draw<'a>(db: &Database, collection: Collection<'a>) -> Result<(usize, Element<'a>)> {
    let stored = collection.len() + collection.expired_len();
    loop {
        db.spend(PICK_WORK)?;
        let at = db.random() as usize % stored;
        if let Some(element) = collection.nth(at) {
            return Ok((at, element));
        }
    }
}

fn one<'a>(db: &Database, collection: Collection<'a>) -> Result<Option<Element<'a>>> {
    if prefers_drawing(collection, 1) {
        return Ok(Some(draw(db, collection)?.1));
    }
    Ok((db.random() as usize).checked_rem(collection.len()).map(by_index(db, collection)?))
}

/// Picks up to `count` different elements, usually by Floyd's algorithm. They keep their order.
pub(super) fn distinct<'a>(db: &Database, collection: Collection<'a>, count: usize) -> Result<Elements<'a>> {
    let len = collection.len();
    if count >= len {
        db.spend(collection.expired_len() * PICK_WORK)?;
        return Ok(collection.iter());
    }
    db.spend(count * PICK_WORK)?;
    db.spend_scans(collection.packed_fields(), count)?;
    if prefers_drawing(collection, count) {
        let mut drawn = BTreeMap::new();
        while drawn.len() < count {
            let (at, element) = draw(db, collection)?;
            drawn.insert(at, element);
        }
        return Ok(Box::new(drawn.into_values()));
    }
    let mut indexes = BTreeSet::new();
    for last in len - count..len {
        if !indexes.insert(db.random() as usize % (last + 1)) {
            indexes.insert(last);
        }
    }
    Ok(Box::new(indexes.into_iter().map(by_index(db, collection)?)))
}

/// Serves `HRANDFIELD`, `SRANDMEMBER` and `ZRANDMEMBER`.
pub(super) fn pick(db: &Database, args: Args, reply: &mut Reply, kind: Type) -> Result {
    let count = match args[2..] {
        [] => return Shape::Names.reply_with_one(db, one(db, Collection::of(db, args[1], kind)?)?, reply),
        [_, _, ..] if kind == Type::Set => return Err(SYNTAX),
        [count, ..] => integer_in(count, -i64::MAX..=i64::MAX)?,
    };
    let shape = match (kind, &args[3..]) {
        (_, []) => Shape::Names,
        (Type::Hash, [option]) if is(option, "withvalues") => Shape::WithValues,
        (Type::SortedSet, [option]) if is(option, "withscores") => Shape::WithScores,
        _ => return Err(SYNTAX),
    };
    if shape != Shape::Names && count.abs() > i64::MAX / 2 {
        return Err("ERR value is out of range".into());
    }
    let collection = Collection::of(db, args[1], kind)?;
    let picks = count.unsigned_abs() as usize;
    if count >= 0 || collection.len() == 0 {
        return shape.reply(db, distinct(db, collection, picks)?, reply);
    }
    if count < MIN_COUNT {
        return Err(Error::exceeded(format!(
            "ERR value is out of range, the count must be at least {MIN_COUNT}"
        )));
    }
    db.spend(picks * PICK_WORK)?;
    db.spend_scans(collection.packed_fields(), picks)?;
    if prefers_drawing(collection, picks) {
        let drawn = (0..picks).map(|_| draw(db, collection)).collect::<Result<Vec<_>>>()?;
        return shape.reply(db, Box::new(drawn.into_iter().map(|(_, element)| element)), reply);
    }
    let len = collection.len();
    let elements = (0..picks).map(|_| db.random() as usize % len).map(by_index(db, collection)?);
    shape.reply(db, Box::new(elements), reply)
}
