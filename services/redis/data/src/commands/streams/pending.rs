//! Lists, acknowledges and claims the pending entries of a group.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;

use quorate_resp::{Reply, parse_integer};
use quorate_table::{Edit, Group, Pending, StreamId};

use super::groups::{Attempt, admit_consumer, record_attempt};
use super::{find_group, ids, reply_entry, reply_id, spend_on};
use crate::args::{Options, integer, is, keyword};
use crate::command::Args;
use crate::database::{Class, Database};
use crate::error::{Error, Result, SYNTAX};

const DEFAULT_CLAIMS: usize = 100;
const MAX_CLAIMS: i64 = i64::MAX / 16;

/// `XAUTOCLAIM` examines this many pending entries for each that it may claim.
const EXAMINED_PER_CLAIM: usize = 10;

pub(super) fn idle_ms(db: &Database, since_ms: u64) -> i64 {
    db.now_ms().saturating_sub(since_ms) as i64
}

pub(super) fn xack(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let mut found = Vec::new();
    if let Some(group) = db.stream(args[1])?.and_then(|stream| stream.group(args[2])) {
        found = ids::parse_distinct(&args[3..])?;
        found.retain(|id| group.pending_entry(*id).is_some());
    }
    db.spend_bytes(found.len() * args[2].len())?;
    reply.count(found.len());
    for id in found {
        db.write_unwatched(args[1], Edit::RemovePending { group: args[2], id });
    }
    Ok(())
}

pub(super) fn xpending(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let (min_idle_ms, rest) = match args.len() {
        3 => return summarize(db, find_group(db, args[1], args[2], "")?.1, reply),
        6..=9 if is(args[3], "idle") => (integer(args[4])?, &args[5..]),
        6..=9 => (0, &args[3..]),
        _ => return Err(SYNTAX),
    };
    let [start, end, count, owner @ ..] = rest else { return Err(SYNTAX) };
    let count = integer(count)?.max(0) as usize;
    let ids = ids::range(start, end)?;
    let (_, group) = find_group(db, args[1], args[2], "")?;
    let entries: &mut dyn Iterator<Item = Pending> = match owner.first().map(|name| group.consumer(name)) {
        None => &mut group.pending(ids),
        Some(Some(consumer)) => &mut consumer.pending(ids),
        Some(None) => &mut core::iter::empty(),
    };
    let mark = reply.mark();
    let mut len = 0;
    while let Some(entry) = entries.next().filter(|_| len < count && !reply.is_full()) {
        db.spend(1).and(db.spend_bytes(entry.consumer.len()))?;
        let idle_ms = idle_ms(db, entry.delivered_ms);
        if idle_ms >= min_idle_ms {
            reply.array(4);
            reply_id(entry.id, reply);
            reply.bulk(entry.consumer);
            reply.integer(idle_ms);
            reply.integer(entry.count as i64);
            len += 1;
        }
    }
    reply.array_at(mark, len);
    Ok(())
}

fn summarize(db: &Database, group: Group, reply: &mut Reply) -> Result {
    db.spend(group.consumers().len())?;
    reply.array(4);
    reply.count(group.pending_len());
    for end in [group.pending(ids::ALL).next(), group.pending(ids::ALL).next_back()] {
        match end {
            Some(entry) => reply_id(entry.id, reply),
            None => reply.null(),
        }
    }
    let owners = || group.consumers().filter(|consumer| consumer.pending_len() > 0);
    match owners().count() {
        0 => reply.null_array(),
        len => reply.array(len),
    }
    for owner in owners() {
        db.spend_bytes(owner.name.len())?;
        reply.array(2);
        reply.bulk(owner.name);
        reply.bulk(owner.pending_len().to_string().as_bytes());
    }
    Ok(())
}

/// The options of a claim, and the entries that it has chosen.
#[derive(Default)]
struct Claim {
    min_idle_ms: i64,
    delivered_ms: u64,
    retry_count: Option<u64>,
    last_id: StreamId,
    is_forced: bool,
    replies_only_ids: bool,
    /// The claimed entries, with their new numbers of deliveries.
    claimed: Vec<(StreamId, u64)>,
    /// The pending entries that are no longer in the stream.
    deleted: Vec<StreamId>,
}

impl Claim {
    fn new(db: &Database, args: Args, command: &str) -> Result<Self> {
        let min_idle_ms = parse_integer(args[4])
            .ok_or_else(|| format!("ERR Invalid min-idle-time argument for {command}"))?;
        Ok(Claim { min_idle_ms, delivered_ms: db.now_ms(), ..Claim::default() })
    }

    fn parse_options(&mut self, mut options: Options, now_ms: i64) -> Result {
        let in_past = |ms: i64| if (0..now_ms).contains(&ms) { ms } else { now_ms } as u64;
        while let Ok(word) = options.value() {
            let remaining = options.0.len();
            let mut number = || {
                let invalid = |_| {
                    Error::quoting("ERR Invalid ", &word.to_ascii_uppercase(), " option argument for XCLAIM")
                };
                options.integer().map_err(invalid)
            };
            match (&*keyword(word), remaining) {
                (b"force", _) => self.is_forced = true,
                (b"justid", _) => self.replies_only_ids = true,
                (b"idle", 1..) => self.delivered_ms = in_past(now_ms.saturating_sub(number()?)),
                (b"time", 1..) => self.delivered_ms = in_past(number()?),
                (b"retrycount", 1..) => self.retry_count = number()?.try_into().ok(),
                (b"lastid", 1..) => self.last_id = ids::parse(options.value()?)?,
                _ => return Err(Error::quoting("ERR Unrecognized XCLAIM option '", word, "'")),
            }
        }
        Ok(())
    }

