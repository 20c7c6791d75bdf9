//! Topics and their partitions, and the shard in which each partition and each consumer group lives.

use alloc::string::String;
use core::ops::RangeInclusive;

use quorate_protocol::layout;

use crate::settings::Settings;

/// The number of shards. Partitions and consumer groups never move between shards.
pub const SHARDS: u8 = 12;

/// The name of the catalog's group. The dot makes it a system group, which has a replica on every voting
/// member of the cluster.
pub const CATALOG: &str = ".catalog";

const MAX_NAME_BYTES: usize = 249;

/// Identifies a topic for all time. A later topic has a greater id.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicId(pub u64);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionId {
    pub topic: TopicId,
    pub index: u32,
}

impl TopicId {
    pub(crate) fn all_partitions(self) -> RangeInclusive<PartitionId> {
        PartitionId { topic: self, index: 0 }..=PartitionId { topic: self, index: u32::MAX }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    pub id: TopicId,
    pub name: String,
    /// The random part of the topic's [UUID](Self::uuid). It makes UUIDs differ from cluster to cluster.
    pub salt: u64,
    pub partitions: u32,
    /// The shard of partition 0. The other partitions are assigned round-robin from there.
    pub first_shard: u8,
    /// Producers with a smaller id may have written to an earlier topic of the same name. Their first batch
    /// for this topic may therefore have any sequence number.
    pub first_new_producer: i64,
    pub settings: Settings,
}

impl Topic {
    /// Returns the id by which Kafka's clients know the topic.
    pub fn uuid(&self) -> u128 {
        // With the highest bit clear, the Base64 form never begins with a dash, which tools take for a flag.
        u128::from(self.salt >> 1) << 64 | u128::from(self.id.0)
    }

    /// Returns the partition with this index and the number of its shard, if the topic has that partition.
    pub fn partition(&self, index: u32) -> Option<(u8, PartitionId)> {
        let shard = || ((u32::from(self.first_shard) + index) % u32::from(SHARDS)) as u8;
        (index < self.partitions).then(|| (shard(), PartitionId { topic: self.id, index }))
    }
}

/// Returns the number of the shard that coordinates a consumer group or a transactional id. The hash is
/// FNV-1a, and must never change.
pub fn shard_of_group(name: &str) -> u8 {
    let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    (name.bytes().fold(0x811c_9dc5, step) % u32::from(SHARDS)) as u8
}

/// Checks a topic's name by Kafka's rules.
///
/// # Errors
/// Returns the rule that the name breaks.
pub fn check_topic_name(name: &str) -> Result<(), &'static str> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    match name {
        "" | "." | ".." => Err("the name of a topic cannot be empty, `.` or `..`"),
        _ if name.len() > MAX_NAME_BYTES => Err("the name of a topic can have at most 249 characters"),
        _ if !name.bytes().all(is_allowed) => {
            Err("the name of a topic can have only ASCII letters, digits, `.`, `_` and `-`")
        }
        _ => Ok(()),
    }
}

/// Returns true for the names under which Kafka keeps its own state.
pub fn is_internal_topic(name: &str) -> bool {
    ["__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata"].contains(&name)
}

/// Like [`check_topic_name`], for a topic that a client creates.
///
/// # Errors
/// Also refuses Kafka's internal names: tools would take such a topic for the cluster's state.
pub fn check_new_topic_name(name: &str) -> Result<(), &'static str> {
    if is_internal_topic(name) {
        return Err("the name is reserved for one of Kafka's internal topics");
    }
    check_topic_name(name)
}

layout!(struct TopicId { 0 });
layout!(struct PartitionId { topic, index });
layout!(struct Topic { id, name, salt, partitions, first_shard, first_new_producer, settings });
