//! `XINFO`, which describes a stream, its groups and their consumers.

use quorate_resp::Reply;
use quorate_table::{Group, Pending, Stream};

use super::lag::{first_id, lag};
use super::pending::idle_ms;
use super::{
    NO_KEY, NODE_ENTRIES, group_of_subcommand, ids, limit, reply_entries, reply_entry, reply_id, spend_on,
    subcommand_syntax,
};
use crate::args::{integer, is};
use crate::command::Args;
use crate::database::Database;
use crate::error::Result;

/// The default `COUNT` of `XINFO STREAM ... FULL`: the maximum length of each list of entries.
const DEFAULT_COUNT: usize = 10;

/// Writes `name` as a map key, and returns `reply` so that the caller can chain the value.
fn field<'a>(name: &str, reply: &'a mut Reply) -> &'a mut Reply {
    reply.bulk(name.as_bytes());
    reply
}

/// Begins the map that describes a group or a consumer.
fn begin_named(db: &Database, name: &[u8], pairs: usize, reply: &mut Reply) -> Result {
    db.spend(pairs).and(db.spend_bytes(name.len()))?;
    reply.map(pairs);
    field("name", reply).bulk(name);
    Ok(())
}

pub(super) fn stream(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let stream = db.stream(args[2])?.ok_or(NO_KEY)?;
    let full_count = match args[3..] {
        [] => None,
        [full] if is(full, "full") => Some(DEFAULT_COUNT),
        [full, option, count] if is(full, "full") && is(option, "count") => match integer(count)? {
            ..0 => Some(DEFAULT_COUNT),
            count => Some(limit(count)),
        },
        _ => return Err(subcommand_syntax(args)),
    };
    reply.map(if full_count.is_some() { 9 } else { 10 });
    field("length", reply).count(stream.len());
    // There is no radix tree, but clients expect these fields.
    let nodes = stream.len().div_ceil(NODE_ENTRIES);
    field("radix-tree-keys", reply).count(nodes);
    field("radix-tree-nodes", reply).count(nodes + 1);
    reply_id(stream.last_id(), field("last-generated-id", reply));
    reply_id(stream.max_deleted_id(), field("max-deleted-entry-id", reply));
    field("entries-added", reply).integer(stream.entries_added() as i64);
    reply_id(first_id(stream), field("recorded-first-entry-id", reply));
    if let Some(count) = full_count {
        reply_entries(db, &mut stream.iter().take(count), field("entries", reply))?;
        field("groups", reply).array(stream.groups().len());
        return stream.groups().try_for_each(|group| full_group(db, stream, group, count, reply));
    }
    field("groups", reply).count(stream.groups().len());
    for (name, entry) in [("first-entry", stream.nth(0)), ("last-entry", stream.iter().next_back())] {
        let reply = field(name, reply);
        match entry {
            Some((id, fields)) => spend_on(db, fields).map(|()| reply_entry(id, Some(fields), reply))?,
            None => reply.null(),
        }
    }
    Ok(())
}

fn full_group(db: &Database, stream: &Stream, group: Group, count: usize, reply: &mut Reply) -> Result {
    begin_named(db, group.name, 7, reply)?;
    progress(stream, group, reply);
    pending(db, &mut group.pending(ids::ALL), count, true, reply)?;
    field("consumers", reply).array(group.consumers().len());
    for consumer in group.consumers() {
        begin_named(db, consumer.name, 5, reply)?;
        field("seen-time", reply).integer(consumer.seen_ms as i64);
        field("active-time", reply).integer(consumer.active_ms.map_or(-1, |ms| ms as i64));
        pending(db, &mut consumer.pending(ids::ALL), count, false, reply)?;
    }
    Ok(())
}

fn pending(
    db: &Database,
    entries: &mut dyn ExactSizeIterator<Item = Pending>,
    count: usize,
    names_owner: bool,
    reply: &mut Reply,
) -> Result {
    field("pel-count", reply).count(entries.len());
    let mut entries = entries.take(count);
    field("pending", reply).array(entries.len());
    while let Some(entry) = entries.next().filter(|_| !reply.is_full()) {
        db.spend(1).and(db.spend_bytes(entry.consumer.len()))?;
        reply.array(3 + usize::from(names_owner));
        reply_id(entry.id, reply);
        if names_owner {
            reply.bulk(entry.consumer);
        }
        reply.integer(entry.delivered_ms as i64);
        reply.integer(entry.count as i64);
    }
    Ok(())
}

fn progress(stream: &Stream, group: Group, reply: &mut Reply) {
    reply_id(group.last_delivered, field("last-delivered-id", reply));
    let entries_read = group.entries_read.map(|read| read as i64);
    for (name, value) in [("entries-read", entries_read), ("lag", lag(stream, group))] {
        match value {
            Some(value) => field(name, reply).integer(value),
            None => field(name, reply).null(),
        }
    }
}

pub(super) fn groups(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let stream = db.stream(args[2])?.ok_or(NO_KEY)?;
    reply.array(stream.groups().len());
    for group in stream.groups() {
        begin_named(db, group.name, 6, reply)?;
        field("consumers", reply).count(group.consumers().len());
        field("pending", reply).count(group.pending_len());
        progress(stream, group, reply);
    }
    Ok(())
}

pub(super) fn consumers(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let group = group_of_subcommand(db.stream(args[2])?.ok_or(NO_KEY)?, args)?;
    reply.array(group.consumers().len());
    for consumer in group.consumers() {
        begin_named(db, consumer.name, 4, reply)?;
        field("pending", reply).count(consumer.pending_len());
        field("idle", reply).integer(idle_ms(db, consumer.seen_ms));
        field("inactive", reply).integer(consumer.active_ms.map_or(-1, |ms| idle_ms(db, ms)));
    }
    Ok(())
}
