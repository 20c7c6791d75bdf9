//! `XREAD` and `XREADGROUP`, which read several streams and may wait for entries.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::ops::Range;

use quorate_resp::{Reply, encode_request};
use quorate_table::{Edit, Stream, StreamId, Type};

use super::groups::{Attempt, admit_consumer, record_attempt};
use super::lag::count_delivery;
use super::{find_group, ids, limit, reply_entries, reply_entry, spend_on};
use crate::args::{Options, timeout_millis};
use crate::command::Args;
use crate::database::{Class, Database};
use crate::error::{Block, Error, Result, SYNTAX};

/// This id stands for `>`, the entries that a group has not delivered yet.
const UNDELIVERED: StreamId = StreamId::MAX;

const LAST_ID_IN_GROUP: Error = Error::text(
    "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this \
     consumer by specifying a proper ID, or use the > ID to get new messages. \
     The $ ID would just return an empty result set.",
);
const UNDELIVERED_WITHOUT_GROUP: Error = Error::text(
    "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
);

#[derive(Default)]
struct Read<'a> {
    count: usize,
    timeout_ms: Option<u64>,
    /// The names of the group and the consumer, for `XREADGROUP`.
    reader: Option<[&'a [u8]; 2]>,
    skips_pending: bool,
    keys: Range<usize>,
    /// For each key, the id above which to read.
    ids: Vec<StreamId>,
}

pub(super) fn xread(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    Read::parse(db, args, false)?.run(db, args, reply)
}

pub(super) fn xreadgroup(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    Read::parse(db, args, true)?.run(db, args, reply)
}

fn begin_streams(len: usize, reply: &mut Reply) {
    if reply.is_resp3 { reply.map(len) } else { reply.array(len) }
}

fn begin_stream(key: &[u8], reply: &mut Reply) {
    if !reply.is_resp3 {
        reply.array(2);
    }
    reply.bulk(key);
}

impl<'a> Read<'a> {
    fn parse(db: &Database, args: Args<'a>, in_group: bool) -> Result<Self> {
        let mut read = Read { count: usize::MAX, ..Read::default() };
        let mut options = Options(&args[1..]);
        loop {
            match (&*options.keyword().ok_or(SYNTAX)?, options.0.len()) {
                (b"block", _) => read.timeout_ms = Some(timeout_millis(options.value()?, db.now_ms())?),
                (b"count", _) => read.count = limit(options.integer()?),
                (b"group", _) if in_group => read.reader = Some([options.value()?, options.value()?]),
                (b"noack", _) if in_group => read.skips_pending = true,
                (name @ b"group", 2..) | (name @ b"noack", _) => {
                    let text = " option is only supported by XREADGROUP. You called XREAD instead.";
                    return Err(Error::quoting("ERR The ", &name.to_ascii_uppercase(), text));
                }
                (b"streams", 1..) => break,
                _ => return Err(SYNTAX),
            }
        }
        let (keys, words) = options.0.split_at(options.0.len() / 2);
        if keys.len() != words.len() {
            let (name, symbol) = if in_group { ("xreadgroup", '>') } else { ("xread", '$') };
            let rule = format!("for each stream key an ID or '{symbol}' must be specified.");
            return Err(format!("ERR Unbalanced '{name}' list of streams: {rule}").into());
        }
        if in_group && read.reader.is_none() {
            return Err("ERR Missing GROUP option for XREADGROUP".into());
        }
        read.keys = args.len() - options.0.len()..args.len() - words.len();
        for (key, word) in keys.iter().zip(words) {
            let stream = match read.reader {
                Some([group, _]) => Some(find_group(db, key, group, " in XREADGROUP with GROUP option")?.0),
                None => db.stream(key)?,
            };
            read.ids.push(match *word {
                b"$" if in_group => return Err(LAST_ID_IN_GROUP),
                b"$" => stream.map_or(StreamId::MIN, Stream::last_id),
                b">" if in_group => UNDELIVERED,
                b">" => return Err(UNDELIVERED_WITHOUT_GROUP),
                id => ids::parse(id)?,
            });
        }
        Ok(read)
    }

