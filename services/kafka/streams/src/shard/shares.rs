//! An application's share of each [`Limit`] of a shard. What has a name that it owns counts towards it.
//!
//! Applications are stored in another group, so shares are checked before a command is proposed, and
//! concurrent requests can exceed one slightly. Nothing is counted until a limit is four fifths used.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_kv::Storage;
use quorate_kv::application::{Application, Applications, Resource};

use super::keys;
use super::state::ShardState;
use crate::batch::Header;
use crate::catalog::Catalog;
use crate::command::Append;
use crate::error::Error;
use crate::group::Offset;
use crate::limits::Limit;
use crate::topic::PartitionId;

/// An application may hold this many times as much as stays free. A smaller share would refuse it before the
/// status warns, and before its producers and transactional ids expire early.
const HELD_PER_FREE: u64 = 4;

fn is_owned(owner: &Application, resource: Resource, name: &[u8]) -> bool {
    core::str::from_utf8(name).is_ok_and(|name| owner.owns(resource, name))
}

impl<S: Storage> ShardState<S> {
    fn is_above_share(&self, limit: Limit, used: u64, more: u64, held: u64) -> bool {
        let free = self.limit(limit).saturating_sub(used + more);
        more > 0 && held > 0 && held + more > free.saturating_mul(HELD_PER_FREE)
    }

    /// Checks that an application may take `more` of a limit. `held` returns its part of `used`, and is
    /// called only if the result depends on it.
    pub(crate) fn check_share(
        &self,
        limit: Limit,
        used: u64,
        more: u64,
        held: impl FnOnce() -> u64,
    ) -> Result<(), Error> {
        let is_above = |held| self.is_above_share(limit, used, more, held);
        if is_above(used) && is_above(held()) { Err(Error::ShareExceeded(limit)) } else { Ok(()) }
    }

    pub(super) fn count_owned(&self, owner: &Application, resource: Resource, prefix: &[u8]) -> u64 {
        let mut count = 0;
        self.store.scan_keys(prefix, prefix, self.store.revision(), &mut |key| {
            count += u64::from(is_owned(owner, resource, &key[1..]));
            true
        });
        count
    }

    pub(crate) fn group_count_of(&self, owner: &Application) -> u64 {
        self.count_owned(owner, Resource::Group, &keys::group(&owner.name))
    }

    pub(crate) fn check_offset_share(
        &self,
        owner: &Application,
        group: &str,
        offsets: &[(PartitionId, Offset)],
    ) -> Result<(), Error> {
        // Skip the lookups of existing offsets while there is room. So one commit can exceed the share.
        if !self.is_above_share(Limit::OffsetBytes, self.offset_bytes, 1, self.offset_bytes) {
            return Ok(());
        }
        let more = offsets.iter().map(|it| self.offset_growth(group, it)).sum();
        self.check_share(Limit::OffsetBytes, self.offset_bytes, more, || {
            let all = self.offset_bytes_by_group.iter();
            all.filter(|(name, _)| is_owned(owner, Resource::Group, name)).map(|(_, bytes)| *bytes).sum()
        })
    }

    pub(crate) fn check_pending_share(&self, owner: &Application) -> Result<(), Error> {
        self.check_share(Limit::PendingOffsetBytes, self.open.values().map(|it| it.bytes).sum(), 1, || {
            let owned = self.open.values().filter(|it| owner.owns(Resource::Transaction, &it.ticket.id));
            owned.map(|it| it.bytes).sum()
        })
    }

    /// # Errors
    /// Returns [`Error::ShareExceeded`] if the transactional id is new, and its owner may have no more.
    pub fn check_transactional_id_share(&self, owner: &Application, id: &str) -> Result<(), Error> {
        let more = u64::from(self.value(&keys::transaction(id)).is_none());
        self.check_share(Limit::TransactionalIds, self.count(keys::TRANSACTION), more, || {
            self.count_owned(owner, Resource::Transaction, &keys::transaction(&owner.name))
        })
    }

    /// Returns false if no application can be at its share of producers.
    pub fn has_many_producers(&self) -> bool {
        self.is_above_share(Limit::Producers, self.producer_count, 1, self.producer_count)
    }

    /// Returns an error for each batch whose producer is new, if the topic's owner may have no more.
    pub fn check_producer_shares(
        &self,
        applications: &Applications,
        catalog: &Catalog,
        appends: &[Append],
    ) -> Vec<Option<Error>> {
        let mut by_owner = BTreeMap::new();
        let check = |Append { partition, batch, .. }: &Append| {
            Header::parse(batch).filter(|header| !self.is_assured(*partition, header.producer))?;
            let owner = applications.owner(Resource::Topic, &catalog.by_id(partition.topic)?.name)?;
            let held = || *by_owner.entry(owner.id).or_insert_with(|| self.producer_count_of(owner, catalog));
            self.check_share(Limit::Producers, self.producer_count, 1, held).err()
        };
        appends.iter().map(check).collect()
    }

    /// Topics in the trash count, because their partitions still remember producers.
    fn producer_count_of(&self, owner: &Application, catalog: &Catalog) -> u64 {
        let owned = self.partitions.iter().filter(|(id, _)| {
            catalog.entry(id.topic).is_some_and(|entry| owner.owns(Resource::Topic, &entry.topic.name))
        });
        owned.map(|(_, it)| it.head.producers.count()).sum()
    }
}
