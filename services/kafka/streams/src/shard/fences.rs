//! A shard's part in the trash. For a fenced topic, it refuses batches, fetches, trims, compactions and
//! commits of offsets. It still reports bounds, offloads tails, and ends the transactions that have begun.
//!
//! Producers number their batches by the topic's name. If another topic has had that name meanwhile, each
//! producer may therefore skip ahead once in each partition. Otherwise no gap is allowed, because a batch
//! could overtake one that the fence has refused.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_kv::Storage;

use super::keys;
use super::state::ShardState;
use super::writes::Writes;
use crate::batch::Header;
use crate::catalog::Fence;
use crate::error::Error;
use crate::topic::{PartitionId, TopicId};

impl<S: Storage> ShardState<S> {
    pub(super) fn is_fenced(&self, topic: TopicId) -> bool {
        self.fences.get(&topic).is_some_and(|stored| stored.fence.is_fenced)
    }

    pub(super) fn check_unfenced(&self, id: PartitionId) -> Result<(), Error> {
        if self.is_fenced(id.topic) { Err(Error::NoSuchTopic) } else { Ok(()) }
    }

    pub(super) fn set_fences(&mut self, fences: Vec<Fence>, writes: &mut Writes) {
        let mut restored = BTreeSet::new();
        for fence in fences {
            let version = self.fences.get(&fence.topic).map_or(0, |stored| stored.fence.version);
            if fence.version <= version || self.is_closed(fence.topic) {
                continue;
            }
            let stored = self.fences.entry(fence.topic).or_default();
            stored.fence = fence;
            if !fence.is_fenced && fence.has_successor {
                let partitions = self.partitions.range(fence.topic.all_partitions());
                stored.resumed = partitions.map(|(id, it)| (*id, it.head.end_offset)).collect();
            }
            writes.put(keys::numbered(keys::FENCE, fence.topic.0), stored);
            self.cancel_expiries(fence.topic, writes);
            restored.extend((!fence.is_fenced).then_some(fence.topic));
        }
        if !restored.is_empty() {
            self.restart_idle_periods(&restored, writes);
        }
    }

    /// Gives the consumers of restored topics the full time to come back before their offsets expire.
    fn restart_idle_periods(&self, topics: &BTreeSet<TopicId>, writes: &mut Writes) {
        let is_restored = |key: &[u8]| keys::partition_in(key).is_some_and(|id| topics.contains(&id.topic));
        let offsets = self.keys(&[keys::OFFSET], is_restored);
        for group in BTreeSet::from_iter(offsets.iter().filter_map(|key| keys::group_in(key))) {
            self.set_offsets(&String::from_utf8_lossy(group), Vec::new(), writes);
        }
    }

    pub(super) fn has_fenced_offsets(&self, group: &str) -> bool {
        let is_fenced = |key: &[u8]| keys::partition_in(key).is_some_and(|id| self.is_fenced(id.topic));
        !self.keys(&keys::offsets(group), is_fenced).is_empty()
    }

    /// Returns true if the batches that are missing before this one may have gone to another topic.
    pub(super) fn can_skip_ahead(&self, id: PartitionId, batch: &Header) -> bool {
        let resumed = self.fences.get(&id.topic).and_then(|stored| stored.resumed.get(&id));
        let partition = self.partitions.get(&id);
        resumed.zip(partition).is_some_and(|(offset, it)| it.head.producers.is_resuming(batch, *offset))
    }
}
