//! The replicated state of a shard or of the catalog, and how it is rebuilt from the store.
//!
//! Every command writes its changes to the store. The other fields of [`ShardState`] are derived from the
//! store's [keys](super::keys), so that appending and fetching need not decode any stored value.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_group::Replicated;
use quorate_kv::{State, Storage};
use quorate_protocol::codec::{Decode, Malformed, Reader};
use quorate_protocol::layout;
use quorate_volumes::{Blob, BlobId, ChangeLog};

use super::groups::StoredGroup;
use super::keys;
use super::participant::{Ended, Open};
use super::partition::{Head, Partition};
use super::transactions::Stored;
use super::writes::Writes;
use crate::batch::Header;
use crate::catalog::{Catalog, Fence};
use crate::command::Disposal;
use crate::group::Offset;
use crate::limits::Limits;
use crate::query::Segment;
use crate::topic::{PartitionId, TopicId};
use crate::transaction::Transaction;

const KEY: Malformed = Malformed("shard: key");

/// The store is compacted after a command that writes more than this, not counting batches. Otherwise
/// small requests that rewrite one large value could fill the memory with its old revisions.
const COMPACTION_BYTES: usize = 16 << 10;

/// The size of the append time, which is stored in front of each batch.
pub(super) const TIME_BYTES: usize = 8;

/// What a committed offset takes in the store besides its key and its value.
pub(super) const OFFSET_OVERHEAD_BYTES: usize = 64;

/// Returns what a stored offset counts towards its shard's limit.
pub(super) fn offset_weight(key: &[u8], value: &[u8]) -> u64 {
    (OFFSET_OVERHEAD_BYTES + key.len() + value.len()) as u64
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counters {
    /// The shard's epoch as an owner of blobs, which fences uploads that began too long ago.
    pub epoch: u32,
    /// The number of commands that have added blobs to the shard or removed blobs from it.
    pub changes: u64,
    /// Greater than the id of every producer so far. Only the catalog allocates these ids.
    pub next_producer: u64,
    /// `rebuilds` counts the shard's [rebuilds](super::recovery). Topics with an id of at least
    /// `first_new_topic` were created after the last rebuild, or after the shard replaced a lost one.
    pub rebuilds: u64,
    pub first_new_topic: TopicId,
}

/// The latest fence of a topic. It stays after a restore, so that delayed fences are recognized.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct StoredFence {
    pub fence: Fence,
    /// The end offset of each partition when the topic last took its name back from another topic.
    pub resumed: BTreeMap<PartitionId, i64>,
}

/// The replicated state of a shard or of the catalog: see the [module](self).
#[derive(Debug)]
pub struct ShardState<S> {
    pub(super) store: State<S>,
    pub(super) counters: Counters,
    pub(super) catalog: Arc<Catalog>,
    /// The ids of deleted topics, as ranges. Maps the first id of each range to its last id.
    pub(super) closed: BTreeMap<u64, u64>,
    pub(super) fences: BTreeMap<TopicId, StoredFence>,
    /// The partitions that have been written to. All others are empty.
    pub(super) partitions: BTreeMap<PartitionId, Partition>,
    /// The blob of every segment, with its number of blocks.
    pub(super) blobs: BTreeMap<BlobId, u32>,
    /// The latest changes of `blobs` since this state was loaded, by the count of changes.
    pub(super) blob_changes: ChangeLog<16_384>,
    /// The memory that all tails take.
    pub(super) tail_weight: u64,
    /// The transactions that this shard coordinates and that are ongoing or ending, by transactional id.
    pub(super) active: BTreeMap<String, Transaction>,
    /// The transactions that are open in this shard, by producer id.
    pub(super) open: BTreeMap<i64, Open>,
    /// `None` while the shard follows the rules of level 6.
    pub(super) limits: Option<Limits>,
    /// True once the shard follows the rules of level 8.
    pub(super) is_upgraded: bool,
    /// The least offset of a new record in each topic that was restored from a backup.
    pub(super) restored: BTreeMap<TopicId, i64>,
    /// The sum of the producers that each partition remembers.
    pub(super) producer_count: u64,
    /// The sum of the [weights](offset_weight) of all committed offsets.
    pub(super) offset_bytes: u64,
    /// The same sum for each consumer group that has offsets, by its name.
    pub(super) offset_bytes_by_group: BTreeMap<Vec<u8>, u64>,
}

impl<S: Storage> ShardState<S> {
    pub(super) fn value(&self, key: &[u8]) -> Option<Bytes> {
        self.store.at(key, self.store.revision()).map(|record| record.value)
    }

    /// Returns the decoded value of a key. All values can be decoded: `restore` has checked that.
    pub(super) fn get<T: Decode>(&self, key: &[u8]) -> Option<T> {
        Reader::whole(self.value(key)?).ok()
    }

