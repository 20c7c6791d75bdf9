//! A consumer that assigns all partitions to itself. It fetches, commits its position, resumes from its
//! group's committed offset, seeks to the end, and sometimes deletes the records that it has read.

use std::collections::BTreeMap;
use std::ops::Range;

use quorate_checker::topics::{Commit, Step};
use quorate_streams::group::{GroupCall, Identity, Offset};
use quorate_streams::{Error, Read};

use super::batches;
use super::clients::{Client, Partition, only};
use crate::draw::one_of;

const GROUPS: [&str; 2] = ["readers", "auditors"];

/// How long a fetch waits if there are no records.
const WAIT_MS: u64 = 50;

pub struct Consumer {
    client: Client,
    /// An index into `GROUPS`.
    group: u64,
    /// The offset of the next fetch, by the number of the partition.
    positions: BTreeMap<u64, u64>,
}

impl Consumer {
    pub fn new(client: Client) -> Self {
        Consumer { group: client.number % GROUPS.len() as u64, client, positions: BTreeMap::new() }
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

    /// Reads every partition from its start to its end, and the offsets of all groups.
    pub async fn read_everything(self) -> Option<()> {
        let client = &self.client;
        for &partition in client.partitions.iter() {
            let mut left = client.insist("a read of the bounds", || self.bounds(partition)).await?;
            while !left.is_empty() {
                let offset = left.start;
                left.start = client.insist("a fetch", || self.fetch(partition, offset)).await?;
                if left.start <= offset {
                    client.back_off("the progress of a fetch", Error::Unavailable).await?;
                }
            }
            for group in 0..GROUPS.len() as u64 {
                client.insist("a read of an offset", || self.committed(partition, group)).await?;
            }
        }
        Some(())
    }

    /// Takes one random step in a partition. Returns the new position.
    async fn act(&self, partition: Partition) -> Result<u64, Error> {
        match (self.positions.get(&partition.number).copied(), self.client.below(100)) {
            (Some(position), 0..55) => self.fetch(partition, position).await,
            (Some(position), 55..72) => self.commit(partition, position).await.map(|()| position),
            (Some(position), 72..74) => self.trim(partition, position).await.map(|()| position),
            (_, 74..84) => self.fetch(partition, self.bounds(partition).await?.end).await,
            _ => Ok(self.committed(partition, self.group).await?.map_or(0, |commit| commit.offset)),
        }
    }

    async fn bounds(&self, partition: Partition) -> Result<Range<u64>, Error> {
        let Partition { shard, id, .. } = partition;
        let invoked = self.client.stamp();
        let bounds = self
            .client
            .request(|streams| async move { only(streams.bounds(vec![(shard, id)]).await) })
            .await?;
        let bounds = bounds.start_offset as u64..bounds.end_offset as u64;
        self.client.record(partition, invoked, Step::Bounds(bounds.clone()));
        Ok(bounds)
    }

    /// Fetches from `offset`, and returns the next position. That is the start if `offset` is out of range.
    async fn fetch(&self, partition: Partition, offset: u64) -> Result<u64, Error> {
        let Partition { shard, id, .. } = partition;
        let max_bytes = one_of(&mut self.client.sim.world().random, &[1, 300, 1 << 20]);
        let read = Read { partition: id, offset: offset as i64, max_bytes };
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
                Ok(self.bounds(partition).await?.start)
            }
            fetched => {
                let records: Vec<_> = fetched?.batches.iter().flat_map(batches::decode).collect();
                let next = records.last().map_or(offset, |(last, _)| last + 1);
                self.client.record(partition, invoked, Step::Fetch { offset, records });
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

    /// Commits on behalf of no member of the group. The offset's metadata is the id of the commit.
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

    async fn committed(&self, partition: Partition, group: u64) -> Result<Option<Commit>, Error> {
        let name = GROUPS[group as usize];
        let wanted = Some(vec![partition.id]);
        let invoked = self.client.stamp();
        let offsets =
            self.client.request(|streams| async move { streams.offsets(name, wanted).await }).await?;
        let found = offsets.first().map(|(_, stored)| Commit {
            id: stored.metadata.parse().expect("the metadata is the id of a commit"),
            offset: stored.offset as u64,
        });
        self.client.record(partition, invoked, Step::ReadCommit { group, found });
        Ok(found)
    }
}
