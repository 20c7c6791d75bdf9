//! The keys under which a shard or the catalog keeps its data in the store. Numbers in keys are big-endian,
//! so that keys sort like them.
//!
//! | first byte | then | value |
//! |---|---|---|
//! | `s` | | the shard's counters |
//! | `x` | | the ranges of the ids of closed topics |
//! | `l` | | the limits, from level 7 on |
//! | `L` | | nothing: the shard follows the rules of level 8 |
//! | `J` | topic id | the offset at which a restored topic continues, from level 8 on |
//! | `M` | application id | its latest move into or out of the trash, from level 8 on |
//! | `T` | application id, a key | that key's value while the application is in the trash, from level 8 on |
//! | `F` | | the cluster's settings, from level 7 on |
//! | `G` | topic id, name | since when a consumer group has not used the topic, from level 7 on |
//! | `f` | topic id | its latest fence, from level 7 on |
//! | `p` | partition | its offsets, producers and open transactions, as of the last offload, trim or expiry |
//! | `q` | partition, producer id | a producer, as of the same moment. Once `l` exists, `p` has none |
//! | `i` | partition, page number | up to 64 segments |
//! | `z` | partition, end offset | the number of records in a segment with gaps, from level 7 on |
//! | `Z` | partition | the cursor of its follower, from level 7 on |
//! | `Z` | topic id | when its following ended, from level 7 on |
//! | `r` | partition, base offset | the time of the append, and a batch of the tail |
//! | `a` | partition, offset of the marker | an aborted transaction |
//! | `e` | transactional id | its producer and its latest transaction |
//! | `n` | producer id | its open transaction, with its pending offsets |
//! | `u` | producer id | the number of its last transaction that has ended |
//! | `g` | name | a consumer group |
//! | `2` | length of the name, name, [more](super::consumer_keys) | a group in the consumer protocol, from level 7 on |
//! | `3` | name | the settings of a group, from level 7 on |
//! | `o` | length of the name, name, partition | an offset of a consumer group |
//! | `c` | | the catalog's counters |
//! | `m` | topic id | its latest move into or out of the trash, from level 7 on |
//! | `t` | topic id | a topic |
//! | `b` | member id | a broker |

use alloc::string::String;
use alloc::vec::Vec;

use crate::topic::{PartitionId, TopicId};

pub const COUNTERS: u8 = b's';
pub const CLOSED: u8 = b'x';
pub const CLUSTER_SETTINGS: u8 = b'F';
pub const UNSUBSCRIBED: u8 = b'G';
pub const FENCE: u8 = b'f';
pub const HEAD: u8 = b'p';
pub const LIMITS: u8 = b'l';
pub const UPGRADED: u8 = b'L';
pub const RESTORED: u8 = b'J';
pub const OWNER_MOVE: u8 = b'M';
pub const TRASHED: u8 = b'T';
pub const PRODUCER: u8 = b'q';
pub const PAGE: u8 = b'i';
pub const COUNT: u8 = b'z';
pub const CURSOR: u8 = b'Z';
pub const BATCH: u8 = b'r';
pub const ABORTED: u8 = b'a';
pub const TRANSACTION: u8 = b'e';
pub const OPEN: u8 = b'n';
pub const ENDED: u8 = b'u';
pub const GROUP: u8 = b'g';
pub const CONSUMERS: u8 = b'2';
pub const GROUP_SETTINGS: u8 = b'3';
pub const OFFSET: u8 = b'o';
pub const CATALOG_COUNTERS: u8 = b'c';
pub const MOVE: u8 = b'm';
pub const TOPIC: u8 = b't';
pub const BROKER: u8 = b'b';

const PARTITION_BYTES: usize = 12;

fn with_partition(prefix: &[u8], id: PartitionId, suffix: &[u8]) -> Vec<u8> {
    [prefix, &id.topic.0.to_be_bytes(), &id.index.to_be_bytes(), suffix].concat()
}

pub fn head(id: PartitionId) -> Vec<u8> {
    with_partition(&[HEAD], id, &[])
}

pub fn producer(id: PartitionId, producer: i64) -> Vec<u8> {
    with_partition(&[PRODUCER], id, &producer.to_be_bytes())
}

pub fn page(id: PartitionId, number: u64) -> Vec<u8> {
    with_partition(&[PAGE], id, &number.to_be_bytes())
}

pub fn count(id: PartitionId, end_offset: i64) -> Vec<u8> {
    with_partition(&[COUNT], id, &end_offset.to_be_bytes())
}

pub fn cursor(id: PartitionId) -> Vec<u8> {
    with_partition(&[CURSOR], id, &[])
}

pub fn batch(id: PartitionId, base_offset: i64) -> Vec<u8> {
    with_partition(&[BATCH], id, &base_offset.to_be_bytes())
}

pub fn aborted(id: PartitionId, marker_offset: i64) -> Vec<u8> {
    with_partition(&[ABORTED], id, &marker_offset.to_be_bytes())
}

pub fn transaction(id: &str) -> Vec<u8> {
    [&[TRANSACTION], id.as_bytes()].concat()
}

/// Extracts the name of a consumer group, or a transactional id, from the key under which it is stored.
pub fn name_in(key: &[u8]) -> String {
    String::from_utf8_lossy(key.get(1..).unwrap_or_default()).into_owned()
}

pub fn group(name: &str) -> Vec<u8> {
    [&[GROUP], name.as_bytes()].concat()
}

pub fn consumers(group: &str) -> Vec<u8> {
    [&[CONSUMERS], &(group.len() as u32).to_be_bytes()[..], group.as_bytes()].concat()
}

pub fn group_settings(group: &str) -> Vec<u8> {
    [&[GROUP_SETTINGS], group.as_bytes()].concat()
}

/// Returns the prefix of the keys of a consumer group's offsets.
pub fn offsets(group: &str) -> Vec<u8> {
    [&[OFFSET], &(group.len() as u32).to_be_bytes()[..], group.as_bytes()].concat()
}

pub fn offset(group: &str, id: PartitionId) -> Vec<u8> {
    with_partition(&offsets(group), id, &[])
}

/// Extracts the consumer group's name from the key under which a committed offset is stored.
pub fn group_in(key: &[u8]) -> Option<&[u8]> {
    key.get(1 + size_of::<u32>()..key.len().checked_sub(PARTITION_BYTES)?)
}

/// Returns the key of a topic, a broker or a producer's transaction.
pub fn numbered(prefix: u8, number: u64) -> Vec<u8> {
    [&[prefix], &number.to_be_bytes()[..]].concat()
}

/// Returns the last 8 bytes of `key` as a number. The keys of batches, topics, brokers and pages of the
/// segment list end in such a number.
pub fn number_in(key: &[u8]) -> Option<u64> {
    key.last_chunk().copied().map(u64::from_be_bytes)
}

/// Returns the partition in the key of a `Head`, a page of segments, a batch, an aborted transaction or an
/// offset.
pub fn partition_in(key: &[u8]) -> Option<PartitionId> {
    let at = if key.first() == Some(&OFFSET) { key.len().checked_sub(PARTITION_BYTES)? } else { 1 };
    let (topic, rest) = key.get(at..)?.split_first_chunk()?;
    Some(PartitionId {
        topic: TopicId(u64::from_be_bytes(*topic)),
        index: u32::from_be_bytes(*rest.first_chunk()?),
    })
}
