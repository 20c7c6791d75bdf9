//! Expires the offsets of topics that a consumer group with members no longer reads (KIP-496).
//!
//! Subscriptions name topics, and only the catalog knows their ids. So the leader finds the candidates, and
//! the command checks them again. The first command notes the time. Any commit removes that note, and so
//! does a command that finds the topic subscribed again.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_kv::Storage;

use super::keys;
use super::state::ShardState;
use super::writes::Writes;
use crate::catalog::Catalog;
use crate::command::Unsubscribed;
use crate::group::{GroupRecord, subscriptions};
use crate::query::Answer;
use crate::topic::{PartitionId, TopicId};

/// The maximum number of items in one command. The others wait for the next sweep.
const MAX_ITEMS: usize = 500;

fn key(group: &str, topic: TopicId) -> Vec<u8> {
    [&keys::numbered(keys::UNSUBSCRIBED, topic.0)[..], group.as_bytes()].concat()
}

/// Returns a function that tells whether it is certain that a group has members, and none reads a topic.
/// `names` are the topics of a group in the consumer protocol.
fn unsubscribed_by(record: &GroupRecord, names: Option<BTreeSet<String>>) -> impl Fn(&str) -> bool {
    let is_known = !record.members.is_empty() && record.members.iter().all(|it| !it.protocols.is_empty());
    let topics = subscriptions(&record.protocol_type, record.members.iter()).filter(|_| is_known);
    move |name| {
        names.as_ref().is_some_and(|names| !names.contains(name))
            || topics.as_ref().is_some_and(|topics| !topics.contains(name.as_bytes()))
    }
}

impl<S: Storage> ShardState<S> {
    pub(super) fn unsubscribed(&self, catalog: &Catalog, now_ms: u64) -> Answer {
        let before_ms = now_ms.saturating_sub(self.offset_expiry_ms());
        let mut found = Vec::new();
        for group in self.group_names() {
            let names = self.names_of_consumers(&group);
            let Some(record) = self.group(&group).filter(|it| !it.members.is_empty() || names.is_some())
            else {
                continue;
            };
            let is_unsubscribed = unsubscribed_by(&record, names);
            let due = self
                .committed_topics(&group)
                .filter_map(|id| catalog.by_id(id))
                .filter(|it| match self.get::<u64>(&key(&group, it.id)) {
                    None => is_unsubscribed(&it.name),
                    Some(since_ms) => since_ms < before_ms || !is_unsubscribed(&it.name),
                })
                .map(|it| Unsubscribed { group: group.clone(), topic: it.id, topic_name: it.name.clone() });
            found.extend(due.take(MAX_ITEMS - found.len()));
        }
        Answer::Unsubscribed(found)
    }

    fn committed_topics(&self, group: &str) -> impl Iterator<Item = TopicId> {
        let next = move |id: &TopicId| self.first_committed_topic(group, id.0.checked_add(1)?);
        core::iter::successors(self.first_committed_topic(group, 0), next)
    }

    fn first_committed_topic(&self, group: &str, least: u64) -> Option<TopicId> {
        let from = keys::offset(group, PartitionId { topic: TopicId(least), index: 0 });
        let mut found = None;
        self.store.scan_keys(&from, &keys::offsets(group), self.store.revision(), &mut |key| {
            found = keys::partition_in(key);
            false
        });
        found.map(|id| id.topic)
    }

    /// Uses the two times as `expire_groups` does.
    pub(super) fn expire_offsets(
        &self,
        all: &[Unsubscribed],
        now_ms: u64,
        time_ms: u64,
        writes: &mut Writes,
    ) {
        let before_ms = now_ms.saturating_sub(self.offset_expiry_ms());
        for items in all.chunk_by(|a, b| a.group == b.group) {
            let record = self.group(&items[0].group).unwrap_or_default();
            let is_unsubscribed = unsubscribed_by(&record, self.names_of_consumers(&items[0].group));
            for Unsubscribed { group, topic, topic_name } in items {
                let offsets =
                    self.keys(&[&keys::offsets(group)[..], &topic.0.to_be_bytes()].concat(), |_| true);
                let key = key(group, *topic);
                match self.get::<u64>(&key) {
                    _ if !is_unsubscribed(topic_name) => self.cancel_expiry(group, *topic, writes),
                    _ if offsets.is_empty() || self.is_fenced(*topic) => {}
                    None => writes.put(key, &now_ms.max(time_ms)),
                    Some(since_ms) if since_ms >= before_ms => {}
                    Some(_) => offsets.into_iter().chain([key]).for_each(|key| writes.remove(key)),
                }
            }
        }
    }

    pub(super) fn cancel_expiry(&self, group: &str, topic: TopicId, writes: &mut Writes) {
        let key = key(group, topic);
        if self.value(&key).is_some() {
            writes.remove(key);
        }
    }

    pub(super) fn cancel_expiries(&self, topic: TopicId, writes: &mut Writes) {
        self.keys(&key("", topic), |_| true).into_iter().for_each(|key| writes.remove(key));
    }
}
