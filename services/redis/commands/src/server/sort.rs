//! `SORT`. It needs to see the client's rights, because its patterns read keys that no argument names.

use alloc::borrow::Cow;
use alloc::vec::Vec;
use core::cmp::Ordering;

use quorate_resp::Reply;
use quorate_table::{Edit, Type, Value, hash_tag, key_slot};

use crate::args::{Options, double, is};
use crate::command::flags::*;
use crate::command::{Args, Command, Keys, ONE_KEY, server};
use crate::database::{Class, Database};
use crate::engine::Engine;
use crate::error::{Error, Result, SYNTAX, WRONG_TYPE};
use crate::registry::look_up;
use crate::session::Client;

const FLAGS: u32 = ANY_KEY | DANGEROUS | REVERSIBLE;

/// The work of sorting, looking up or storing one element.
const WORK: usize = 8;

/// An estimate of the memory that an element takes in a list, besides its bytes.
const ELEMENT_OVERHEAD_BYTES: usize = 4;

pub(super) static COMMANDS: &[Command] = &[
    Command { keys: Keys::Sort, ..server("sort", -2, WRITE | DENY_OOM | FLAGS, sort) },
    Command { keys: ONE_KEY, ..server("sort_ro", -2, READ | FLAGS, sort) },
];

#[derive(Default)]
struct Query<'a> {
    by: Option<&'a [u8]>,
    gets: Vec<&'a [u8]>,
    target: Option<&'a [u8]>,
    offset: usize,
    count: Option<usize>,
    is_unsorted: bool,
    is_descending: bool,
    is_alphabetic: bool,
}

impl<'a> Query<'a> {
    fn parse(args: Args<'a>, may_read_all: bool) -> Result<Self> {
        let mut query = Query::default();
        let mut options = Options(&args[2..]);
        while let Some(option) = options.keyword() {
            match (&*option, options.0) {
                (b"asc" | b"desc", _) => query.is_descending = &*option == b"desc",
                (b"alpha", _) => query.is_alphabetic = true,
                (b"limit", [_, _, ..]) => {
                    query.offset = options.integer()?.try_into().unwrap_or(0);
                    query.count = options.integer()?.try_into().ok();
                }
                (b"store", _) if is(args[0], "sort") => query.target = Some(options.value()?),
                (b"by", [pattern, rest @ ..]) if !pattern.contains(&b'*') => {
                    query.is_unsorted = true;
                    options.0 = rest;
                }
                (b"by" | b"get", [_, ..]) if !may_read_all => {
                    let reason = " option of SORT denied due to insufficient ACL permissions.";
                    return Err(Error::quoting("ERR ", &option.to_ascii_uppercase(), reason));
                }
                (b"by", _) => query.by = Some(options.value()?),
                (b"get", _) => query.gets.push(options.value()?),
                _ => return Err(SYNTAX),
            }
        }
        if query.gets.is_empty() {
            query.gets.push(b"#");
        }
        Ok(query)
    }

    /// Checks that the patterns can name only keys of this slot.
    fn check_slot(&self, slot: u16) -> Result {
        let may_leave = |pattern: &&[u8]| {
            let prefix = pattern.iter().position(|byte| *byte == b'*').map(|star| &pattern[..star]);
            prefix.is_some_and(|prefix| hash_tag(prefix).is_none() || key_slot(prefix) != slot)
        };
        for (option, patterns) in [("BY", self.by.as_slice()), ("GET", &self.gets[..])] {
            if patterns.iter().any(may_leave) {
                let reason = " option of SORT denied in Cluster mode when keys formed by the pattern may be \
                    in different slots.";
                return Err(Error::quoting("ERR ", option.as_bytes(), reason));
            }
        }
        Ok(())
    }
}

type Found<'a> = Option<Cow<'a, [u8]>>;

/// A sort key, which consists of a number and a text, and its element.
type Row<'a> = ((f64, Found<'a>), &'a [u8]);

/// Reads the values for a `SORT` within a budget of bytes, since `BY` and `GET` patterns can multiply the
/// data.
struct Reader<'a> {
    db: &'a Database,
    budget: usize,
    /// The keys that patterns have named, if the client tracks what it reads.
    named: Option<Vec<Vec<u8>>>,
}

impl<'a> Reader<'a> {
    fn charge(&mut self, elements: usize, bytes: usize) -> Result {
        let rest = self.budget.checked_sub(elements * size_of::<Row>() + bytes);
        self.budget =
            rest.ok_or(Error::limit("ERR SORT needs more than this cache's --memory allows for a reply"))?;
        self.db.spend(elements * WORK)?;
        self.db.spend_bytes(bytes)
    }