    /// Returns the keys that begin with `prefix` and satisfy `is_wanted`, in ascending order.
    pub(super) fn keys(&self, prefix: &[u8], is_wanted: impl Fn(&[u8]) -> bool) -> Vec<Vec<u8>> {
        let mut found = Vec::new();
        self.store.scan_keys(prefix, prefix, self.store.revision(), &mut |key| {
            found.extend(is_wanted(key).then(|| key.to_vec()));
            true
        });
        found
    }

    /// Returns a partition, and creates it if it has never been written to.
    pub(super) fn partition_mut(&mut self, id: PartitionId) -> &mut Partition {
        let partition = self.partitions.entry(id).or_default();
        if self.limits.is_some() {
            partition.head.producers.use_own_keys();
        }
        partition
    }

    pub(super) fn replace_blobs(&mut self, old: &[BlobId], new: Option<Blob>) {
        self.counters.changes += u64::from(!old.is_empty() || new.is_some());
        for id in old {
            self.blobs.remove(id);
            self.blob_changes.push(self.counters.changes, *id, 0);
        }
        if let Some(blob) = new {
            self.blobs.insert(blob.id, blob.block_count());
            self.blob_changes.push(self.counters.changes, blob.id, blob.block_count());
        }
    }

    pub(super) fn is_closed(&self, topic: TopicId) -> bool {
        self.closed.range(..=topic.0).next_back().is_some_and(|(_, last)| topic.0 <= *last)
    }

    /// Applies the writes to the store as one revision. If `frees_batches`, the store is compacted at once:
    /// batches that are compacted before the next checkpoint never reach the state's file.
    pub(super) fn commit(&mut self, writes: Writes, frees_batches: bool) {
        for (key, new) in writes.0.iter().filter(|(key, _)| key[0] == keys::OFFSET) {
            let weight = |value: &Option<Bytes>| value.as_ref().map_or(0, |it| offset_weight(key, it));
            self.count_offset(key, weight(&self.value(key)), weight(new));
        }
        let rewritten = writes.0.iter().filter(|(key, _)| key[0] != keys::BATCH).flat_map(|(_, value)| value);
        let is_large = rewritten.map(Bytes::len).sum::<usize>() > COMPACTION_BYTES;
        self.store.write_batch(writes.0, frees_batches || is_large);
    }

    fn count_offset(&mut self, key: &[u8], old_weight: u64, new_weight: u64) {
        if old_weight == new_weight {
            return;
        }
        self.offset_bytes = self.offset_bytes + new_weight - old_weight;
        let group = keys::group_in(key).unwrap_or_default();
        let bytes = self.offset_bytes_by_group.entry(group.to_vec()).or_default();
        *bytes = *bytes + new_weight - old_weight;
        if *bytes == 0 {
            self.offset_bytes_by_group.remove(group);
        }
    }

    /// Loads a key of the store into the in-memory fields, or only checks that its value can be decoded.
    fn load(&mut self, key: &[u8]) -> Result<(), Malformed> {
        let value = self.value(key).ok_or(KEY)?;
        let partition = || keys::partition_in(key).ok_or(KEY);
        match key[0] {
            keys::HEAD => {
                let mut head: Head = Reader::whole(value)?;
                if self.limits.is_some() {
                    head.producers.use_own_keys();
                }
                self.partition_mut(partition()?).head = head;
            }
            keys::PRODUCER => {
                let producer = keys::number_in(key).ok_or(KEY)? as i64;
                self.partition_mut(partition()?).head.producers.load(producer, Reader::whole(value)?);
            }
            keys::PAGE => {
                let page = keys::number_in(key).ok_or(KEY)?;
                for segment in Reader::whole::<Vec<Segment>>(value)? {
                    self.blobs.insert(segment.blob.id, segment.blob.block_count());
                    self.partition_mut(partition()?).push_segment(page, segment);
                }
            }
            keys::COUNT => {
                let end_offset = keys::number_in(key).ok_or(KEY)? as i64;
                self.partition_mut(partition()?).counts.insert(end_offset, Reader::whole(value)?);
            }
            keys::CURSOR | keys::TRASHED => {}
            keys::BATCH => {
                let (time, batch) = value.split_first_chunk::<TIME_BYTES>().ok_or(KEY)?;
                let header = Header::parse(batch).ok_or(Malformed("shard: batch"))?;
                let partition = self.partition_mut(partition()?);
                self.tail_weight += partition.push_batch(&header, u64::from_le_bytes(*time));
            }
            keys::ABORTED => self.partition_mut(partition()?).aborted.push(Reader::whole(value)?),
            keys::TRANSACTION => {
                self.track_transaction(keys::name_in(key), &Reader::whole::<Stored>(value)?.0)
            }
            keys::OPEN => {
                let open: Open = Reader::whole(value)?;
                self.open.insert(open.ticket.producer.id, open);
            }
            keys::UNSUBSCRIBED => _ = Reader::whole::<u64>(value)?,
            keys::ENDED => _ = Reader::whole::<Ended>(value)?,
            keys::GROUP => drop(Reader::whole::<StoredGroup>(value)?),
            keys::CONSUMERS | keys::GROUP_SETTINGS => super::consumer_keys::check(key, value)?,
            keys::OFFSET => {
                self.count_offset(key, 0, offset_weight(key, &value));
                Reader::whole::<Offset>(value)?;
            }
            keys::FENCE => {
                let stored: StoredFence = Reader::whole(value)?;
                self.fences.insert(stored.fence.topic, stored);
            }
            _ => self.load_shared(key, value)?,
        }
        Ok(())
    }

