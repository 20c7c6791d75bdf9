//! The commands in the log of a shard or of the catalog, and their outcomes.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_consumers::{Changes, GroupSetting};
use quorate_kv::levels::{ADDED_SHARDS, RECORD_COUNTS, SHARD_LOSSES, TOPIC_FOLLOWING};
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::layout;
use quorate_volumes::Blob;

use crate::catalog::{CatalogChange, Fence, PartitionQuota, TrashChange};
use crate::compaction::{Due, Replacement};
use crate::copied::{CopiedOffset, CopiedRange};
use crate::error::Error;
use crate::group::{GroupRecord, Offset};
use crate::limits::{LIMITS_LEVEL, Limit, SETTINGS_LEVEL, TRASH_LEVEL};
use crate::settings::cluster::ClusterSettings;
use crate::topic::{PartitionId, TopicId};
use crate::transaction::{Marker, Step, Ticket, Transaction};

/// The first byte of a [`Proposal`]. It distinguishes a proposal from a [record of atomic
/// commit](quorate_group::commits).
const PROPOSAL_TAG: u8 = 1;

/// An entry of the log that holds a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// The member that waits for the outcome, or 0 for a command of the coordinator of consumer groups.
    pub origin: u64,
    /// The request's id, chosen by the member `origin` or by the coordinator of consumer groups.
    pub request: u64,
    /// The cluster's time when the command was proposed, in milliseconds since the Unix epoch. It is 0
    /// unless the command [needs it](Command::needs_time).
    pub time_ms: u64,
    pub command: Command,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append {
    pub partition: PartitionId,
    /// One batch. The proposer has checked its records and its checksum.
    pub batch: Bytes,
    /// Producers with a smaller id may begin with any sequence number: see
    /// [`Topic::first_new_producer`](crate::Topic::first_new_producer).
    pub first_new_producer: i64,
    /// The coordinator's permission to write. A batch has a ticket if and only if it belongs to a
    /// transaction.
    pub ticket: Option<Ticket>,
}

/// States that the batches from `base_offset` up to `end_offset` are durably stored in a blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offload {
    pub partition: PartitionId,
    pub base_offset: i64,
    pub end_offset: i64,
    pub blob: Blob,
}

/// The records of a partition from `first_offset` up to `end_offset`, out of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Import {
    pub partition: PartitionId,
    pub first_offset: i64,
    pub end_offset: i64,
    /// If true, the partition starts at `first_offset`, and loses all earlier records. If false, the
    /// partition must end at `first_offset` before the import.
    pub is_start: bool,
    /// Whole batches with their base offsets. Batches that lie entirely before `first_offset` are ignored.
    /// The field is empty if the backup has lost the batches.
    pub batches: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupOffset {
    pub group: String,
    pub partition: PartitionId,
    pub offset: Offset,
}

/// A topic in which a consumer group has offsets, although none of its members subscribes to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unsubscribed {
    pub group: String,
    pub topic: TopicId,
    pub topic_name: String,
}

/// What becomes of the consumer groups and transactional ids of an application. The variants are in the order
/// in which they can follow each other within one generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Disposal {
    Restore,
    Trash,
    Purge,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerMove {
    /// The id and the name of the application.
    pub id: u64,
    pub name: String,
    /// The application's generation. A move is ignored unless it is later than all before it.
    pub generation: u64,
    pub disposal: Disposal,
}