    fn look_up(&mut self, pattern: &[u8], element: &'a [u8]) -> Result<Found<'a>> {
        self.charge(1, pattern.len() + element.len())?;
        let Some(star) = pattern.iter().position(|byte| *byte == b'*') else {
            return Ok((pattern == b"#").then_some(element.into()));
        };
        let rest = &pattern[star + 1..];
        let arrow = rest.windows(3).position(|bytes| bytes.starts_with(b"->"));
        let key = [&pattern[..star], element, &rest[..arrow.unwrap_or(rest.len())]].concat();
        if let Some(named) = &mut self.named {
            named.push(key.clone());
        }
        let Some(entry) = self.db.table.get(self.db.selected, &key) else { return Ok(None) };
        if let Value::Hash(hash) = entry.value {
            self.db.spend_scans(hash.packed_len() + hash.expiry_scan_len(), 1)?;
        }
        match (self.db.unexpired(entry).map(|entry| entry.value), arrow) {
            (Some(Value::String(text)), None) => self.charge(0, text.len()).map(|()| Some(text.bytes())),
            (Some(Value::Hash(hash)), Some(arrow)) => {
                let value = hash.get(&rest[arrow + 2..]);
                self.charge(0, value.map_or(0, <[u8]>::len)).map(|()| value.map(Cow::from))
            }
            _ => Ok(None),
        }
    }

    /// Returns the elements within the query's limit, in its order.
    fn select(&mut self, key: &[u8], query: &Query) -> Result<Vec<&'a [u8]>> {
        let Some(value) = self.db.get(key) else { return Ok(Vec::new()) };
        let len = match value {
            Value::List(list) => list.len(),
            Value::Set(set) => set.len(),
            Value::SortedSet(set) => set.len(),
            _ => return Err(WRONG_TYPE),
        };
        let start = query.offset.min(len);
        let end = start.saturating_add(query.count.unwrap_or(len)).min(len);
        // The replicas may keep a set in different orders, so it is always sorted.
        let keeps_order = query.is_unsorted && value.kind() != Type::Set;
        let range = match keeps_order {
            true if query.is_descending => len - end..len - start,
            true => start..end,
            false => 0..len,
        };
        let elements: &mut dyn Iterator<Item = &'a [u8]> = match value {
            Value::List(list) => &mut list.range(range.clone()),
            Value::Set(set) => &mut set.iter(),
            Value::SortedSet(set) => &mut set.range(range.clone()).map(|(member, _)| member),
            _ => return Err(WRONG_TYPE),
        };
        if !keeps_order {
            return Ok(self.sorted(elements, query)?[start..end].iter().map(|row| row.1).collect());
        }
        self.charge(range.len(), 0)?;
        let mut elements: Vec<_> = elements.collect();
        if query.is_descending {
            elements.reverse();
        }
        Ok(elements)
    }

    fn sorted(
        &mut self,
        elements: &mut dyn Iterator<Item = &'a [u8]>,
        query: &Query,
    ) -> Result<Vec<Row<'a>>> {
        let pattern = query.by.filter(|_| !query.is_unsorted).unwrap_or(b"#");
        let mut rows = Vec::new();
        for element in elements {
            let weight = match self.look_up(pattern, element)? {
                text if query.is_alphabetic || query.is_unsorted => (0.0, text),
                text => (score(&text.unwrap_or_default())?, Some(element.into())),
            };
            rows.push((weight, element));
        }
        rows.sort_by(|a, b| {
            let order = a.0.partial_cmp(&b.0).unwrap_or(Ordering::Equal);
            if query.is_descending { order.reverse() } else { order }
        });
        Ok(rows)
    }
}

/// Parses a numeric sort key. As in Redis, the text ends at a zero byte, and an empty text means 0.
fn score(text: &[u8]) -> Result<f64> {
    let Some(text @ [_, ..]) = text.split(|byte| *byte == 0).next() else { return Ok(0.0) };
    double(text.trim_ascii_start())
        .map_err(|_| "ERR One or more scores can't be converted into double".into())
}

fn sort(engine: &mut Engine, client: &mut Client, args: Args, reply: &mut Reply) -> Result {
    let query = Query::parse(args, engine.may_read_all_keys(client, look_up(args)?, args)?)?;
    if engine.is_shard() {
        query.check_slot(key_slot(args[1]))?;
    }
    let named = client.tracking.as_ref().is_some_and(|it| it.tracks_reads()).then(Vec::new);
    let mut reader = Reader { db: &engine.db, budget: engine.db.reply_limit(), named };
    let mut values = Vec::new();
    for element in reader.select(args[1], &query)? {
        for pattern in &query.gets {
            values.push(reader.look_up(pattern, element)?);
        }
    }
    let Some(target) = query.target else {
        reply.array(values.len());
        values.iter().for_each(|value| reply.bulk_or_null(value.as_deref()));
        let named = reader.named.unwrap_or_default();
        named.iter().for_each(|key| engine.db.track(key, client.id));
        return Ok(());
    };
    let values: Vec<_> = values.into_iter().map(|value| value.unwrap_or_default().into_owned()).collect();
    reply.count(values.len());
    store(&mut engine.db, target, &values)
}

fn store(db: &mut Database, key: &[u8], values: &[Vec<u8>]) -> Result {
    db.spend_lookups(key, values.len())?;
    let bytes: usize = values.iter().map(|value| value.len() + ELEMENT_OVERHEAD_BYTES).sum();
    db.reserve(bytes, db.get(key))?;
    if !values.is_empty() {
        db.write(key, Edit::Create(Type::List));
        for (index, element) in values.iter().enumerate() {
            db.write(key, Edit::InsertElement { index, element });
        }
        db.notify(Class::List, "sortstore", key);
    } else if db.get(key).is_some() {
        db.write(key, Edit::Delete);
        db.notify(Class::Generic, "del", key);
    }
    Ok(())
}
