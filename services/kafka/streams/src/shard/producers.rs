//! The idempotent producers of one partition: which batch each of them must send next (KIP-98).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_protocol::layout;

use crate::batch::Header;
use crate::error::Error;
use crate::limits::{MAX_PRODUCERS, PRODUCER_EXPIRY_MS};
use crate::transaction::{self, ActiveProducer};

/// The number of a producer's latest batches that are recognized as duplicates. Clients keep at most this
/// many in flight.
const REMEMBERED_BATCHES: usize = 5;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Producers {
    known: BTreeMap<i64, Producer>,
    /// Greater than the id of every producer that has been forgotten.
    first_unforgotten: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Producer {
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
        Producers { known: BTreeMap::new(), first_unforgotten: 0 }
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

    /// Records a batch that has been appended and has its base offset.
    pub fn record(&mut self, batch: &Header, time_ms: u64) {
        if batch.producer < 0 || batch.is_control() {
            return;
        }
        if self.known.len() >= MAX_PRODUCERS && !self.known.contains_key(&batch.producer) {
            let last_offset = |producer: &Producer| producer.batches.last().map(|last| last.base_offset);
            let oldest = self.known.values().map(last_offset).min();
            self.forget(|producer| Some(last_offset(producer)) == oldest);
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

    /// Forgets the producers that have been idle for too long. Returns true if there were any.
    pub fn expire(&mut self, now_ms: u64) -> bool {
        self.forget(|producer| now_ms.saturating_sub(producer.appended_ms) > PRODUCER_EXPIRY_MS)
    }

    fn forget(&mut self, is_old: impl Fn(&Producer) -> bool) -> bool {
        let greatest = self.known.extract_if(.., |_, producer| is_old(producer)).map(|(id, _)| id).max();
        self.first_unforgotten = self.first_unforgotten.max(greatest.map_or(0, |id| id.saturating_add(1)));
        greatest.is_some()
    }
}

layout!(struct Producers { known, first_unforgotten });
layout!(struct Producer { epoch, appended_ms, batches });
layout!(struct Remembered { first_sequence, last_sequence, base_offset });
