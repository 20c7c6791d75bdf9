//! Adds, lists and removes the entries of a stream.

use alloc::format;
use alloc::vec::Vec;

use quorate_resp::Reply;
use quorate_table::{Edit, Fields, Stream, StreamId, Type, Value};

use super::ids::{self, NewId};
use super::{NO_KEY, limit, reply_entries, reply_id};
use crate::args::{Options, keyword};
use crate::command::Args;
use crate::database::{Class, Database, StreamNodes};
use crate::error::{Error, Result, SYNTAX};

/// Estimates of what Redis stores for an entry, and for each name or value, besides their bytes.
const ENTRY_BYTES: usize = 8;
const WORD_BYTES: usize = 2;

#[derive(Clone, Copy)]
enum Threshold {
    MaxLen(usize),
    MinId(StreamId),
}

/// The options of `XADD`, which include those of `XTRIM`.
#[derive(Default)]
struct Change {
    threshold: Option<Threshold>,
    is_approximate: bool,
    limit: Option<i64>,
    needs_stream: bool,
    id: NewId,
}

fn non_negative(options: &mut Options, error: &'static str) -> Result<i64> {
    Some(options.integer()?).filter(|value| *value >= 0).ok_or(error.into())
}

impl Change {
    fn parse(options: &mut Options, adds: bool) -> Result<Self> {
        let refuse = |reason: &str| Err(format!("ERR syntax error, {reason}").into());
        let mut change = Change::default();
        while let Ok(word) = options.value() {
            match (&*keyword(word), options.0.len()) {
                (name @ (b"maxlen" | b"minid"), 1..) => {
                    if change.threshold.is_some() {
                        return refuse("MAXLEN and MINID options at the same time are not compatible");
                    }
                    if let [b"~" | b"=", _, ..] = options.0 {
                        change.is_approximate = options.value()? == b"~";
                    }
                    change.threshold = Some(match name {
                        b"minid" => Threshold::MinId(ids::parse(options.value()?)?),
                        _ => Threshold::MaxLen(
                            non_negative(options, "ERR The MAXLEN argument must be >= 0.")? as usize,
                        ),
                    });
                }
                (b"limit", 1..) => {
                    change.limit = Some(non_negative(options, "ERR The LIMIT argument must be >= 0.")?)
                }
                _ if !adds => return Err(SYNTAX),
                (b"nomkstream", _) => change.needs_stream = true,
                _ => {
                    change.id = NewId::parse(word)?;
                    break;
                }
            }
        }
        match (change.threshold, change.limit) {
            (None, Some(1..)) => refuse("LIMIT cannot be used without specifying a trimming strategy"),
            (None, _) if !adds => refuse("XTRIM must be called with a trimming strategy"),
            (_, Some(_)) if !change.is_approximate => {
                refuse("LIMIT cannot be used without the special ~ option")
            }
            _ => Ok(change),
        }
    }

    /// Returns the number of entries to trim once `added` has been appended.
    fn excess(
        &self,
        db: &Database,
        stream: Option<&Stream>,
        added: Option<(StreamId, Fields)>,
    ) -> Result<usize> {
        let len = stream.map_or(0, Stream::len) + usize::from(added.is_some());
        let excess = match self.threshold {
            None => 0,
            Some(Threshold::MaxLen(max)) => len.saturating_sub(max),
            Some(Threshold::MinId(min)) if added.is_some_and(|(id, _)| id < min) => len,
            Some(Threshold::MinId(min)) => stream.map_or(0, |stream| stream.rank(min)),
        };
        if !self.is_approximate {
            return Ok(excess);
        }
        let default_limit = match db.stream_nodes.max_entries {
            0 => 10_000,
            entries => 100 * entries.min(10_000),
        };
        let allowed = excess.min(limit(self.limit.unwrap_or(default_limit)));
        if allowed == len || allowed == 0 {
            return Ok(allowed);
        }
        // Mostly the excess is less than a node, which the mean size shows without reading any entry.
        let mean_bytes = stream.map_or(0, |stream| Value::Stream(stream).memory() / stream.len().max(1));
        let StreamNodes { max_entries, max_bytes } = db.stream_nodes;
        if allowed < limit(max_entries) && (allowed + 1) * mean_bytes < limit(max_bytes) {
            return Ok(0);
        }
        let entries = stream.into_iter().flat_map(Stream::iter).chain(added).take(allowed + 1);
        last_node_start(db, &mut entries.map(|(_, fields)| fields))
    }
}

/// Divides entries into nodes as Redis would, and returns how many precede the last node. An approximate trim
/// removes only whole nodes.
fn last_node_start(db: &Database, entries: &mut dyn Iterator<Item = Fields>) -> Result<usize> {
    let StreamNodes { max_entries, max_bytes } = db.stream_nodes;
    let mut start = 0;
    let mut node_bytes = 0;
    let mut shared_name_bytes = 0;
    for (at, fields) in entries.enumerate() {
        let mut name_bytes = 0;
        let mut bytes = ENTRY_BYTES;
        for (name, value) in fields.iter() {
            db.spend(1)?;
            name_bytes += WORD_BYTES + name.len();
            bytes += 2 * WORD_BYTES + name.len() + value.len();
        }
        if at == 0 || at - start >= limit(max_entries) || node_bytes + bytes >= limit(max_bytes) {
            start = at;
            node_bytes = name_bytes;
            shared_name_bytes = name_bytes;
        }
        // A node stores the names of its first entry once. Names of the same size are taken to be those.
        node_bytes += if name_bytes == shared_name_bytes { bytes - name_bytes } else { bytes };
    }
    Ok(start)
}

