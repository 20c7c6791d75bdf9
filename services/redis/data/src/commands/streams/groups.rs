//! Creates, changes and removes groups and their consumers.

use quorate_resp::Reply;
use quorate_table::{Edit, Group, Stream, StreamId, Type};

use super::{group_of_subcommand, ids, subcommand_syntax};
use crate::args::Options;
use crate::command::Args;
use crate::database::{Class, Database};
use crate::error::{Error, Result};

const NO_STREAM: Error = Error::text(
    "ERR The XGROUP subcommand requires the key to exist. \
     Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.",
);

/// While a consumer finds no entries, its last-seen time is updated only this often, since each update costs
/// a commit.
const SEEN_INTERVAL_MS: u64 = 1000;

/// The names of groups and consumers are limited, because the mutation of each pending entry repeats both.
const MAX_NAME_BYTES: usize = 1024;

/// An estimate of the memory of a pending entry, or of a consumer without its name.
const RECORD_BYTES: usize = 128;

fn check_name(name: &[u8]) -> Result {
    if name.len() > MAX_NAME_BYTES {
        return Err(Error::limit("ERR the name of a group or consumer must not be longer than 1024 bytes"));
    }
    Ok(())
}

/// Checks that a consumer may exist, and may add this many pending entries. Consumers must be able to drain
/// a full cache, so they are refused only at twice its memory.
pub(super) fn admit_consumer(db: &Database, view: Group, name: &[u8], pending: usize) -> Result {
    check_name(name)?;
    let bytes = pending * RECORD_BYTES + view.consumer(name).map_or(RECORD_BYTES + 2 * name.len(), |_| 0);
    if bytes > 0 && (db.table.memory() + bytes) as u64 > db.conditions.memory_limit.saturating_mul(2) {
        return Err(Error::limit(
            "OOM pending entries would exceed twice this cache's memory; use XACK or COUNT",
        ));
    }
    Ok(())
}

/// What a consumer's attempt to read or claim has achieved.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Attempt {
    FoundNothing,
    /// The read added nothing to the consumer's pending entries: it used `NOACK`, or read those entries
    /// again.
    Read,
    Acquired,
}

/// Returns the edit that creates a consumer or updates its times, if one is due.
pub(super) fn record_attempt<'a>(
    view: Group,
    [group, consumer]: [&'a [u8]; 2],
    attempt: Attempt,
    now_ms: u64,
) -> Option<Edit<'a>> {
    let known = view.consumer(consumer);
    let is_recent = known.is_some_and(|it| it.seen_ms.abs_diff(now_ms) < SEEN_INTERVAL_MS);
    let active_ms = match attempt {
        Attempt::FoundNothing if is_recent => return None,
        Attempt::FoundNothing | Attempt::Read => known.and_then(|it| it.active_ms),
        Attempt::Acquired => Some(now_ms),
    };
    Some(Edit::SetConsumer { group, consumer, seen_ms: now_ms, active_ms })
}

/// Returns the value of `ENTRIESREAD`, and whether `MKSTREAM` is given.
fn parse_options(args: Args, creates: bool) -> Result<(Option<u64>, bool)> {
    let mut entries_read = None;
    let mut makes_stream = false;
    let mut options = Options(&args[5..]);
    while let Some(option) = options.keyword() {
        match &*option {
            b"mkstream" if creates => makes_stream = true,
            b"entriesread" if !options.0.is_empty() => match options.integer()? {
                ..-1 => return Err("ERR value for ENTRIESREAD must be positive or -1".into()),
                count => entries_read = count.try_into().ok(),
            },
            _ => return Err(subcommand_syntax(args)),
        }
    }
    Ok((entries_read, makes_stream))
}

pub(super) fn create(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    check_name(args[3])?;
    let (entries_read, makes_stream) = parse_options(args, true)?;
    let stream = db.stream(args[2])?;
    let last_delivered = match args[4] {
        _ if stream.is_none() && !makes_stream => return Err(NO_STREAM),
        _ if args.len() > 8 => return Err(subcommand_syntax(args)),
        b"$" => stream.map_or(StreamId::MIN, Stream::last_id),
        id => ids::parse(id)?,
    };
    if stream.is_some_and(|stream| stream.group(args[3]).is_some()) {
        return Err("BUSYGROUP Consumer Group name already exists".into());
    }
    if stream.is_none() {
        db.write(args[2], Edit::Create(Type::Stream));
    }
    db.write_unwatched(args[2], Edit::SetGroup { group: args[3], last_delivered, entries_read });
    db.notify(Class::Stream, "xgroup-create", args[2]);
    reply.ok();
    Ok(())
}

pub(super) fn set_id(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let (entries_read, _) = parse_options(args, false)?;
    let stream = db.stream(args[2])?.ok_or(NO_STREAM)?;
    group_of_subcommand(stream, args)?;
    let last_delivered = match args[4] {
        _ if args.len() > 7 => return Err(subcommand_syntax(args)),
        b"$" => stream.last_id(),
        id => ids::inclusive_bound(id, 0)?,
    };
    db.write_unwatched(args[2], Edit::SetGroup { group: args[3], last_delivered, entries_read });
    db.notify(Class::Stream, "xgroup-setid", args[2]);
    reply.ok();
    Ok(())
}

pub(super) fn destroy(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let group = db.stream(args[2])?.ok_or(NO_STREAM)?.group(args[3]);
    reply.count(group.is_some().into());
    if let Some(group) = group {
        db.spend(group.pending_len() + group.consumers().len())?;
        // Blocked consumers must learn that their group is gone.
        match db.waits.contains(db.selected, args[2]) {
            true => db.write(args[2], Edit::RemoveGroup(args[3])),
            false => db.write_unwatched(args[2], Edit::RemoveGroup(args[3])),
        }
        db.notify(Class::Stream, "xgroup-destroy", args[2]);
    }
    Ok(())
}

pub(super) fn create_consumer(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    check_name(args[4])?;
    let is_new =
        group_of_subcommand(db.stream(args[2])?.ok_or(NO_STREAM)?, args)?.consumer(args[4]).is_none();
    if is_new {
        let edit =
            Edit::SetConsumer { group: args[3], consumer: args[4], seen_ms: db.now_ms(), active_ms: None };
        db.write_unwatched(args[2], edit);
        db.notify(Class::Stream, "xgroup-createconsumer", args[2]);
    }
    reply.count(is_new.into());
    Ok(())
}

pub(super) fn delete_consumer(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let group = group_of_subcommand(db.stream(args[2])?.ok_or(NO_STREAM)?, args)?;
    let pending = group.consumer(args[4]).map(|consumer| consumer.pending_len());
    if let Some(pending) = pending {
        db.spend(pending)?;
        db.write_unwatched(args[2], Edit::RemoveConsumer { group: args[3], consumer: args[4] });
        db.notify(Class::Stream, "xgroup-delconsumer", args[2]);
    }
    reply.count(pending.unwrap_or(0));
    Ok(())
}
