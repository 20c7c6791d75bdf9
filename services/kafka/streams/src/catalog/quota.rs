//! An application's quota of partitions. Applications are stored in another group, so the proposer attaches
//! the quota to a change, and the catalog counts the partitions when it applies that change.

use alloc::string::String;

use quorate_kv::application::Resource;
use quorate_protocol::layout;

use super::{Catalog, CatalogChange};
use crate::error::Error;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionQuota {
    /// The name of the application.
    pub owner: String,
    pub partitions: u32,
}

impl Catalog {
    /// Returns the number of partitions that count towards an application's quota. Those in the trash count,
    /// unless they were deleted with an application: a new one of the same name does not inherit them.
    pub fn partitions_of(&self, owner: &str) -> u32 {
        let kept = self.topics.values().filter(|entry| !entry.is_deleted).map(|entry| &entry.topic);
        kept.filter(|topic| Resource::Topic.is_owned_by(owner, &topic.name))
            .filter(|topic| self.deletion(topic.id).is_none_or(|it| it.is_alone()))
            .fold(0, |sum, topic| sum.saturating_add(topic.partitions))
    }

    /// Checks a change against a quota. Other errors come first, because clients that create their topics at
    /// every start rely on [`Error::TopicExists`].
    pub(crate) fn check_quota(&self, change: &CatalogChange, quota: &PartitionQuota) -> Result<(), Error> {
        let more = match change {
            CatalogChange::Create { topic, .. } | CatalogChange::Follow { topic, .. } => {
                self.check_create(topic).map(|()| topic.partitions)?
            }
            CatalogChange::Grow { topic, partitions } => {
                let topic = self.by_id(*topic).ok_or(Error::NoSuchTopic)?;
                self.check_grow(topic, *partitions).map(|()| partitions - topic.partitions)?
            }
            _ => return Ok(()),
        };
        let has_room = self.partitions_of(&quota.owner).saturating_add(more) <= quota.partitions;
        has_room.then_some(()).ok_or(Error::PartitionQuotaExceeded)
    }
}

layout!(struct PartitionQuota { owner, partitions });