pub(super) fn xadd(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let mut options = Options(&args[2..]);
    let change = Change::parse(&mut options, true)?;
    let (pairs @ [_, ..], []) = options.0.as_chunks::<2>() else { return Err(Error::arity("xadd")) };
    if change.id == NewId::Exact(StreamId::MIN) {
        return Err("ERR The ID specified in XADD must be greater than 0-0".into());
    }
    let stream = db.stream(args[1])?;
    if stream.is_none() && change.needs_stream {
        reply.null();
        return Ok(());
    }
    let id = change.id.resolve(stream.map_or(StreamId::MIN, Stream::last_id), db.now_ms())?;
    let mut buffer = Vec::new();
    let fields = Fields::pack(pairs.iter().map(|[name, value]| (*name, *value)), &mut buffer);
    let excess = change.excess(db, stream, Some((id, fields)))?;
    db.spend(excess)?;
    if stream.is_none() {
        db.write(args[1], Edit::Create(Type::Stream));
    }
    db.write(args[1], Edit::AppendEntry { id, fields });
    db.notify(Class::Stream, "xadd", args[1]);
    if excess > 0 {
        db.write(args[1], Edit::TrimEntries(excess));
        db.notify(Class::Stream, "xtrim", args[1]);
    }
    reply_id(id, reply);
    Ok(())
}

pub(super) fn xtrim(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let excess = Change::parse(&mut Options(&args[2..]), false)?.excess(db, db.stream(args[1])?, None)?;
    db.spend(excess)?;
    if excess > 0 {
        db.write(args[1], Edit::TrimEntries(excess));
        db.notify(Class::Stream, "xtrim", args[1]);
    }
    reply.count(excess);
    Ok(())
}

pub(super) fn xlen(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    reply.count(db.stream(args[1])?.map_or(0, Stream::len));
    Ok(())
}

pub(super) fn range(db: &Database, args: Args, is_reversed: bool, reply: &mut Reply) -> Result {
    let ids = if is_reversed { ids::range(args[3], args[2]) } else { ids::range(args[2], args[3]) }?;
    let mut count = usize::MAX;
    let mut options = Options(&args[4..]);
    while let Some(option) = options.keyword() {
        let b"count" = &*option else { return Err(SYNTAX) };
        count = options.integer()?.max(0) as usize;
    }
    match db.stream(args[1])?.map(|stream| stream.range(ids)) {
        None => reply.array(0),
        Some(_) if count == 0 => reply.null_array(),
        Some(entries) if is_reversed => reply_entries(db, &mut entries.rev().take(count), reply)?,
        Some(entries) => reply_entries(db, &mut entries.take(count), reply)?,
    }
    Ok(())
}

pub(super) fn xdel(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let mut found = Vec::new();
    if let Some(stream) = db.stream(args[1])? {
        found = ids::parse_distinct(&args[2..])?;
        found.retain(|id| stream.get(*id).is_some());
    }
    reply.count(found.len());
    if !found.is_empty() {
        db.notify(Class::Stream, "xdel", args[1]);
    }
    for id in found {
        db.write(args[1], Edit::DeleteEntry(id));
    }
    Ok(())
}

pub(super) fn xsetid(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let last_id = ids::parse(args[2])?;
    let not_above_last = |id: StreamId, name: &str| match id <= last_id {
        true => Ok(id),
        false => Err(format!("ERR The ID specified in XSETID is smaller than {name}")),
    };
    let mut added = None;
    let mut deleted = StreamId::MIN;
    let mut options = Options(&args[3..]);
    while let Some(option) = options.keyword() {
        match &*option {
            b"entriesadded" => {
                added = Some(non_negative(&mut options, "ERR entries_added must be positive")? as u64)
            }
            b"maxdeletedid" => {
                deleted = not_above_last(ids::parse(options.value()?)?, "the provided max_deleted_entry_id")?
            }
            _ => return Err(SYNTAX),
        }
    }
    let stream = db.stream(args[1])?.ok_or(NO_KEY)?;
    not_above_last(stream.max_deleted_id(), "current max_deleted_entry_id")?;
    if let Some((top, _)) = stream.iter().next_back() {
        not_above_last(top, "the target stream top item")?;
    }
    if added.is_some_and(|added| added < stream.len() as u64) {
        return Err(
            "ERR The entries_added specified in XSETID is smaller than the target stream length".into()
        );
    }
    let entries_added = added.unwrap_or(stream.entries_added());
    let max_deleted_id = if deleted == StreamId::MIN { stream.max_deleted_id() } else { deleted };
    db.write_unwatched(args[1], Edit::SetStreamIds { last_id, max_deleted_id, entries_added });
    db.notify(Class::Stream, "xsetid", args[1]);
    reply.ok();
    Ok(())
}