/// A command for a shard or the catalog. If it has a list, each item succeeds or fails independently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Appends batches, in this order. The outcome is [`Outcome::Appended`].
    Append(Vec<Append>),
    /// Replaces the oldest batches of tails by segments. An offload is refused if its tail no longer begins
    /// with these batches, or if its blob is fenced (too many epochs old). The outcome is [`Outcome::Each`].
    Offload(Vec<Offload>),
    /// Raises the start offsets of partitions, and removes the records before them. An offset of -1 means the
    /// end of the partition. The outcome is [`Outcome::Trimmed`].
    Trim(Vec<(PartitionId, i64)>),
    /// Begins the next epoch of the shard's blobs, and forgets the producers, transactional ids and consumer
    /// groups that have been idle for too long. The clocks of a majority of the cluster's voting members have
    /// reached `now_ms`.
    Sweep { now_ms: u64 },
    /// Removes the partitions of deleted topics and the offsets committed for them. Each item is a range of
    /// ids that ends with such a topic: see [`Catalog::deleted`](crate::Catalog::deleted). All these ids are
    /// refused from now on. Adjacent ranges merge, so a shard keeps at most one more range than there are
    /// topics.
    CloseTopics(Vec<(TopicId, TopicId)>),
    /// Changes the catalog. The outcome is [`Outcome::Each`].
    Catalog(Vec<CatalogChange>),
    /// Allocates the id of an idempotent producer. The outcome is [`Outcome::Producer`].
    NewProducer,
    /// Saves the members and the assignment of a consumer group.
    StoreGroup { name: String, record: GroupRecord },
    /// Sets a consumer group's offsets, or deletes those that are `None`. If a topic is fenced, nothing
    /// changes, and the outcome is [`Outcome::Each`] with one error.
    SetOffsets { group: String, offsets: Vec<(PartitionId, Option<Offset>)> },
    /// Saves changes of a group in the consumer protocol. A classic group of this name is replaced.
    StoreConsumers { name: String, changes: Changes },
    /// Changes settings of a group, or resets those that are `None`.
    ConfigureGroup { name: String, edits: Vec<(GroupSetting, Option<u32>)> },
    /// Deletes a consumer group with all its offsets.
    DeleteGroup(String),
    /// Adds records to a topic that is being restored. Idempotent. The outcome is [`Outcome::Each`].
    Import(Import),
    /// Sets committed offsets of consumer groups from a backup. An offset that is already set is left alone.
    ImportOffsets(Vec<GroupOffset>),
    /// Aborts the transactions that are still open in the records that a topic has imported from a backup.
    FinishImports(TopicId),
    /// Adds records to a followed topic. The outcome is [`Outcome::Each`].
    Copy(CopiedRange),
    /// Sets a consumer group's offsets to those in another cluster, except where it has committed here.
    CopyOffsets { group: String, offsets: Vec<CopiedOffset> },
    /// Like `FinishImports`, and refuses each later `Copy` for the topic.
    EndCopies(TopicId),
    /// Like `Replace`, with the number of records in the new segment.
    ReplaceCounted { replacement: Replacement, records: u64 },
    /// Applies `step` to the coordinator's state for the transactional id `id`. The outcome is
    /// [`Outcome::Transaction`].
    Transact { id: String, step: Step },
    /// Adds offsets of a consumer group to a transaction. The outcome is [`Outcome::Each`].
    HoldOffsets { ticket: Ticket, group: String, offsets: Vec<(PartitionId, Offset)> },
    /// Applies a transaction's commit or abort marker, unless the transaction has already ended in this
    /// shard.
    Mark(Marker),
    /// Replaces segments by their compacted form. It is refused if the partition no longer has all the old
    /// segments, or if the new blob is fenced (too many epochs old). The outcome is [`Outcome::Each`].
    Replace(Replacement),
    /// Records that a compaction is done, and whether it left tombstones for a later compaction to remove.
    Compacted { done: Due, has_tombstones: bool },
    /// Changes these limits. The first such command, even an empty one, also switches the shard to the rules
    /// of [`LIMITS_LEVEL`], which the cluster must have reached.
    SetLimits(Vec<(Limit, u64)>),
    /// Replaces the cluster's settings, or a shard's copy of them. It is refused unless the present ones have
    /// the version `expected`. The outcome is [`Outcome::Each`].
    SetSettings { expected: u64, settings: ClusterSettings },
    /// Begins, completes or cancels the expiry of offsets of unsubscribed topics. `now_ms` is as in `Sweep`.
    ExpireOffsets { now_ms: u64, unsubscribed: Vec<Unsubscribed> },
    /// Changes the catalog's trash. The outcome is [`Outcome::Each`].
    Trash(Vec<TrashChange>),
    /// Fences or unfences topics in a shard. A fence is ignored unless its version is new.
    Fence(Vec<Fence>),
    /// Like `Catalog`, but refuses a change that would exceed the quota beside it.
    CatalogWithQuotas(Vec<(CatalogChange, Option<PartitionQuota>)>),
    /// Switches the shard to the rules of [`SHARD_LOSSES`], and dates a loss that has no time yet.
    /// `may_replace` says that a shard without any records or limits has taken the place of a lost one.
    Upgrade { may_replace: bool },
    /// Moves what an application owns in the shard into or out of the trash.
    MoveOwned(OwnerMove),
    /// Like `DeleteGroup`. If the group has offsets outside these topics, nothing changes, and the outcome is
    /// [`Outcome::Each`] with one error.
    DeleteGroupWithin { name: String, topics: BTreeSet<TopicId> },
}

