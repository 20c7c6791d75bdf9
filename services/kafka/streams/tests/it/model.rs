//! A model of a shard's partitions and offsets: plain lists, without keys, pages or running totals.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_streams::group::Offset;
use quorate_streams::limits::{MAX_PRODUCERS, OFFSET_EXPIRY_MS, PRODUCER_EXPIRY_MS};
use quorate_streams::{Appended, Bounds, Error, Offload, PartitionId, Retention, Segment, TopicId};

use crate::common::Batch;

/// A piece of a partition: either one batch of its tail, or one segment.
#[derive(Clone, Debug)]
pub struct Piece {
    pub base_offset: i64,
    pub end_offset: i64,
    pub bytes: u64,
    pub timestamp: i64,
    pub appended_ms: u64,
    pub content: Content,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Content {
    Batch(Bytes),
    Segment(Segment),
}

#[derive(Default)]
pub struct Log {
    /// The rules of level 7 hold.
    pub is_upgraded: bool,
    pub start_offset: i64,
    pub end_offset: i64,
    pub pieces: Vec<Piece>,
    /// The batches of each producer's current epoch, each with its base offset and the time of its append.
    pub producers: BTreeMap<i64, Vec<(Batch, i64, u64)>>,
    forgotten: BTreeSet<i64>,
}

#[derive(Default)]
pub struct Group {
    pub offsets: BTreeMap<PartitionId, Offset>,
    idle_since_ms: Option<u64>,
}

#[derive(Default)]
pub struct Model {
    pub logs: BTreeMap<PartitionId, Log>,
    pub groups: BTreeMap<String, Group>,
    pub closed: BTreeSet<TopicId>,
    pub epoch: u32,
}

/// Returns the sequence number that follows a batch.
pub fn next_sequence(batch: &Batch) -> i32 {
    ((i64::from(batch.sequence) + i64::from(batch.records)) % (1 << 31)) as i32
}

impl Log {
    pub fn bounds(&self) -> Bounds {
        let bytes = self.pieces.iter().map(|piece| piece.bytes).sum();
        Bounds {
            start_offset: self.start_offset,
            end_offset: self.end_offset,
            stable_offset: self.end_offset,
            bytes,
        }
    }

    pub fn tail(&self) -> &[Piece] {
        &self.pieces[self.segments().count()..]
    }

    pub fn segments(&self) -> impl Iterator<Item = Segment> {
        self.pieces.iter().filter_map(|piece| match piece.content {
            Content::Segment(segment) => Some(segment),
            Content::Batch(_) => None,
        })
    }

    /// Returns the base offset of a duplicate, or `None` for a batch that is to be appended.
    fn check(&self, batch: &Batch, first_new_producer: i64) -> Result<Option<i64>, Error> {
        let must_be =
            |sequence| if batch.sequence == sequence { Ok(None) } else { Err(Error::OutOfOrderSequence) };
        let Some(history) = self.producers.get(&batch.producer) else {
            let may_have_written =
                batch.producer < first_new_producer || self.forgotten.last() >= Some(&batch.producer);
            return if may_have_written { Ok(None) } else { must_be(0) };
        };
        let (last, ..) = history[history.len() - 1];
        if batch.epoch != last.epoch {
            return if batch.epoch < last.epoch { Err(Error::ProducerFenced) } else { must_be(0) };
        }
        let mut recent = history.iter().rev().take(5);
        match recent.find(|(old, ..)| old.sequence == batch.sequence && old.records == batch.records) {
            Some((_, base_offset, _)) => Ok(Some(*base_offset)),
            None => must_be(next_sequence(&last)),
        }
    }

