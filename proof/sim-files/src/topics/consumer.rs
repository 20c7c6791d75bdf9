//! A consumer that assigns all partitions to itself. It fetches, commits its position, resumes from its
//! group's committed offset, seeks to the start or the end, and sometimes deletes the records that it has
//! read. Most consumers read only committed records.

use std::collections::BTreeMap;

use quorate_checker::topics::{Commit, Step};
use quorate_streams::group::{GroupCall, Identity, Offset};
use quorate_streams::{Error, Read};

use super::batches;
use super::clients::{Client, GROUPS, Partition, only};
use crate::draw::one_of;

/// How long a fetch waits if there are no records.
const WAIT_MS: u64 = 50;

/// A limit that lets a fetch return all segments of a partition.
const ALL_BYTES: u32 = 1 << 20;

pub struct Consumer {
    client: Client,
    /// The consumer group, as an index into `GROUPS`.
    group: u64,
    is_committed: bool,
    /// The offset of the next fetch, by the number of the partition.
    positions: BTreeMap<u64, u64>,
}

impl Consumer {
    pub fn new(client: Client) -> Self {
        Consumer {
            group: client.number % GROUPS.len() as u64,
            is_committed: client.number % 3 != 1,
            client,
            positions: BTreeMap::new(),
        }
    }

    /// Consumes until the faults end.
    pub async fn run(mut self) {
        while self.client.is_faulty() {
            let partition = self.client.any_partition();
            if let Ok(position) = self.act(partition).await {
                self.positions.insert(partition.number, position);
            }
            self.client.sim.idle(self.client.sim.settings.faults_ms / 40).await;
        }
    }

    /// Reads every partition from its start to its end, and the committed offsets of all consumer groups.
    pub async fn read_everything(self) -> Option<()> {
        let client = &self.client;
        for &partition in client.partitions.iter() {
            let stable = || async {
                let bounds = client.bounds(partition).await?;
                let offsets = bounds.start_offset as u64..bounds.end_offset as u64;
                (bounds.stable_offset == bounds.end_offset)
                    .then_some(offsets)
                    .ok_or(Error::TransactionIsEnding)
            };
            let mut left = client.insist("a read of stable bounds", stable).await?;
            while !left.is_empty() {
                let offset = left.start;
                left.start = client.insist("a fetch", || self.fetch(partition, offset, ALL_BYTES)).await?;
                if left.start <= offset {
                    client.back_off("the progress of a fetch", Error::Unavailable).await?;
                }
            }
            for group in 0..GROUPS.len() as u64 {
                let stable = || async {
                    let (_, is_pending) = client.committed(partition, group).await?;
                    if is_pending { Err(Error::TransactionIsEnding) } else { Ok(()) }
                };
                client.insist("a read of a stable offset", stable).await?;
            }
        }
        Some(())
    }

    /// Takes one random step in a partition. Returns the offset of the consumer's next fetch.
    async fn act(&self, partition: Partition) -> Result<u64, Error> {
        let client = &self.client;
        let max_bytes = one_of(&mut client.sim.world().random, &[1, 300, ALL_BYTES]);
        match (self.positions.get(&partition.number).copied(), client.below(100)) {
            (Some(position), 0..50) => self.fetch(partition, position, max_bytes).await,
            (Some(position), 50..65) => self.commit(partition, position).await.map(|()| position),
            (Some(position), 65..67) if !partition.is_compacted => {
                self.trim(partition, position).await.map(|()| position)
            }
            (_, 67..77) => {
                self.fetch(partition, client.bounds(partition).await?.end_offset as u64, max_bytes).await
            }
            (_, 77..87) => self.fetch(partition, 0, ALL_BYTES).await,
            _ => Ok(client.committed(partition, self.group).await?.0.map_or(0, |commit| commit.offset)),
        }
    }

    /// Fetches from `offset`, and returns the offset for the next fetch. If `offset` is out of range, returns
    /// the partition's start offset.
    async fn fetch(&self, partition: Partition, offset: u64, max_bytes: u32) -> Result<u64, Error> {
        let Partition { shard, id, .. } = partition;
        let read = Read { partition: id, offset: offset as i64, max_bytes, is_committed: self.is_committed };
        let invoked = self.client.stamp();
        let fetched = self.client.request(|streams| async move {
            let fetched = only(streams.fetch(vec![(shard, read)], max_bytes).await)?;
            if !fetched.batches.is_empty() {
                return Ok(fetched);
            }
            streams.wait_for_records(vec![(shard, (id, fetched.bounds.end_offset))], WAIT_MS).await;
            only(streams.fetch(vec![(shard, read)], max_bytes).await)
        });
        match fetched.await {
            Err(Error::OffsetOutOfRange) => {
                self.client.sim.world().count("offsets out of range");
                self.client.record(partition, invoked, Step::OutOfRange { offset });
                Ok(self.client.bounds(partition).await?.start_offset as u64)
            }
            fetched => {
                let fetch = batches::consume(read, fetched?);
                let next = fetch.offsets.end;
                self.client.record(partition, invoked, Step::Fetch(fetch));
                Ok(next)
            }
        }
    }

    async fn trim(&self, partition: Partition, offset: u64) -> Result<(), Error> {
        let offsets = vec![(partition.shard, (partition.id, offset as i64))];
        // The outcome does not matter to the check, so the request is recorded before it is sent.
        self.client.record(partition, self.client.stamp(), Step::Trim { offset });
        self.client.request(|streams| async move { only(streams.trim(offsets).await).map(drop) }).await
    }

    /// Commits an offset without being a member of the consumer group. The offset's metadata is the id of the
    /// commit.
    async fn commit(&self, partition: Partition, offset: u64) -> Result<(), Error> {
        let group = self.group;
        let id = self.client.stamp();
        let stored = Offset { offset: offset as i64, leader_epoch: 0, metadata: id.to_string() };
        let offsets = vec![(partition.id, stored)];
        let call = GroupCall::Commit { identity: Identity::default(), generation: -1, offsets };
        let name = GROUPS[group as usize];
        let result = self.client.request(|streams| async move { streams.coordinate(name, call).await }).await;
        if matches!(result, Ok(_) | Err(Error::OutcomeUnknown)) {
            let step = Step::Commit { group, commit: Commit { id, offset }, is_acknowledged: result.is_ok() };
            self.client.record(partition, id, step);
        }
        result.map(|_| self.client.sim.world().count("offsets committed"))
    }
}