/// Where a batch is, after it was appended or recognized as a duplicate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Appended {
    pub base_offset: i64,
    /// The partition's start offset.
    pub start_offset: i64,
    /// Always false below level 8. It is encoded by inverting the start offset, which is never negative.
    pub is_duplicate: bool,
}

impl core::fmt::Debug for Appended {
    fn fmt(&self, out: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let mut out = out.debug_struct(if self.is_duplicate { "Duplicate" } else { "Appended" });
        out.field("base_offset", &self.base_offset).field("start_offset", &self.start_offset).finish()
    }
}

impl Encode for Appended {
    fn encode(&self, out: &mut Writer) {
        let start = if self.is_duplicate { !self.start_offset } else { self.start_offset };
        (self.base_offset, start).encode(out);
    }
}

impl Decode for Appended {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        let (base_offset, start): (i64, i64) = Decode::decode(input)?;
        Ok(Appended { base_offset, start_offset: start.max(!start), is_duplicate: start < 0 })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Done,
    Appended(Vec<Result<Appended, Error>>),
    /// The new start offset of each partition.
    Trimmed(Vec<Result<i64, Error>>),
    /// One entry for each item of the command: its error, or `None` if it succeeded.
    Each(Vec<Option<Error>>),
    Producer(i64),
    /// For each item of `CopyOffsets`, the group's offset now, and true if the group consumes here.
    CopiedOffsets(Result<Vec<(i64, bool)>, Error>),
    /// The state of the transaction after a `Command::Transact`.
    Transaction(Result<Transaction, Error>),
}

impl Command {
    /// Returns true if a member whose highest level is `level` can apply the command.
    pub(crate) fn is_known_at(&self, level: u32) -> bool {
        match self {
            Command::Copy(_) | Command::CopyOffsets { .. } | Command::EndCopies(_) => {
                level >= TOPIC_FOLLOWING
            }
            Command::Catalog(all)
                if matches!(all[..], [CatalogChange::Follow { .. } | CatalogChange::Unfollow(_)]) =>
            {
                level >= TOPIC_FOLLOWING
            }
            Command::Catalog(all) if all.iter().any(|it| matches!(it, CatalogChange::UseShards(_))) => {
                level >= ADDED_SHARDS
            }
            Command::ReplaceCounted { .. } => level >= RECORD_COUNTS,
            Command::SetSettings { .. } | Command::ExpireOffsets { .. } => level >= SETTINGS_LEVEL,
            Command::StoreConsumers { .. } | Command::ConfigureGroup { .. } => {
                level >= quorate_kv::levels::CONSUMER_PROTOCOL
            }
            Command::SetLimits(_) => level >= LIMITS_LEVEL,
            Command::Trash(_) | Command::Fence(_) | Command::CatalogWithQuotas(_) => level >= TRASH_LEVEL,
            Command::Upgrade { .. } | Command::MoveOwned(_) | Command::DeleteGroupWithin { .. } => {
                level >= SHARD_LOSSES
            }
            _ => true,
        }
    }