    pub fn append(&mut self, batch: Batch, first_new_producer: i64, now_ms: u64) -> Result<Appended, Error> {
        if let Some(base_offset) = self.check(&batch, first_new_producer)? {
            return Ok(Appended { base_offset, start_offset: self.start_offset, is_duplicate: false });
        }
        let base_offset = self.end_offset;
        let placed = batch.placed(base_offset);
        self.end_offset += i64::from(batch.records);
        self.pieces.push(Piece {
            base_offset,
            end_offset: self.end_offset,
            bytes: placed.len() as u64,
            timestamp: batch.timestamp,
            appended_ms: now_ms,
            content: Content::Batch(placed),
        });
        if batch.producer >= 0 {
            let history = self.producers.entry(batch.producer).or_default();
            history.retain(|(old, ..)| old.epoch == batch.epoch);
            history.push((batch, base_offset, now_ms));
        }
        if self.producers.len() > MAX_PRODUCERS && !self.is_upgraded {
            let (&oldest, _) = self.producers.iter().min_by_key(|(_, it)| it[it.len() - 1].1).unwrap();
            self.producers.remove(&oldest);
            self.forgotten.insert(oldest);
        }
        Ok(Appended { base_offset, start_offset: self.start_offset, is_duplicate: false })
    }

    pub fn offload(&mut self, offload: &Offload, epoch: u32) -> Result<(), Error> {
        let &Offload { base_offset, end_offset, blob, .. } = offload;
        let last = self.tail().iter().position(|piece| piece.end_offset == end_offset);
        let taken = &self.tail()[..=last.ok_or(Error::StaleOffload)?];
        let bytes = taken.iter().map(|piece| piece.bytes).sum();
        if taken[0].base_offset != base_offset || bytes != blob.size || blob.id.epoch + 2 <= epoch {
            return Err(Error::StaleOffload);
        }
        let timestamp = taken.iter().map(|piece| piece.timestamp).max().unwrap();
        let appended_ms = taken[taken.len() - 1].appended_ms;
        let content = Content::Segment(Segment { blob, end_offset, max_timestamp: timestamp, appended_ms });
        let first = self.segments().count();
        let segment = Piece { base_offset, end_offset, bytes, timestamp, appended_ms, content };
        self.pieces.splice(first..first + taken.len(), [segment]);
        Ok(())
    }

    pub fn trim(&mut self, offset: i64) -> Result<i64, Error> {
        match offset {
            -1 => self.start_offset = self.end_offset,
            _ if offset < 0 || offset > self.end_offset => return Err(Error::OffsetOutOfRange),
            _ => self.start_offset = self.start_offset.max(offset),
        }
        self.pieces.retain(|piece| piece.end_offset > self.start_offset);
        Ok(self.start_offset)
    }

    pub fn expired(&self, rule: &Retention) -> Option<i64> {
        let is_expired = |at: &usize| {
            let piece = &self.pieces[*at];
            let later_bytes: u64 = self.pieces[at + 1..].iter().map(|piece| piece.bytes).sum();
            piece.appended_ms < rule.since_ms && piece.timestamp < rule.since_ms as i64
                || later_bytes >= rule.max_bytes
        };
        (0..self.pieces.len()).take_while(is_expired).last().map(|at| self.pieces[at].end_offset)
    }
}

impl Model {
    pub fn log(&mut self, id: PartitionId) -> Result<&mut Log, Error> {
        if self.closed.contains(&id.topic) {
            return Err(Error::NoSuchTopic);
        }
        Ok(self.logs.entry(id).or_default())
    }

    pub fn close(&mut self, topic: TopicId) {
        self.closed.insert(topic);
        self.logs.retain(|id, _| id.topic != topic);
        self.groups.values_mut().for_each(|group| group.offsets.retain(|id, _| id.topic != topic));
    }

    pub fn set_offset(&mut self, group: &str, id: PartitionId, offset: Option<Offset>) {
        let group = self.groups.entry(group.into()).or_default();
        group.idle_since_ms = None;
        match offset {
            Some(offset) if !self.closed.contains(&id.topic) => group.offsets.insert(id, offset),
            _ => group.offsets.remove(&id),
        };
    }

    pub fn sweep(&mut self, now_ms: u64) {
        self.epoch += 1;
        for log in self.logs.values_mut() {
            let idle = log.producers.extract_if(.., |_, it| now_ms - it[it.len() - 1].2 > PRODUCER_EXPIRY_MS);
            log.forgotten.extend(idle.map(|(id, _)| id));
        }
        self.groups
            .retain(|_, group| now_ms - *group.idle_since_ms.get_or_insert(now_ms) <= OFFSET_EXPIRY_MS);
    }
}
