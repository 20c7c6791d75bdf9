//! Decodes a stream: its nodes of entries, its counters and its groups.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use quorate_table::{Edit, Fields, StreamId, Type};

use super::{Decoder, EDIT_BYTES};
use crate::error::{Error, Result, check};
use crate::format::*;
use crate::input::Input;
use crate::packed::Listpack;

impl Decoder<'_> {
    pub(super) fn stream(&mut self, tag: u8) -> Result {
        self.edits.push(Edit::Create(Type::Stream), 0)?;
        let mut top = StreamId::MIN;
        let mut len = 0;
        for _ in 0..self.input.number()? {
            let base = self.string()?.try_into().or(Err(Error::Malformed("id of a node")))?;
            let node = self.string()?;
            len += self.node(StreamId::from_be_bytes(base), Listpack::new(&node)?, &mut top)?;
        }
        // Some releases of Redis have stored a wrong length. The entries themselves have been validated.
        let stored_len = self.input.number()?;
        let last_id = self.id()?;
        check(last_id >= top, "order of ids")?;
        let mut max_deleted_id = StreamId::MIN;
        let mut entries_added = len;
        if tag >= STREAM_2 {
            let _first_id = self.id()?;
            max_deleted_id = self.id()?;
            entries_added = self.input.number()?;
            check(
                (len.min(stored_len)..=i64::MAX as u64).contains(&entries_added),
                "number of added entries",
            )?;
            entries_added = entries_added.max(len);
        }
        self.edits.push(Edit::SetStreamIds { last_id, max_deleted_id, entries_added }, 0)?;
        for _ in 0..self.input.number()? {
            self.group(tag)?;
        }
        if tag >= STREAM_4 {
            let _producer_limits = [self.input.number()?, self.input.number()?];
            self.refuse_any(IDEMPOTENT_PRODUCERS)?;
            let _producer_statistics = [self.input.number()?, self.input.number()?];
        }
        Ok(())
    }

    fn id(&mut self) -> Result<StreamId> {
        Ok(StreamId { ms: self.input.number()?, seq: self.input.number()? })
    }

    fn refuse_any(&mut self, reason: &'static str) -> Result {
        if self.input.number()? == 0 { Ok(()) } else { Err(Error::Unsupported(reason)) }
    }

    /// Decodes one listpack of a stream: appends its live entries, raises `top` to the last one's id, and
    /// returns their count.
    fn node(&mut self, base: StreamId, mut node: Listpack, top: &mut StreamId) -> Result<u64> {
        let claimed = [node.number()?, node.number()?];
        let shared_count = node.number()?;
        let shared_names = node;
        (0..shared_count).try_for_each(|_| node.element().map(drop))?;
        check(node.number()? == 0, "node of a stream")?;
        let mut live = 0;
        let mut deleted = 0;
        let mut buffer = Vec::new();
        while !node.is_finished() {
            let start = node.position;
            let flags = node.number()?;
            let ms = base.ms.wrapping_add(node.number()?);
            let id = StreamId { ms, seq: base.seq.wrapping_add(node.number()?) };
            let mut names = (flags & SHARED_FIELDS != 0).then_some(shared_names);
            let count = if names.is_some() { shared_count } else { node.number()? };
            let mut pairs = Vec::new();
            for _ in 0..count {
                let name = names.as_mut().unwrap_or(&mut node).element()?.text();
                let value = node.element()?.text();
                if flags & DELETED == 0 {
                    self.edits.budget.spend(EDIT_BYTES + name.len() + value.len())?;
                    pairs.push((name, value));
                }
            }
            check(count > 0 && node.position - start == node.number()?, "entry of a stream")?;
            if flags & DELETED != 0 {
                deleted += 1;
                continue;
            }
            check(id > *top, "order of ids")?;
            *top = id;
            live += 1;
            let fields = Fields::pack(pairs.iter().map(|(name, value)| (&**name, &**value)), &mut buffer);
            self.edits.push(Edit::AppendEntry { id, fields }, 0)?;
        }
        check(claimed == [live, deleted], "node of a stream")?;
        Ok(live)
    }

    fn group(&mut self, tag: u8) -> Result {
        let group = &self.string()?;
        let last_delivered = self.id()?;
        let entries_read = if tag >= STREAM_2 { present(self.input.number()?) } else { None };
        self.edits.push(Edit::SetGroup { group, last_delivered, entries_read }, group.len())?;
        let mut unowned = BTreeMap::new();
        for _ in 0..self.input.number()? {
            let id = StreamId::from_be_bytes(self.input.array()?);
            let delivery = (self.input.unsigned(8)?, self.input.number()?);
            self.edits.budget.spend(EDIT_BYTES)?;
            check(unowned.insert(id, delivery).is_none(), "duplicate")?;
        }
        let mut consumers = BTreeSet::new();
        for _ in 0..self.input.number()? {
            let consumer = &self.string()?;
            check(consumers.insert(consumer.clone()), "duplicate")?;
            let bytes = group.len() + consumer.len();
            let seen_ms = self.input.unsigned(8)?;
            let active_ms = present(if tag >= STREAM_3 { self.input.unsigned(8)? } else { seen_ms });
            self.edits.push(Edit::SetConsumer { group, consumer, seen_ms, active_ms }, bytes)?;
            for _ in 0..self.input.number()? {
                let id = StreamId::from_be_bytes(self.input.array()?);
                let (delivered_ms, count) = unowned.remove(&id).ok_or(Error::Malformed("pending entry"))?;
                self.edits.push(Edit::SetPending { group, id, consumer, delivered_ms, count }, bytes)?;
            }
        }
        if tag >= STREAM_5 {
            self.refuse_any(NACKED_ENTRIES)?;
        }
        check(unowned.is_empty(), "pending entry")
    }
}

fn present(value: u64) -> Option<u64> {
    (value != ABSENT).then_some(value)
}
