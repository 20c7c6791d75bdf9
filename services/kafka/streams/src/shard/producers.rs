//! The idempotent producers of one partition: which batch each of them must send next (KIP-98).
//!
//! From [`LIMITS_LEVEL`](crate::limits::LIMITS_LEVEL) on, each producer has a key of its own, and is
//! forgotten only by age. Before, all are stored in the partition's head, and a new one displaces the least
//! recent.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::layout;

use super::keys;
use super::writes::Writes;
use crate::batch::Header;
use crate::error::Error;
use crate::limits::MAX_PRODUCERS;
use crate::topic::PartitionId;
use crate::transaction::{self, ActiveProducer};

/// The number of a producer's latest batches that are recognized as duplicates. Clients keep at most this
/// many in flight.
const REMEMBERED_BATCHES: usize = 5;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Producers {
    known: BTreeMap<i64, Producer>,
    /// Greater than the id of every producer that has been forgotten.
    first_unforgotten: i64,
    /// The producers whose own keys are out of date; `None` while producers are stored in the head.
    unsaved: Option<BTreeSet<i64>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Producer {
    epoch: i16,
    appended_ms: u64,
    /// The latest batches, oldest first.
    batches: Vec<Remembered>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Remembered {
    first_sequence: i32,
    last_sequence: i32,
    base_offset: i64,
}

impl Producers {
    pub const fn new() -> Self {
        Producers { known: BTreeMap::new(), first_unforgotten: 0, unsaved: None }
    }

    pub fn count(&self) -> u64 {
        self.known.len() as u64
    }

    pub fn has(&self, producer: i64) -> bool {
        self.known.contains_key(&producer)
    }

    /// Switches to a key for each producer, unless that has been done.
    pub fn use_own_keys(&mut self) {
        if self.unsaved.is_none() {
            self.unsaved.insert(BTreeSet::new()).extend(self.known.keys());
        }
    }

    /// Adds a producer that was read from its own key.
    pub fn load(&mut self, id: i64, producer: Producer) {
        self.known.insert(id, producer);
    }

    /// Writes the keys of the producers that have changed.
    pub(super) fn save(&mut self, partition: PartitionId, writes: &mut Writes) {
        for id in self.unsaved.as_mut().map(core::mem::take).unwrap_or_default() {
            match self.known.get(&id) {
                Some(producer) => writes.put(keys::producer(partition, id), producer),
                None => writes.remove(keys::producer(partition, id)),
            }
        }
    }

    /// Checks whether a batch may be appended. Returns its earlier base offset if it is a duplicate.
    ///
    /// A producer's first batch must have the sequence number 0. Otherwise, if the first batch is refused,
    /// the second could overtake it. A producer is exempt if it may have written before: that is, if it may
    /// have been forgotten, or if its id is less than `first_new_producer`.
    pub fn check(&self, batch: &Header, first_new_producer: i64) -> Result<Option<i64>, Error> {
        let expected = match self.known.get(&batch.producer) {
            None if batch.producer < first_new_producer.max(self.first_unforgotten).max(0) => {
                return Ok(None);
            }
            None => 0,
            // A transactional batch is exempt: its ticket from the coordinator proves that its epoch is
            // current, even if a recovery has set the producer's epoch back.
            Some(producer) if batch.producer_epoch < producer.epoch && !batch.is_transactional() => {
                return Err(Error::ProducerFenced);
            }
            Some(producer) if batch.producer_epoch != producer.epoch => 0,
            Some(producer) => {
                let sequences = (batch.first_sequence, batch.last_sequence());
                let is_same = |old: &&Remembered| (old.first_sequence, old.last_sequence) == sequences;
                if let Some(old) = producer.batches.iter().find(is_same) {
                    return Ok(Some(old.base_offset));
                }
                producer.batches.last().map_or(0, |last| last.last_sequence.wrapping_add(1) & i32::MAX)
            }
        };
        if batch.first_sequence == expected { Ok(None) } else { Err(Error::OutOfOrderSequence) }
    }

    /// Returns true if a batch is newer than its producer's last one, and that one lies before `offset`.
    pub fn is_resuming(&self, batch: &Header, offset: i64) -> bool {
        let Some(producer) = self.known.get(&batch.producer) else { return false };
        producer.batches.last().is_some_and(|last| {
            // Sequence numbers wrap around, so half of them count as newer.
            let distance = batch.first_sequence.wrapping_sub(last.last_sequence) & i32::MAX;
            let is_newer = batch.producer_epoch > producer.epoch || (1..i32::MAX / 2).contains(&distance);
            is_newer && last.base_offset < offset
        })
    }

    /// Records a batch that has been appended and has its base offset.
    pub fn record(&mut self, batch: &Header, time_ms: u64) {
        if batch.producer < 0 || batch.is_control() {
            return;
        }
        if let Some(unsaved) = &mut self.unsaved {
            unsaved.insert(batch.producer);
        } else if self.known.len() >= MAX_PRODUCERS && !self.has(batch.producer) {
            let last_offset = |producer: &Producer| producer.batches.last().map(|last| last.base_offset);
            let oldest = self.known.values().map(last_offset).min();
            self.forget(|_, producer| Some(last_offset(producer)) == oldest);
        }
        let producer = self.known.entry(batch.producer).or_default();
        if producer.epoch != batch.producer_epoch {
            producer.batches.clear();
        }
        if producer.batches.len() == REMEMBERED_BATCHES {
            producer.batches.remove(0);
        }
        producer.epoch = batch.producer_epoch;
        producer.appended_ms = time_ms;
        producer.batches.reserve_exact(1);
        producer.batches.push(Remembered {
            first_sequence: batch.first_sequence,
            last_sequence: batch.last_sequence(),
            base_offset: batch.base_offset,
        });
    }

    /// Lists the producers, without their transactions.
    pub fn list(&self) -> impl Iterator<Item = ActiveProducer> {
        self.known.iter().map(|(&id, known)| ActiveProducer {
            producer: transaction::Producer { id, epoch: known.epoch },
            last_sequence: known.batches.last().map_or(-1, |last| last.last_sequence),
            appended_ms: known.appended_ms,
            transaction_offset: None,
        })
    }

    /// Forgets the producers that `is_expired` selects by their id and the time of their last batch. Returns
    /// true if there were any.
    pub fn expire(&mut self, is_expired: &dyn Fn(i64, u64) -> bool) -> bool {
        self.forget(|id, producer| is_expired(id, producer.appended_ms))
    }

    fn forget(&mut self, is_old: impl Fn(i64, &Producer) -> bool) -> bool {
        let count = self.known.len();
        for (id, _) in self.known.extract_if(.., |id, producer| is_old(*id, producer)) {
            self.first_unforgotten = self.first_unforgotten.max(id.saturating_add(1));
            if let Some(unsaved) = &mut self.unsaved {
                unsaved.insert(id);
            }
        }
        self.known.len() < count
    }
}

impl Encode for Producers {
    fn encode(&self, out: &mut Writer) {
        let none = BTreeMap::new();
        let in_head = if self.unsaved.is_some() { &none } else { &self.known };
        in_head.encode(out);
        self.first_unforgotten.encode(out);
    }
}

impl Decode for Producers {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        Ok(Producers {
            known: Decode::decode(input)?,
            first_unforgotten: Decode::decode(input)?,
            unsaved: None,
        })
    }
}

layout!(struct Producer { epoch, appended_ms, batches });
layout!(struct Remembered { first_sequence, last_sequence, base_offset });