    /// Adds entry `id`, delivered `count` times so far, to `claimed`. Returns its new delivery count.
    fn choose(&mut self, id: StreamId, count: u64) -> u64 {
        let count = self.retry_count.unwrap_or(count.saturating_add((!self.replies_only_ids).into()));
        self.claimed.push((id, count));
        count
    }

    /// Replies with the chosen entries, and gives them to the consumer.
    fn apply(&self, db: &mut Database, args: Args, reply: &mut Reply) -> Result {
        let &[_, key, group, consumer, ..] = args else { return Err(SYNTAX) };
        let (stream, view) = find_group(db, key, group, "")?;
        db.reserve_log(self.claimed.len() + self.deleted.len(), group.len() + consumer.len())?;
        let added = self.claimed.iter().filter(|(id, _)| self.is_forced && view.pending_entry(*id).is_none());
        admit_consumer(db, view, consumer, added.count())?;
        reply.array(self.claimed.len());
        for &(id, _) in &self.claimed {
            match stream.get(id).filter(|_| !self.replies_only_ids && !reply.is_full()) {
                Some(fields) => spend_on(db, fields).map(|()| reply_entry(id, Some(fields), reply))?,
                None => reply_id(id, reply),
            }
        }
        let attempt = if self.claimed.is_empty() { Attempt::FoundNothing } else { Attempt::Acquired };
        let Group { last_delivered, entries_read, .. } = view;
        let is_new = view.consumer(consumer).is_none();
        if let Some(edit) = record_attempt(view, [group, consumer], attempt, db.now_ms()) {
            db.write_unwatched(key, edit);
        }
        if is_new {
            db.notify(Class::Stream, "xgroup-createconsumer", key);
        }
        if self.last_id > last_delivered {
            // A source replicates a read as a claim, without the count. The old one would give a wrong lag.
            let entries_read = entries_read.filter(|_| !db.is_importing);
            db.write_unwatched(key, Edit::SetGroup { group, last_delivered: self.last_id, entries_read });
        }
        let delivered_ms = self.delivered_ms;
        for &(id, count) in &self.claimed {
            db.write_unwatched(key, Edit::SetPending { group, id, consumer, delivered_ms, count });
        }
        for &id in &self.deleted {
            db.write_unwatched(key, Edit::RemovePending { group, id });
        }
        Ok(())
    }
}

pub(super) fn xclaim(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let (stream, group) = find_group(db, args[1], args[2], "")?;
    let mut claim = Claim::new(db, args, "XCLAIM")?;
    let ids: Vec<_> = args[5..].iter().map_while(|word| ids::parse(word).ok()).collect();
    claim.parse_options(Options(&args[5 + ids.len()..]), db.now_ms() as i64)?;
    // If the request repeats an id, the later claim sees the time and count that the earlier one has set.
    let mut earlier = BTreeMap::new();
    for id in ids {
        let stored = group.pending_entry(id).map(|entry| (entry.delivered_ms, entry.count));
        if stream.get(id).is_none() {
            claim.deleted.extend(stored.map(|_| id));
            continue;
        }
        let count = match earlier.get(&id).copied().or(stored) {
            Some((delivered_ms, count)) if idle_ms(db, delivered_ms) >= claim.min_idle_ms => count,
            None if claim.is_forced => 1,
            _ => continue,
        };
        earlier.insert(id, (claim.delivered_ms, claim.choose(id, count)));
    }
    claim.apply(db, args, reply)
}

pub(super) fn xautoclaim(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let mut claim = Claim::new(db, args, "XAUTOCLAIM")?;
    let ids = ids::range(args[5], b"+")?;
    let mut count = DEFAULT_CLAIMS;
    let mut options = Options(&args[6..]);
    while let Some(option) = options.keyword() {
        match &*option {
            b"justid" => claim.replies_only_ids = true,
            b"count" => match parse_integer(options.value()?) {
                Some(value @ 1..=MAX_CLAIMS) => count = value as usize,
                _ => return Err("ERR COUNT must be > 0".into()),
            },
            _ => return Err(SYNTAX),
        }
    }
    let (stream, group) = find_group(db, args[1], args[2], "")?;
    let mut cursor = StreamId::MIN;
    for (examined, entry) in group.pending(ids).enumerate() {
        db.spend(1)?;
        if examined / EXAMINED_PER_CLAIM == count || claim.claimed.len() + claim.deleted.len() == count {
            cursor = entry.id;
            break;
        } else if stream.get(entry.id).is_none() {
            claim.deleted.push(entry.id);
        } else if idle_ms(db, entry.delivered_ms) >= claim.min_idle_ms {
            claim.choose(entry.id, entry.count);
        }
    }
    reply.array(3);
    reply_id(cursor, reply);
    claim.apply(db, args, reply)?;
    reply.array(claim.deleted.len());
    claim.deleted.iter().for_each(|id| reply_id(*id, reply));
    Ok(())
}
