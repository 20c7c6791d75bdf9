//! A shard in memory, and batches for it.

use bytes::{BufMut, Bytes};
use quorate_group::Replicated;
use quorate_kv::{MemoryStorage, State};
use quorate_streams::batch::HEADER_BYTES;
use quorate_streams::{Command, Outcome, PartitionId, ShardSite, TopicId};

pub const START_MS: u64 = 1_700_000_000_000;
pub const DAY_MS: u64 = 24 * 60 * 60 * 1000;

pub struct Shard {
    pub state: ShardSite<MemoryStorage>,
    /// The index of the last entry that was applied.
    pub applied: u64,
}

impl Shard {
    pub fn new() -> Self {
        Shard { state: ShardSite::restore(State::restore(MemoryStorage::default())).unwrap(), applied: 0 }
    }

    pub fn apply(&mut self, time_ms: u64, command: Command) -> Outcome {
        let outcome = self.state.apply(self.applied + 1, time_ms, command);
        self.finish_entry();
        outcome
    }

    /// Does what the real `Machine` does after `ShardKind` has applied a log entry.
    pub fn finish_entry(&mut self) {
        self.applied += 1;
        self.state.store_mut().apply_noop(self.applied, (1, 1));
        while self.state.store_mut().compact_step(1000) {}
    }

    /// Returns the shard as a member has it after a restart.
    pub fn restored(&self) -> Shard {
        let store = State::restore(self.state.store().storage().clone());
        Shard { state: ShardSite::restore(store).unwrap(), applied: self.applied }
    }
}

pub fn partition(topic: u64, index: u32) -> PartitionId {
    PartitionId { topic: TopicId(topic), index }
}

/// Describes a batch. A shard reads only the header, so `mark` and the padding stand in for the records.
#[derive(Clone, Copy, Debug)]
pub struct Batch {
    pub producer: i64,
    pub epoch: i16,
    pub sequence: i32,
    pub records: i32,
    pub timestamp: i64,
    pub mark: u64,
    pub padding: usize,
}

impl Batch {
    /// Returns a batch with one record, of a producer that is not idempotent.
    pub fn plain(mark: u64) -> Self {
        Batch { producer: -1, epoch: -1, sequence: -1, records: 1, timestamp: 0, mark, padding: 0 }
    }

    /// Returns the batch as a producer sends it.
    pub fn sent(&self) -> Bytes {
        self.encode(0, -1)
    }

    /// Returns the batch as a consumer must get it.
    pub fn placed(&self, base_offset: i64) -> Bytes {
        self.encode(base_offset, 0)
    }

    fn encode(&self, base_offset: i64, leader_epoch: i32) -> Bytes {
        let mut out = Vec::new();
        out.put_i64(base_offset);
        out.put_i32((HEADER_BYTES - 12 + 8 + self.padding) as i32);
        out.put_i32(leader_epoch);
        // The format, the checksum and the attributes.
        out.put_slice(&[2, 0, 0, 0, 0, 0, 0]);
        out.put_i32(self.records - 1);
        out.put_i64(self.timestamp);
        out.put_i64(self.timestamp);
        out.put_i64(self.producer);
        out.put_i16(self.epoch);
        out.put_i32(self.sequence);
        out.put_i32(self.records);
        out.put_u64(self.mark);
        out.put_bytes(7, self.padding);
        out.into()
    }
}

pub fn mark_of(batch: &[u8]) -> u64 {
    u64::from_be_bytes(*batch[HEADER_BYTES..].first_chunk().unwrap())
}
