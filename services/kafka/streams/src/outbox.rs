//! Transactions with keys: a shard appends records if and only if keyspaces change their keys. That replaces
//! the *outbox* table, from which applications otherwise copy their events to a topic.
//!
//! The shard is a participant of atomic commit (`quorate-commit`), and never the coordinator. It keeps a
//! prepared [`Part`] outside its partitions, and assigns offsets when it applies the decision. So these are
//! not Kafka's [transactions](crate::transaction): they leave no markers and no aborted records, and neither
//! producers nor fetches wait for them.
//!
//! # Invariants
//!
//! 1. A record is appended only after all participants have prepared. A keyspace delays reads of prepared
//!    keys, so a consumer that has read the record finds the new value of the key.
//! 2. Records with the same key in one partition are appended in the order of their transactions.
//!
//! Invariant 2 needs a lock on each record's key. Without the lock, the next transaction's decision could
//! overtake a delayed decision, and the newest record would describe an old value. The locks block only other
//! transactions with keys.
//!
//! # Reading whole transactions
//!
//! The shards append one after the other. Two things let a reader of several partitions find all records of
//! a transaction: its batches share a [`tag`], and [`decided_bounds`](crate::Streams::decided_bounds) waits
//! for what is prepared. By invariant 1, these bounds include every transaction of which any record could be
//! read before the call.
//!
//! # Caveats
//!
//! A topic that is deleted while a transaction is prepared takes no records, and the transaction commits all
//! the same. The result equals that of a deletion just after the commit. For the same reason, a topic in the
//! trash does take the records, and has them when it is restored.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_commit::{Span, Work};
use quorate_protocol::codec::{Reader, Writer};
use quorate_protocol::layout;

use crate::command::Append;
use crate::topic::PartitionId;

/// The first byte of a shard's result. A keyspace's result begins with 0 instead. The coordinator's host must
/// tell them apart, because it converts only the results of keyspaces to protobuf.
const RESULT_TAG: u8 = 1;

/// The part of a transaction with keys that one shard executes: the batches to append.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Part {
    /// The cluster's time when the transaction began, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The batches to append if all comparisons hold. They have no producer and no ticket.
    pub success: Vec<Append>,
    pub failure: Vec<Append>,
}

impl Part {
    /// Returns the shard's locks and payload for atomic commit. `keys` has the partition and the key of each
    /// record in `success` and `failure`.
    pub fn work<'k>(&self, keys: impl IntoIterator<Item = (PartitionId, &'k [u8])>) -> Work {
        // Lock a checksum of the key, to keep locks small. A collision only causes needless waiting.
        let lock = |(partition, key)| Span::Key(Writer::whole(&(partition, quorate_kv::crc32c(key))));
        let locks: BTreeSet<Span> = keys.into_iter().map(lock).collect();
        Work { reads: Vec::new(), writes: locks.into_iter().collect(), payload: Writer::whole(self) }
    }
}

/// Makes the producer id of a transaction's batches from a random number. It is below -1, which stands for no
/// producer. Shards and Kafka's clients treat all negative ids alike.
pub fn tag(random: u64) -> i64 {
    -2 - (random >> 2) as i64
}

pub(crate) fn encode_offsets(offsets: Vec<(PartitionId, i64)>) -> Bytes {
    Writer::whole(&(RESULT_TAG, offsets))
}

/// Returns the base offset of each batch that a shard has appended, given the shard's result. The list is
/// empty if the result is unknown.
pub fn decode_offsets(result: &Bytes) -> Vec<(PartitionId, i64)> {
    match Reader::whole(result.clone()) {
        Ok((RESULT_TAG, offsets)) => offsets,
        _ => Vec::new(),
    }
}

layout!(struct Part { time_ms, success, failure });