    /// Loads a key that concerns the whole shard or a whole topic.
    fn load_shared(&mut self, key: &[u8], value: Bytes) -> Result<(), Malformed> {
        match key[0] {
            keys::COUNTERS => self.counters = Reader::whole(value)?,
            keys::CLOSED => self.closed = Reader::whole(value)?,
            keys::LIMITS => self.limits = Some(Reader::whole(value)?),
            keys::UPGRADED => self.is_upgraded = true,
            keys::RESTORED => {
                self.restored.insert(TopicId(keys::number_in(key).ok_or(KEY)?), Reader::whole(value)?);
            }
            keys::OWNER_MOVE => _ = Reader::whole::<(u64, Disposal)>(value)?,
            _ => self.load_catalog(key, value)?,
        }
        Ok(())
    }

    fn load_catalog(&mut self, key: &[u8], value: Bytes) -> Result<(), Malformed> {
        let catalog = Arc::make_mut(&mut self.catalog);
        let number = keys::number_in(key).ok_or(KEY);
        match key[0] {
            keys::CATALOG_COUNTERS => catalog.counters = Reader::whole(value)?,
            keys::CLUSTER_SETTINGS => _ = catalog.set_settings(Reader::whole(value)?),
            keys::MOVE => _ = catalog.moves.insert(TopicId(number?), Reader::whole(value)?),
            keys::TOPIC => catalog.insert(Reader::whole(value)?),
            keys::BROKER => _ = catalog.brokers.insert(number?, Reader::whole(value)?),
            _ => return Err(KEY),
        }
        Ok(())
    }
}

impl<S: Storage> Replicated for ShardState<S> {
    type Storage = S;

    /// Rebuilds the in-memory state from `store`. Keys are loaded in ascending order, so a partition's `Head`
    /// is loaded after the limits, and before its producers and then the batches of its tail. A topic is
    /// loaded after its move and the cluster's settings.
    fn restore(store: State<S>) -> Result<Self, Malformed> {
        let mut state = ShardState {
            store,
            counters: Counters::default(),
            catalog: Arc::default(),
            closed: BTreeMap::new(),
            fences: BTreeMap::new(),
            partitions: BTreeMap::new(),
            blobs: BTreeMap::new(),
            blob_changes: ChangeLog::default(),
            tail_weight: 0,
            active: BTreeMap::new(),
            open: BTreeMap::new(),
            limits: None,
            is_upgraded: false,
            restored: BTreeMap::new(),
            producer_count: 0,
            offset_bytes: 0,
            offset_bytes_by_group: BTreeMap::new(),
        };
        state.keys(&[], |key| !key.is_empty()).iter().try_for_each(|key| state.load(key))?;
        state.blob_changes.forget(state.counters.changes);
        state.producer_count = state.partitions.values().map(|it| it.head.producers.count()).sum();
        Ok(state)
    }

    fn store(&self) -> &State<S> {
        &self.store
    }

    fn store_mut(&mut self) -> &mut State<S> {
        &mut self.store
    }
}

/// Compares everything but the stores. A state must equal what [`Replicated::restore`] makes of its store.
impl<S> PartialEq for ShardState<S> {
    fn eq(&self, other: &Self) -> bool {
        (self.counters, &self.catalog, &self.closed) == (other.counters, &other.catalog, &other.closed)
            && (&self.partitions, &self.blobs) == (&other.partitions, &other.blobs)
            && (self.tail_weight, &self.active, &self.open) == (other.tail_weight, &other.active, &other.open)
            && (self.producer_count, self.offset_bytes) == (other.producer_count, other.offset_bytes)
            && self.offset_bytes_by_group == other.offset_bytes_by_group
            && (&self.limits, &self.fences) == (&other.limits, &other.fences)
            && (self.is_upgraded, &self.restored) == (other.is_upgraded, &other.restored)
    }
}

layout!(struct StoredFence { fence, resumed });
layout!(struct Counters { epoch, changes, next_producer, rebuilds, first_new_topic });
