//! The distinct subscriptions of a group. Members with equal subscriptions share one, so they all learn of a
//! new topic in the same epoch.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use super::PARTITION_BYTES;
use crate::record::{Member, Partition, Resolved, Subscription, Topic, Topics, digest};
use crate::request::Assignment;

static NOTHING: Resolved = Resolved {
    subscription: Subscription { user: String::new(), pattern: String::new(), names: BTreeSet::new() },
    topics: Topics::new(),
};

/// The memory of a subscription. The part for each member bounds descriptions and the assignor's work.
#[derive(Clone, Copy, Debug)]
struct Size {
    shared_bytes: usize,
    member_bytes: usize,
}

#[derive(Debug)]
struct Entry {
    resolved: Resolved,
    digest: u64,
    size: Size,
    members: usize,
}

#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    entries: BTreeMap<u64, Entry>,
    /// The number of entries that have a topic, by its id and its number of partitions.
    references: BTreeMap<(u64, u32), usize>,
    /// The sum of the partitions in the keys of `references`.
    partitions: usize,
    unsaved: BTreeSet<u64>,
}

impl Size {
    fn of(Subscription { user, pattern, names }: &Subscription, topics: &Topics) -> Self {
        let texts = user.len() + pattern.len() + names.iter().map(|name| 8 + name.len()).sum::<usize>();
        let of_topics: usize = topics.values().map(|topic| 96 + topic.name.len()).sum();
        Size { shared_bytes: 512 + 32 * names.len() + of_topics, member_bytes: texts + 4 * topics.len() }
    }

    fn bytes(self, members: usize) -> usize {
        if members == 0 { 0 } else { self.shared_bytes + members * self.member_bytes }
    }
}

impl Subscriptions {
    pub fn restore(records: Vec<(u64, Option<Resolved>)>) -> Self {
        let mut all = Subscriptions::default();
        records.into_iter().for_each(|(number, resolved)| all.set(number, resolved));
        all.unsaved.clear();
        all
    }

    pub fn has_changes(&self) -> bool {
        !self.unsaved.is_empty()
    }

    pub fn take_changes(&mut self) -> Vec<(u64, Option<Resolved>)> {
        let numbers = core::mem::take(&mut self.unsaved).into_iter();
        numbers.map(|number| (number, self.entries.get(&number).map(|it| it.resolved.clone()))).collect()
    }

    pub fn get(&self, number: u64) -> &Resolved {
        self.entries.get(&number).map_or(&NOTHING, |entry| &entry.resolved)
    }

    pub fn of(&self, member: &Member) -> &Resolved {
        self.get(member.subscription)
    }

    pub fn all(&self) -> impl Iterator<Item = &Resolved> {
        self.entries.values().map(|entry| &entry.resolved)
    }

    pub fn all_topics(&self) -> impl Iterator<Item = &Topic> {
        self.all().flat_map(|resolved| resolved.topics.values())
    }

    /// Returns the number that a subscription has or would get. `likely` is tried first.
    pub fn number_of(&self, subscription: &Subscription, likely: Option<u64>) -> u64 {
        let mut all = likely.into_iter().chain(self.entries.keys().copied());
        let found = all.find(|number| self.get(*number).subscription == *subscription);
        found.unwrap_or(self.entries.last_key_value().map_or(0, |(last, _)| last + 1))
    }

    pub fn digest(&self, number: u64) -> Option<u64> {
        self.entries.get(&number).map(|entry| entry.digest)
    }

    /// Adds, replaces or removes a subscription.
    pub fn set(&mut self, number: u64, resolved: Option<Resolved>) {
        self.unsaved.insert(number);
        let old = self.entries.remove(&number);
        for topic in old.iter().flat_map(|old| old.resolved.topics.values()) {
            let key = (topic.id, topic.partitions);
            match self.references.remove(&key) {
                Some(count @ 2..) => _ = self.references.insert(key, count - 1),
                Some(_) => self.partitions -= topic.partitions as usize,
                None => {}
            }
        }
        let Some(resolved) = resolved else { return };
        self.partitions += self.new_partitions(&resolved.topics);
        for topic in resolved.topics.values() {
            *self.references.entry((topic.id, topic.partitions)).or_default() += 1;
        }
        let size = Size::of(&resolved.subscription, &resolved.topics);
        let members = old.map_or(0, |old| old.members);
        self.entries.insert(number, Entry { digest: digest(&resolved.topics), size, members, resolved });
    }

    /// Counts one more member of a subscription.
    pub fn retain(&mut self, number: u64) {
        self.entries.entry(number).and_modify(|entry| entry.members += 1);
    }

    /// Counts one member less, and removes the subscription with its last member.
    pub fn release(&mut self, number: u64) {
        match self.entries.get_mut(&number) {
            Some(entry) if entry.members > 1 => entry.members -= 1,
            _ => self.set(number, None),
        }
    }

    pub fn partitions(&self) -> usize {
        self.partitions
    }

    fn new_partitions(&self, topics: &Topics) -> usize {
        let new =
            topics.values().filter(|topic| !self.references.contains_key(&(topic.id, topic.partitions)));
        new.map(|topic| topic.partitions as usize).sum()
    }

    pub fn bytes(&self) -> usize {
        self.entries.values().map(|entry| entry.size.bytes(entry.members)).sum()
    }

    /// Returns the most memory that is added if a member changes from the subscription `from` to `to`, which
    /// gets the content `new`.
    pub fn growth(&self, from: Option<u64>, to: u64, new: Option<(&Subscription, &Topics)>) -> usize {
        let is_moving = from != Some(to);
        let entry = self.entries.get(&to);
        let members = entry.map_or(0, |it| it.members) + usize::from(is_moving);
        let size =
            new.map(|(subscription, topics)| Size::of(subscription, topics)).or(entry.map(|it| it.size));
        let partitions = new.map_or(0, |(_, topics)| self.new_partitions(topics));
        let left = from.filter(|_| is_moving).and_then(|number| self.entries.get(&number));
        let freed = entry.map_or(0, |it| it.size.bytes(it.members))
            + left.map_or(0, |it| it.size.bytes(it.members) - it.size.bytes(it.members - 1));
        (size.map_or(0, |it| it.bytes(members)) + PARTITION_BYTES * partitions).saturating_sub(freed)
    }

    /// Groups ascending partitions by topic, and leaves out the topics that the member does not subscribe to.
    pub fn assignment<'a>(
        &self,
        member: &Member,
        partitions: impl Iterator<Item = &'a Partition>,
    ) -> Assignment {
        let topics = &self.of(member).topics;
        let mut all = Assignment::new();
        for (id, index) in partitions {
            match all.last_mut() {
                Some((topic, indexes)) if topic.id == *id => indexes.push(*index),
                _ => all.extend(topics.get(id).map(|topic| (topic.clone(), Vec::from([*index])))),
            }
        }
        all
    }
}
