//! Reads topics for a backup, and restores them with the same offsets.
//!
//! A restore creates a hidden topic, imports the records and then the consumers' offsets, and finally reveals
//! the topic. So no producer can write between the restored records, and no consumer starts without its
//! offset. Each step can be repeated. All reads are linearizable, and no read creates the shards.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_volumes::Blob;

use super::{Streams, join_all};
use crate::batch::Header;
use crate::catalog::{CatalogChange, NewTopic};
use crate::command::{Command, GroupOffset, Import};
use crate::error::Error;
use crate::limits::MAX_APPEND_BYTES;
use crate::query::{Answer, Bounds, Data, Found, Query, Read};
use crate::topic::{PartitionId, Topic, TopicId, shard_of_group};

/// The next records of a partition to be written to a backup: one segment, or a part of the tail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exported {
    /// The import that restores these records. It has no batches yet if they are in a segment.
    pub import: Import,
    /// If the records are in a segment, its blob, which [`Streams::export_segment`] reads.
    pub segment: Option<Blob>,
    /// The partition's end offset.
    pub end_offset: i64,
}

impl Streams {
    /// Returns a page of the offsets that the consumer groups of one shard have committed for a topic, and
    /// where the next page begins. `from` is empty for the first page.
    ///
    /// # Errors
    /// Fails if the shard does not answer.
    pub async fn export_offsets(
        &self,
        number: u8,
        topic: TopicId,
        from: Bytes,
    ) -> Result<(Vec<GroupOffset>, Option<Bytes>), Error> {
        let query = Query::TopicOffsets { topic, from };
        ask!(self.shard(number)?, query, Answer::TopicOffsets { offsets, next } => (offsets, next))
    }

    /// Returns the records from `offset` on, or from the partition's start if that is later.
    ///
    /// # Errors
    /// Fails if the shard does not answer, if the topic is deleted, or if `offset` is past the end.
    pub async fn export(&self, number: u8, partition: PartitionId, offset: i64) -> Result<Exported, Error> {
        let shard = self.shard(number)?;
        let mut first_offset = offset;
        let Found { bounds, data, .. } = loop {
            let max_bytes = MAX_APPEND_BYTES as u32;
            let reads = [Read { partition, offset: first_offset, max_bytes, is_committed: false }].into();
            let query = Query::Read { reads, max_bytes, has_minimum: true };
            match ask!(shard, query, Answer::Data(mut found) => found.pop())?.ok_or(Error::Internal)? {
                Err(Error::OffsetOutOfRange) => {}
                found => break found?,
            }
            let bounds = self.bounds([(number, partition)].into()).await.pop().ok_or(Error::Internal)??;
            if bounds.start_offset <= first_offset {
                return Err(Error::OffsetOutOfRange);
            }
            first_offset = bounds.start_offset;
        };
        let (batches, segment) = match data {
            Data::Batches(batches) => (batches, None),
            Data::Segments(segments) => (Vec::new(), Some(*segments.first().ok_or(Error::Internal)?)),
        };
        let of_batches = batches.last().and_then(|last| Header::parse(last)).map(|last| last.end_offset());
        let end_offset = segment.map(|it| it.end_offset).or(of_batches).unwrap_or(bounds.end_offset);
        let is_start = first_offset == bounds.start_offset;
        let import =
            Import { partition, first_offset, end_offset, is_start, batches: batches.concat().into() };
        Ok(Exported { import, segment: segment.map(|it| it.blob), end_offset: bounds.end_offset })
    }

    /// Returns the batches in a segment.
    ///
    /// # Errors
    /// Returns [`Error::Unreadable`] if no member delivers them.
    pub async fn export_segment(&self, number: u8, blob: Blob) -> Result<Bytes, Error> {
        self.read_segment(self.shard(number)?.id, blob).await
    }

    /// Creates a hidden topic for the restore that `origin` identifies, and the shards if there are none.
    /// Returns that topic, or `None` if the same restore has finished before. The name and the settings must
    /// have been checked.
    ///
    /// # Errors
    /// Fails if a topic of another origin has the name, or if no majority of the cluster's voting members
    /// answers.
    pub async fn begin_restore(&self, topic: NewTopic, origin: Bytes) -> Result<Option<Arc<Topic>>, Error> {
        self.prepare_for_topics().await?;
        let name = topic.name.clone();
        let change = CatalogChange::BeginRestore { topic, salt: self.salt(), origin: origin.clone() };
        let created: Result<(), Error> = self.change_catalog([change].into()).await.into_iter().collect();
        let catalog = self.catalog().await?;
        match catalog.origin(&name) == Some(&origin) {
            true => Ok(catalog.unfinished(&name).cloned()),
            false => Err(created.err().unwrap_or(Error::NoSuchTopic)),
        }
    }

    /// Returns the offsets of all partitions of a topic.
    ///
    /// # Errors
    /// Fails if a shard does not answer.
    pub async fn topic_bounds(&self, topic: &Topic) -> Result<Vec<Bounds>, Error> {
        let partitions = (0..topic.partitions).filter_map(|index| topic.partition(index));
        self.bounds(partitions.collect()).await.into_iter().collect()
    }

    /// Executes [`Command::Import`].
    ///
    /// # Errors
    /// Fails if the shard refuses the records, has no room, or does not answer.
    pub async fn import(&self, number: u8, import: Import) -> Result<(), Error> {
        let shard = self.shard(number)?;
        if shard.entry().is_some_and(|entry| !self.volumes.has_space_in(&entry)) {
            return Err(Error::Full);
        }
        shard.execute_each(Command::Import(import)).await?.into_iter().flatten().next().map_or(Ok(()), Err)
    }

    /// Imports offsets for a topic whose records have been imported. An offset past the end of its partition
    /// is lowered to that end, or its consumer would skip new records. That can happen if records were lost.
    ///
    /// # Errors
    /// Fails if a shard does not answer.
    pub async fn import_offsets(&self, topic: &Topic, offsets: Vec<GroupOffset>) -> Result<(), Error> {
        let partitions =
            offsets.iter().map(|it| topic.partition(it.partition.index).ok_or(Error::NoSuchTopic));
        let all_bounds = self.bounds(partitions.collect::<Result<_, _>>()?).await;
        let mut by_shard: BTreeMap<u8, Vec<GroupOffset>> = BTreeMap::new();
        for (mut item, bounds) in offsets.into_iter().zip(all_bounds) {
            item.offset.offset = item.offset.offset.min(bounds?.end_offset);
            by_shard.entry(shard_of_group(&item.group)).or_default().push(item);
        }
        let import = |(number, offsets)| async move {
            self.shard(number)?.execute(Command::ImportOffsets(offsets)).await.map(drop)
        };
        join_all(by_shard, import).await.into_iter().collect()
    }

    /// Aborts the transactions that were open when a topic was backed up, and reveals the topic to clients.
    ///
    /// # Errors
    /// Fails if the topic has been deleted, or if a shard or the catalog does not answer.
    pub async fn finish_restore(&self, topic: &Topic) -> Result<(), Error> {
        let finish = |(number, _)| async move {
            self.shard(number)?.execute(Command::FinishImports(topic.id)).await.map(drop)
        };
        let one_of_each_shard = (0..u32::from(topic.shards)).map_while(|index| topic.partition(index));
        let finished = join_all(Vec::from_iter(one_of_each_shard), finish).await;
        finished.into_iter().collect::<Result<(), Error>>()?;
        self.change_catalog([CatalogChange::FinishRestore(topic.id)].into()).await.into_iter().collect()
    }
}
