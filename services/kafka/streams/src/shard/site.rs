//! A shard as a site of atomic commit, for [transactions with keys](crate::outbox).

use alloc::vec::Vec;
use core::ops::{Deref, DerefMut};

use bytes::Bytes;
use quorate_commit::{Evaluation, Paper, Resource, Timestamp, TxnId};
use quorate_group::transactions::group_of;
use quorate_group::{GroupId, Replicated};
use quorate_kv::{State, Storage};
use quorate_protocol::codec::{Malformed, Reader, Writer};

use super::state::ShardState;
use crate::command::{Command, Outcome};
use crate::outbox::{Part, encode_offsets};
use crate::query::{Answer, Query};
use crate::topic::PartitionId;

type Site<S> = quorate_commit::State<Data<S>>;

/// All the replicated state of a shard: its [`ShardState`], its prepared transactions with their records, and
/// recent decisions. The latter two are written to the store only before a checkpoint, as in a keyspace.
#[derive(Debug)]
pub struct ShardSite<S> {
    pub(super) site: Site<S>,
}

#[derive(Debug)]
pub(super) struct Data<S> {
    state: ShardState<S>,
    /// The index of the log entry that is being applied.
    index: u64,
    /// The partitions to which the log entry at `index` has appended.
    grown: Vec<PartitionId>,
}

impl<S: Storage> ShardSite<S> {
    pub fn query(&self, query: &Query) -> Answer {
        if !matches!(query, Query::Prepared) {
            return ShardState::query(self, query);
        }
        let mut appends = Vec::new();
        for (txn, work) in self.site.prepared_work() {
            let Part { success, failure, .. } = Reader::whole(work.payload.clone()).unwrap_or_default();
            appends.extend(success.iter().chain(&failure).map(|append| (append.partition, txn)));
        }
        Answer::Prepared(appends)
    }

    /// Returns the groups that take part in this shard's undecided transactions with keys.
    pub fn undecided_groups(&self) -> Vec<GroupId> {
        self.site.undecided_sites().map(group_of).collect()
    }

    /// Runs `apply` for the record of atomic commit in the log entry with this index. Returns the partitions
    /// that have grown.
    pub(super) fn apply_record(&mut self, index: u64, apply: impl FnOnce(&mut Site<S>)) -> Vec<PartitionId> {
        self.site.resource_mut().index = index;
        apply(&mut self.site);
        core::mem::take(&mut self.site.resource_mut().grown)
    }
}

impl<S: Storage> Resource for Data<S> {
    /// Always reports that the comparisons hold, because a shard's part of a transaction with keys has none.
    fn evaluate(&self, _: &Bytes) -> Evaluation {
        Evaluation { holds: true, answer: Bytes::new() }
    }

    fn commit(&mut self, _: TxnId, _: Timestamp, payload: &Bytes, first: bool) -> Bytes {
        // This cannot fail: the payload was checked when its log entry was decoded.
        let Part { time_ms, success, failure } = Reader::whole(payload.clone()).unwrap_or_default();
        let appends = if first { success } else { failure };
        let partitions = Vec::from_iter(appends.iter().map(|append| append.partition));
        let mut offsets = Vec::new();
        let outcome = self.state.execute(self.index, time_ms, false, Command::Append(appends));
        if let Outcome::Appended(results) = outcome {
            // A well-formed batch without a producer is refused only if its topic has been deleted.
            let results = partitions.into_iter().zip(results);
            offsets.extend(results.filter_map(|(id, result)| Some((id, result.ok()?.base_offset))));
        }
        self.grown.extend(offsets.iter().map(|(id, _)| *id));
        encode_offsets(offsets)
    }

    fn read(&self, _: Timestamp, _: &Bytes) -> Bytes {
        Bytes::new()
    }

    /// Encodes nothing: the store is saved in files of its own.
    fn encode(&self, _: &mut Writer) {}

    fn decode(_: &mut Reader) -> Result<Self, Malformed> {
        Err(Malformed("a shard is restored from its store"))
    }
}

impl<S: Storage> Replicated for ShardSite<S> {
    type Storage = S;

    fn restore(store: State<S>) -> Result<Self, Malformed> {
        let mut saved = Reader::new(store.meta().transactions.clone());
        let data = Data { state: ShardState::restore(store)?, index: 0, grown: Vec::new() };
        let site = match saved.remaining() {
            0 => Site::new(data),
            _ => Site::decode_with::<Paper>(data, &mut saved)?,
        };
        Ok(ShardSite { site })
    }

    fn store(&self) -> &State<S> {
        &self.store
    }

    fn store_mut(&mut self) -> &mut State<S> {
        &mut self.store
    }

    fn save(&mut self) {
        if !self.site.is_blank() {
            let mut out = Writer::new();
            self.site.encode(&mut out);
            self.store.set_transactions(out.into_bytes());
        }
    }
}

impl<S: Storage> Deref for ShardSite<S> {
    type Target = ShardState<S>;

    fn deref(&self) -> &ShardState<S> {
        &self.site.resource().state
    }
}

/// Commands may change any partition, because a transaction with keys locks no partition.
impl<S: Storage> DerefMut for ShardSite<S> {
    fn deref_mut(&mut self) -> &mut ShardState<S> {
        &mut self.site.resource_mut().state
    }
}
