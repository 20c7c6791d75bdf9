//! Takes the calls of a group's members to its coordinator, and looks up their topics for it.
//!
//! Each heartbeat compares the group's topics with this member's copy of the catalog. That is how a group
//! learns of new partitions, deleted topics and changed rights. A difference counts only once a linearizable
//! read confirms it, so a stale copy moves no partition.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use quorate_consumers::{GroupSettings, Lookup, Resolution, Subscription, Topics, digest};
use quorate_kv::levels;

use super::{Streams, join_all};
use crate::catalog::Catalog;
use crate::consumer::{MemberCall, MemberRequest, Viewer};
use crate::error::Error;
use crate::group::{GroupAnswer, GroupCall, GroupRequest, Listed};
use crate::topic::{SHARDS, Topic, shard_of_group};

/// A call needs another lookup if the coordinator changes, or if another call of its member overtakes it.
const MAX_LOOKUPS: usize = 4;

fn topics_of<'a>(topics: impl Iterator<Item = &'a Arc<Topic>>) -> Topics {
    let convert = |topic: &Arc<Topic>| quorate_consumers::Topic {
        id: topic.id.0,
        prefix: (topic.uuid() >> 64) as u64,
        name: topic.name.clone(),
        partitions: topic.partitions,
    };
    topics.map(|topic| (topic.id.0, convert(topic))).collect()
}

async fn subscribed(to: &Subscription, catalog: &Arc<Catalog>, viewer: &dyn Viewer) -> Result<Topics, Error> {
    let matching =
        if to.pattern.is_empty() { Arc::default() } else { viewer.matching(&to.pattern, catalog).await? };
    let named = to.names.iter().filter_map(|name| catalog.topic(name));
    let all = named.chain(matching.iter().filter_map(|id| catalog.by_id(*id)));
    Ok(topics_of(all.filter(|topic| viewer.can_see(&topic.name))))
}

impl Streams {
    /// Returns true if the cluster's level allows the consumer protocol, as far as this member knows.
    pub fn has_consumer_protocol(&self) -> bool {
        self.volumes.host().level() >= levels::CONSUMER_PROTOCOL
    }

    /// Like [`coordinate`](Self::coordinate), for a call that works in groups of both protocols. Drop the
    /// future once the consumer no longer waits for it, so that it cannot overtake the consumer's next call.
    ///
    /// # Errors
    /// Also fails with [`Error::NotAllUpgraded`] if the call needs the consumer protocol before its level.
    pub async fn coordinate_member(
        &self,
        group: &str,
        call: MemberCall,
        viewer: &dyn Viewer,
    ) -> Result<GroupAnswer, Error> {
        self.create_shards().await?;
        if !self.has_consumer_protocol() && matches!(call, MemberCall::Heartbeat(_)) {
            // The refusal is fatal for a consumer, so it must not come from a member that merely lags.
            self.volumes.host().confirm_directory().await?;
        }
        if !self.has_consumer_protocol() {
            return self.coordinate(group, call.into_classic().ok_or(Error::NotAllUpgraded)?).await;
        }
        let shard = self.shard(shard_of_group(group))?;
        let mut request = MemberRequest { call, user: viewer.user().into(), resolution: None };
        let mut lookups = 0;
        while lookups <= MAX_LOOKUPS {
            let call = GroupCall::Member(Box::new(request.clone()));
            match (shard.coordinate(GroupRequest { group: group.into(), call }).await?, &mut request.call) {
                (GroupAnswer::Pending(id), MemberCall::ClassicJoin(join)) => join.member.identity.id = id,
                (GroupAnswer::Lookup(lookup), _) => {
                    request.resolution = Some(self.resolve_lookup(lookup, viewer).await?);
                    lookups += 1;
                }
                (answer, _) => return Ok(answer),
            }
        }
        Err(Error::Unavailable)
    }

    async fn resolve_lookup(&self, lookup: Lookup, viewer: &dyn Viewer) -> Result<Resolution, Error> {
        let unchanged = |lookup| Resolution { lookup, topics: None, classic_topics: Topics::new() };
        if let Some((catalog, known)) = self.known_catalog().zip(lookup.digest)
            && digest(&subscribed(&lookup.subscription, &catalog, viewer).await?) == known
        {
            return Ok(unchanged(lookup));
        }
        let (catalog, is_confirmed) = self.recent_catalog().await?;
        if !is_confirmed && lookup.digest.is_some() {
            return Ok(unchanged(lookup));
        }
        // A conversion with a stale catalog could overlook partitions that classic members own.
        if !is_confirmed && !lookup.classic_names.is_empty() {
            return Err(Error::Unavailable);
        }
        let topics = Some(subscribed(&lookup.subscription, &catalog, viewer).await?);
        let classic_topics = topics_of(lookup.classic_names.iter().filter_map(|name| catalog.topic(name)));
        Ok(Resolution { lookup, topics, classic_topics })
    }

    async fn ask_coordinators(&self, shards: Vec<u8>, call: &GroupCall) -> Result<Vec<GroupAnswer>, Error> {
        let ask = |number| async move {
            self.shard(number)?.coordinate(GroupRequest { group: String::new(), call: call.clone() }).await
        };
        join_all(if self.has_shards() { shards } else { Vec::new() }, ask).await.into_iter().collect()
    }

    /// Like [`groups_of`](Self::groups_of). Beside each group is true if it uses the consumer protocol.
    pub async fn typed_groups_of(&self, shards: Vec<u8>) -> Result<Vec<(Listed, bool)>, Error> {
        if !self.has_consumer_protocol() {
            return Ok(self.groups_of(shards).await?.into_iter().map(|group| (group, false)).collect());
        }
        let mut all = Vec::new();
        for answer in self.ask_coordinators(shards, &GroupCall::ListTyped).await? {
            let GroupAnswer::Typed(groups) = answer else { return Err(Error::Internal) };
            all.extend(groups);
        }
        all.sort_by(|(a, _), (b, _)| a.name.cmp(&b.name));
        Ok(all)
    }

    /// Returns the names that have settings of a group, whether or not such a group exists.
    pub async fn configured_groups(&self) -> Result<Vec<String>, Error> {
        Ok(self.group_settings().await?.into_iter().map(|(name, _)| name).collect())
    }

    /// Returns all settings of groups, ordered by name.
    pub async fn group_settings(&self) -> Result<Vec<(String, GroupSettings)>, Error> {
        let shards = Vec::from_iter((0..SHARDS).filter(|_| self.has_consumer_protocol()));
        let mut all = Vec::new();
        for answer in self.ask_coordinators(shards, &GroupCall::ListConfigured).await? {
            let GroupAnswer::Configured(groups) = answer else { return Err(Error::Internal) };
            all.extend(groups);
        }
        all.sort();
        Ok(all)
    }
}
