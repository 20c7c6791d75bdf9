//! Topics and their partitions, and the shard in which each partition and each consumer group lives.

use alloc::string::String;
use core::fmt;
use core::ops::RangeInclusive;

use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::layout;

use crate::settings::Settings;

/// The initial number of shards. Only these hold consumer groups and transactional ids. Nothing ever moves
/// between shards.
pub const SHARDS: u8 = 12;

/// The number of shards up to which a cluster has one for each member.
pub const MAX_SHARDS: u8 = 128;

/// Precedes a [`ShardPosition`] among added shards. No shard has this number.
const ADDED_MARKER: u8 = u8::MAX;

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

/// One of `count` shards. Among the initial shards, its encoding and its text are those of its number.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct ShardPosition {
    pub number: u8,
    pub count: u8,
}

impl ShardPosition {
    pub fn advanced(self, steps: u32) -> Self {
        let number = (u64::from(self.number) + u64::from(steps)) % u64::from(self.count);
        ShardPosition { number: number as u8, ..self }
    }
}

impl Default for ShardPosition {
    fn default() -> Self {
        ShardPosition { number: 0, count: SHARDS }
    }
}

#[derive(Clone, PartialEq, Eq)]
pub struct Topic {
    pub id: TopicId,
    pub name: String,
    /// The random part of the topic's [UUID](Self::uuid). It makes UUIDs differ from cluster to cluster.
    pub salt: u64,
    pub partitions: u32,
    /// The shard of partition 0. The other partitions are assigned round-robin from there.
    pub first_shard: u8,
    /// The number of shards when the topic was created. All its partitions stay within those.
    pub shards: u8,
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
        let shard = || self.start().advanced(index).number;
        (index < self.partitions).then(|| (shard(), PartitionId { topic: self.id, index }))
    }

    fn start(&self) -> ShardPosition {
        ShardPosition { number: self.first_shard, count: self.shards }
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

impl Encode for ShardPosition {
    fn encode(&self, out: &mut Writer) {
        if self.count != SHARDS {
            out.u8(ADDED_MARKER);
            out.u8(self.count);
        }
        out.u8(self.number);
    }
}

impl Decode for ShardPosition {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        match input.u8()? {
            ADDED_MARKER => match (input.u8()?, input.u8()?) {
                (count, number) if (SHARDS + 1..=MAX_SHARDS).contains(&count) => Ok(Self { number, count }),
                _ => Err(Malformed("catalog: invalid number of shards")),
            },
            number => Ok(Self { number, count: SHARDS }),
        }
    }
}

impl fmt::Debug for ShardPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.count {
            SHARDS => write!(f, "{}", self.number),
            count => write!(f, "{} of {count}", self.number),
        }
    }
}

impl Encode for Topic {
    fn encode(&self, out: &mut Writer) {
        (self.id, &self.name).encode(out);
        (self.salt, self.partitions).encode(out);
        self.start().encode(out);
        (self.first_new_producer, &self.settings).encode(out);
    }
}

impl Decode for Topic {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        let (id, name) = Decode::decode(input)?;
        let (salt, partitions) = Decode::decode(input)?;
        let ShardPosition { number: first_shard, count: shards } = ShardPosition::decode(input)?;
        let (first_new_producer, settings) = Decode::decode(input)?;
        Ok(Topic { id, name, salt, partitions, first_shard, shards, first_new_producer, settings })
    }
}

/// Omits the initial number of shards, because recorded encodings include this text.
impl fmt::Debug for Topic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("Topic");
        out.field("id", &self.id).field("name", &self.name).field("salt", &self.salt);
        out.field("partitions", &self.partitions).field("first_shard", &self.start());
        out.field("first_new_producer", &self.first_new_producer).field("settings", &self.settings).finish()
    }
}