    fn run(&self, db: &mut Database, args: Args, reply: &mut Reply) -> Result {
        let header = reply.mark();
        begin_streams(self.keys.len(), reply);
        let body = reply.mark();
        let mut served = 0;
        for (key, id) in args[self.keys.clone()].iter().zip(&self.ids) {
            let mark = reply.mark();
            match self.reader {
                Some(reader) => self.deliver(db, key, reader, *id, reply)?,
                None => self.list(db, key, *id, reply)?,
            }
            if reply.is_full() {
                return Ok(());
            }
            served += usize::from(reply.mark() > mark);
        }
        if served < self.keys.len() {
            let streams = reply.bytes()[body..].to_vec();
            reply.truncate(header);
            match (served, self.timeout_ms) {
                (0, Some(timeout_ms)) if db.can_block => return Err(self.block(args, timeout_ms)),
                (0, _) => reply.null_array(),
                _ => begin_streams(served, reply),
            }
            reply.raw(&streams);
        }
        Ok(())
    }

    fn block(&self, args: Args, timeout_ms: u64) -> Error {
        let (head, words) = args.split_at(self.keys.end);
        let rewritten = words.iter().any(|word| word == b"$").then(|| {
            let ids: Vec<_> = self.ids.iter().map(ToString::to_string).collect();
            let words: Vec<_> = head.iter().copied().chain(ids.iter().map(|id| id.as_bytes())).collect();
            let mut request = Vec::new();
            encode_request(&words, &mut request);
            request
        });
        let keys = self.keys.clone();
        let wakes_on_delete = self.reader.is_some();
        Error::Block(Box::new(Block { kind: Type::Stream, timeout_ms, keys, rewritten, wakes_on_delete }))
    }

    fn list(&self, db: &Database, key: &[u8], after: StreamId, reply: &mut Reply) -> Result {
        let entries = db.stream(key)?.map(|stream| stream.range(ids::above(after)).take(self.count));
        let Some(mut entries) = entries.filter(|entries| entries.len() > 0) else { return Ok(()) };
        begin_stream(key, reply);
        reply_entries(db, &mut entries, reply)
    }

    /// Delivers new entries to a consumer if `after` is `UNDELIVERED`. Otherwise redelivers its pending
    /// entries.
    fn deliver(
        &self,
        db: &mut Database,
        key: &[u8],
        reader: [&[u8]; 2],
        after: StreamId,
        reply: &mut Reply,
    ) -> Result {
        let [group, consumer] = reader;
        let (stream, view) = find_group(db, key, group, "")?;
        let delivered_ms = db.now_ms();
        let pending = |id, count| Edit::SetPending { group, id, consumer, delivered_ms, count };
        let mut edits = Vec::new();
        if after == UNDELIVERED {
            let mut last_delivered = view.last_delivered;
            let mut entries_read = view.entries_read;
            self.list(db, key, last_delivered, reply)?;
            for (id, _) in stream.range(ids::above(last_delivered)).take(self.count) {
                entries_read = count_delivery(stream, entries_read, last_delivered, id);
                last_delivered = id;
                edits.extend((!self.skips_pending).then(|| pending(id, 1)));
            }
            if last_delivered > view.last_delivered {
                edits.push(Edit::SetGroup { group, last_delivered, entries_read });
            }
        } else {
            let owned = view.consumer(consumer).map(|it| it.pending(ids::above(after)).take(self.count));
            begin_stream(key, reply);
            reply.array(owned.as_ref().map_or(0, ExactSizeIterator::len));
            for entry in owned.into_iter().flatten() {
                let fields = stream.get(entry.id);
                fields.map_or(db.spend(1), |fields| spend_on(db, fields))?;
                reply_entry(entry.id, fields, reply);
                edits.extend(fields.map(|_| pending(entry.id, entry.count.saturating_add(1))));
            }
        }
        // Entries that do not fit into the reply stay available for a read with a smaller count.
        if reply.is_full() {
            return Ok(());
        }
        db.reserve_log(edits.len(), group.len() + consumer.len())?;
        let added = edits.iter().filter(|it| after == UNDELIVERED && matches!(it, Edit::SetPending { .. }));
        admit_consumer(db, view, consumer, added.count())?;
        let attempt = match after {
            _ if edits.is_empty() => Attempt::FoundNothing,
            UNDELIVERED if !self.skips_pending => Attempt::Acquired,
            _ => Attempt::Read,
        };
        let is_new = view.consumer(consumer).is_none();
        for edit in record_attempt(view, reader, attempt, delivered_ms).into_iter().chain(edits) {
            db.write_unwatched(key, edit);
        }
        if is_new {
            db.notify(Class::Stream, "xgroup-createconsumer", key);
        }
        Ok(())
    }
}
