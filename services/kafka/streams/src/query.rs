//! The queries that a replica answers from its state, and their answers.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_commit::TxnId;
use quorate_protocol::layout;
use quorate_volumes::{Blob, BlobId, ChangePage, ChangesSince};

use crate::catalog::{Catalog, Fence, take_shared};
use crate::command::{GroupOffset, Unsubscribed};
use crate::compaction::{Due, Rule};
use crate::error::Error;
use crate::group::GroupOffsets;
use crate::limits::Limits;
use crate::topic::{PartitionId, TopicId};
use crate::transaction::{Aborted, ActiveProducer, Enlistment, Ticket, Transaction};

/// Asks for the batches of a partition, beginning with the one that holds `offset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Read {
    pub partition: PartitionId,
    pub offset: i64,
    pub max_bytes: u32,
    /// If true, the read ends at the [stable offset](Bounds::stable_offset), and its answer lists the aborted
    /// transactions (Kafka's `read_committed`).
    pub is_committed: bool,
}

/// Asks for the first batches that may hold a record at or after `offset` with a timestamp of at least
/// `timestamp`. `None` stands for the greatest timestamp in the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seek {
    pub partition: PartitionId,
    pub offset: i64,
    pub timestamp: Option<i64>,
}

/// A topic's retention limits for each partition. Records from before `since_ms` expire, and so do the oldest
/// records beyond `max_bytes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    pub topic: TopicId,
    pub since_ms: u64,
    pub max_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Query {
    Catalog,
    /// Reads at most `max_bytes` in all. If `has_minimum`, the first batch is returned even if it is larger
    /// than the limits, so that a consumer always makes progress. The answer is [`Answer::Data`].
    Read {
        reads: Vec<Read>,
        max_bytes: u32,
        has_minimum: bool,
    },
    /// Searches a partition by timestamp. The answer is [`Answer::Data`].
    Seek(Seek),
    Bounds(Vec<PartitionId>),
    /// Asks for the bounds and the [cursors](crate::CopiedRange::cursor) of partitions.
    Cursors(Vec<PartitionId>),
    /// Asks for the bounds of partitions, and for the number of their records from these offsets on.
    Counts(Vec<(PartitionId, i64)>),
    /// Asks for the new start offsets that partitions would have after applying these retention limits. The
    /// answer is [`Answer::Expired`].
    Expired(Vec<Retention>),
    /// Asks for at most `count` prefixes of tails that should be offloaded, each of at most `segment_bytes`.
    /// A tail is due when it has that size. While all tails together exceed `total_bytes`, the largest tails
    /// are due too.
    Tails {
        count: u32,
        segment_bytes: u64,
        total_bytes: u64,
    },
    /// Asks for the memory that all tails take, the shard's epoch, and its count of changes to segments.
    Summary,
    /// Asks for a consumer group's committed offsets, for the given partitions or (with `None`) for all.
    Offsets {
        group: String,
        partitions: Option<Vec<PartitionId>>,
    },
    /// Asks for a page of the shard's blobs in `volumes`: see
    /// [`Owner::blobs`](quorate_volumes::Owner::blobs).
    Blobs {
        volumes: Vec<u32>,
        after: Option<BlobId>,
    },
    /// Asks which of these blobs are not in use: see [`Owner::unlisted`](quorate_volumes::Owner::unlisted).
    Unlisted(Vec<BlobId>),
    /// Asks which segments were added or removed since a position. Needs level 7.
    BlobChanges(ChangesSince),
    /// Asks for a page of the offsets that any consumer group has committed for a topic. `from` is the field
    /// `next` of the previous page, or empty for the first page.
    TopicOffsets {
        topic: TopicId,
        from: Bytes,
    },
    /// Asks for the number of the ongoing transaction, provided that it includes all these shards and
    /// partitions.
    Enlisted(Enlistment),
    /// Asks for the latest transaction of a transactional id.
    Transaction(String),
    /// Asks for a page of the transactional ids that the shard coordinates.
    Transactions {
        after: String,
    },
    /// Asks for the transactions that the shard coordinates and that are ongoing or ending. The answer is
    /// [`Answer::Transactions`].
    ActiveTransactions,
    /// Asks for the transactions that are open in the shard as a participant. The answer is
    /// [`Answer::Tickets`].
    OpenTransactions,
    Producers(PartitionId),
    DueCompactions(Vec<Rule>),
    /// Asks for some tails that begin with a batch as old as a rule says, in partitions that are as dirty as
    /// it says if the tail counts. The answer is [`Answer::Tails`].
    OldTails {
        rules: Vec<Rule>,
        segment_bytes: u64,
    },
    /// Asks for the input of the next [`ExpireOffsets`](crate::Command::ExpireOffsets).
    Unsubscribed {
        catalog: Arc<Catalog>,
        now_ms: u64,
    },
    /// Asks for the limits, which are `None` before the first [`SetLimits`](crate::Command::SetLimits).
    Limits,
    /// Asks for the latest fence of each topic that has been in the trash.
    Fences,
    /// Asks for a time after which the shard has lost no writes, which is 0 if it has never lost any. The
    /// answer is `None` while the shard needs an [`Upgrade`](crate::Command::Upgrade).
    LastLoss,
    /// Asks for the undecided [transactions with keys](crate::outbox), with each partition to which they may
    /// append. Needs level 8.
    Prepared,
}

/// The offsets and the size of a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bounds {
    pub start_offset: i64,
    /// The offset that the next record gets.
    pub end_offset: i64,
    /// The last stable offset: the offset at which the oldest open transaction begins, or else the end.
    pub stable_offset: i64,
    pub bytes: u64,
}