    /// Returns true if the command must be proposed with a timestamp, which it stores or uses to allocate
    /// ids.
    pub fn needs_time(&self) -> bool {
        match self {
            Command::Append(appends) => !appends.is_empty(),
            Command::Copy(_) | Command::EndCopies(_) | Command::Upgrade { .. } => true,
            Command::Import(_) | Command::Trash(_) | Command::CatalogWithQuotas(_) => true,
            Command::Catalog(_)
            | Command::NewProducer
            | Command::Sweep { .. }
            | Command::ExpireOffsets { .. }
            | Command::FinishImports(_) => true,
            Command::Transact { .. } | Command::Mark(_) | Command::Compacted { .. } => true,
            _ => false,
        }
    }

    /// Returns the size of the batches that the command appends.
    pub fn appended_bytes(&self) -> usize {
        match self {
            Command::Append(appends) => appends.iter().map(|append| append.batch.len()).sum(),
            Command::Import(import) => import.batches.len(),
            Command::Copy(range) => range.batches.len(),
            _ => 0,
        }
    }
}

impl Encode for Proposal {
    fn encode(&self, out: &mut Writer) {
        out.u8(PROPOSAL_TAG);
        [self.origin, self.request, self.time_ms].into_iter().for_each(|number| out.u64(number));
        self.command.encode(out);
    }
}

impl Decode for Proposal {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        if input.u8()? != PROPOSAL_TAG {
            return Err(Malformed("shard: unknown entry"));
        }
        Ok(Proposal {
            origin: input.u64()?,
            request: input.u64()?,
            time_ms: input.u64()?,
            command: Command::decode(input)?,
        })
    }
}

layout!(struct Append { partition, batch, first_new_producer, ticket });
layout!(struct Offload { partition, base_offset, end_offset, blob });
layout!(struct Import { partition, first_offset, end_offset, is_start, batches });
layout!(struct GroupOffset { group, partition, offset });
layout!(struct Unsubscribed { group, topic, topic_name });
layout!(enum Command "shard: unknown command" {
    1 => Append(appends),
    2 => Offload(offloads),
    3 => Trim(offsets),
    4 => Sweep { now_ms },
    5 => CloseTopics(topics),
    6 => Catalog(changes),
    7 => NewProducer,
    8 => StoreGroup { name, record },
    9 => SetOffsets { group, offsets },
    10 => DeleteGroup(name),
    11 => Import(import),
    12 => ImportOffsets(offsets),
    13 => FinishImports(topic),
    14 => Transact { id, step },
    15 => HoldOffsets { ticket, group, offsets },
    16 => Mark(marker),
    17 => Replace(replacement),
    18 => Compacted { done, has_tombstones },
    19 => SetLimits(values),
    20 => Trash(changes),
    21 => Fence(fences),
    22 => CatalogWithQuotas(changes),
    50 => StoreConsumers { name, changes },
    51 => ConfigureGroup { name, edits },
    70 => SetSettings { expected, settings },
    71 => ExpireOffsets { now_ms, unsubscribed },
    90 => Copy(range),
    91 => CopyOffsets { group, offsets },
    92 => EndCopies(topic),
    93 => ReplaceCounted { replacement, records },
    100 => Upgrade { may_replace },
    101 => MoveOwned(step),
    102 => DeleteGroupWithin { name, topics },
});
layout!(struct OwnerMove { id, name, generation, disposal });
layout!(enum Disposal "shard: unknown disposal" { 1 => Restore, 2 => Trash, 3 => Purge });
layout!(enum Outcome "shard: unknown outcome" {
    1 => Done,
    2 => Appended(results),
    3 => Trimmed(results),
    4 => Each(errors),
    5 => Producer(id),
    6 => Transaction(result),
    90 => CopiedOffsets(result),
});
