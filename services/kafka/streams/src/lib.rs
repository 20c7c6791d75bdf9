//! Topics, without the wire protocol: partitions of record batches, consumer groups and transactions.
//!
//! | term | meaning |
//! |---|---|
//! | shard | a consensus group that holds many partitions and consumer groups. A cluster has at least [`SHARDS`] |
//! | catalog | one more group of the same kind, with a replica on every member. It lists topics and brokers |
//! | tail | the newest batches of a partition, which are in the state of its shard |
//! | segment | older batches of one partition, in one blob of the volumes |
//! | offload | moving the oldest part of a tail into a segment |
//!
//! [`ShardKind`] is the state machine of both groups. [`Streams`] is what a member does with them. It is
//! written as futures that reach clock, disk and network only through a [`ShardHost`] and the volumes.
//!
//! Invariants:
//! 1. A batch is acknowledged only after its command is committed. Its offsets never change or repeat, not
//!    even after a recovery that loses the batch, the reset of a lost shard, or a restore.
//! 2. A batch leaves the tail only in the command that lists its segment, or that trims the partition.
//! 3. A batch of an idempotent producer is appended at most once, and in the order of its sequence numbers.
//! 4. A topic's id is never used again, and its name is freed only after all shards refuse that id.
//! 5. A [transaction] ends in the same way in all its partitions, unless a recovery loses its last writes.
//!    No partition takes its batches after its marker.
//! 6. A [compaction] keeps the newest committed record of each key, unless that is an old tombstone.
//! 7. A topic in the trash loses no records and no committed offsets to retention, compaction or expiry.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod batch;
mod catalog;
mod command;
pub mod compaction;
pub mod consumer;
mod coordinator;
mod copied;
mod error;
pub mod group;
mod host;
pub mod limits;
mod member;
mod message;
pub mod outbox;
mod query;
pub mod record;
mod shard;
mod topic;
pub mod transaction;

pub use catalog::{Address, Broker, Catalog, CatalogChange, Fence, NewTopic, PartitionQuota, TrashChange};
pub use command::{
    Append, Appended, Command, Disposal, GroupOffset, Import, Offload, Outcome, OwnerMove, Proposal,
    Unsubscribed,
};
pub use copied::{CopiedOffset, CopiedRange};
pub use error::Error;
pub use host::{Call, ShardHost};
pub use member::{Counted, Exported, Fetched, Options, SegmentCache, Streams, wanted_shards};
pub use message::{Request, Response};
pub use query::{Answer, Bounds, Data, Found, Query, Read, Retention, Seek, Segment, Tail};
pub use quorate_kafka_settings as settings;
pub use quorate_volumes::Task;
pub use shard::{Entry, Input, Output, ShardKind, ShardSite, ShardState};
pub use topic::{
    CATALOG, MAX_SHARDS, PartitionId, SHARDS, Topic, TopicId, check_new_topic_name, check_topic_name,
    is_internal_topic, shard_of_group,
};