impl Bounds {
    /// Returns the number of offsets from `offset` to the end, which is at least the number of records there.
    pub fn offsets_from(&self, offset: i64) -> u64 {
        self.end_offset.abs_diff(self.start_offset.max(offset).min(self.end_offset))
    }

    /// Returns the offset at which a read ends: the stable offset for a [committed](Read::is_committed) read,
    /// and otherwise the end offset.
    pub fn readable_offset(&self, is_committed: bool) -> i64 {
        if is_committed { self.stable_offset } else { self.end_offset }
    }
}

/// Consecutive batches of one partition in one blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment {
    pub blob: Blob,
    /// The offset after the last record.
    pub end_offset: i64,
    /// The greatest timestamp of a record.
    pub max_timestamp: i64,
    /// The time at which the last batch was appended.
    pub appended_ms: u64,
}

/// Batches of a partition, or the segments that hold them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Data {
    Batches(Vec<Bytes>),
    Segments(Vec<Segment>),
}

impl Data {
    pub fn bytes(&self) -> usize {
        match self {
            Data::Batches(batches) => batches.iter().map(Bytes::len).sum(),
            Data::Segments(segments) => segments.iter().map(|segment| segment.blob.size as usize).sum(),
        }
    }
}

/// What a read or a seek has found in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    pub bounds: Bounds,
    pub data: Data,
    /// For a [committed](Read::is_committed) read, the aborted transactions that overlap `data`.
    pub aborted: Vec<Aborted>,
}

/// The oldest batches of a tail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tail {
    pub partition: PartitionId,
    pub base_offset: i64,
    pub end_offset: i64,
    pub batches: Vec<Bytes>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    Catalog(Arc<Catalog>),
    Data(Vec<Result<Found, Error>>),
    Bounds(Vec<Result<Bounds, Error>>),
    Cursors(Vec<Result<(Bounds, Bytes), Error>>),
    Counts(Vec<Result<(Bounds, u64), Error>>),
    Expired(Vec<(PartitionId, i64)>),
    Tails(Vec<Tail>),
    Summary { tail_bytes: u64, epoch: u32, changes: u64 },
    Offsets(GroupOffsets),
    Blobs(Vec<(BlobId, u32)>),
    BlobChanges(ChangePage),
    Unlisted { blobs: Vec<BlobId>, epoch: u32 },
    TopicOffsets { offsets: Vec<GroupOffset>, next: Option<Bytes> },
    Enlisted(Result<u64, Error>),
    Transaction(Option<(Transaction, Vec<PartitionId>)>),
    Transactions(Vec<(String, Transaction)>),
    Tickets(Vec<Ticket>),
    Producers(Result<Vec<ActiveProducer>, Error>),
    DueCompactions(Vec<Due>),
    Unsubscribed(Vec<Unsubscribed>),
    Limits(Option<Limits>),
    Fences(Vec<Fence>),
    LastLoss(Option<u64>),
    Prepared(Vec<(PartitionId, TxnId)>),
}

layout!(struct Read { partition, offset, max_bytes, is_committed });
layout!(struct Seek { partition, offset, timestamp });
layout!(struct Retention { topic, since_ms, max_bytes });
layout!(struct Bounds { start_offset, end_offset, stable_offset, bytes });
layout!(struct Found { bounds, data, aborted });
layout!(struct Segment { blob, end_offset, max_timestamp, appended_ms });
layout!(struct Tail { partition, base_offset, end_offset, batches });
layout!(enum Data "shard: unknown data" { 1 => Batches(batches), 2 => Segments(segments) });
layout!(enum Query "shard: unknown query" {
    1 => Catalog,
    2 => Read { reads, max_bytes, has_minimum },
    3 => Seek(seek),
    4 => Bounds(partitions),
    5 => Expired(rules),
    6 => Tails { count, segment_bytes, total_bytes },
    7 => Summary,
    8 => Offsets { group, partitions },
    9 => Blobs { volumes, after },
    10 => Unlisted(blobs),
    11 => TopicOffsets { topic, from },
    12 => Enlisted(enlistment),
    13 => Transaction(id),
    14 => Transactions { after },
    15 => ActiveTransactions,
    16 => OpenTransactions,
    17 => Producers(partition),
    18 => DueCompactions(rules),
    19 => Limits,
    20 => Fences,
    30 => BlobChanges(asked),
    70 => OldTails { rules, segment_bytes },
    71 => Unsubscribed { catalog <- take_shared, now_ms },
    90 => Cursors(partitions),
    91 => Counts(positions),
    100 => LastLoss,
    101 => Prepared,
});
layout!(enum Answer "shard: unknown answer" {
    1 => Catalog(catalog <- take_shared),
    2 => Data(results),
    3 => Bounds(results),
    4 => Expired(offsets),
    5 => Tails(tails),
    6 => Summary { tail_bytes, epoch, changes },
    7 => Offsets(offsets),
    8 => Blobs(blobs),
    9 => Unlisted { blobs, epoch },
    10 => TopicOffsets { offsets, next },
    11 => Enlisted(number),
    12 => Transaction(found),
    13 => Transactions(page),
    14 => Tickets(tickets),
    15 => Producers(producers),
    16 => DueCompactions(all),
    17 => Limits(limits),
    18 => Fences(fences),
    30 => BlobChanges(page),
    70 => Unsubscribed(all),
    90 => Cursors(results),
    91 => Counts(results),
    100 => LastLoss(time_ms),
    101 => Prepared(appends),
});
