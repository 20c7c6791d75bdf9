//! Converts a running group from and to the classic protocol, and serves its classic members in between.
//!
//! A classic member is reconciled when it joins: its metadata tell which partitions it still owns, and its
//! generation is its member epoch. Its heartbeats tell it to join whenever it can make progress. No member
//! is told that it leads, so none runs an assignor.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::update::{Kind, Update};
use super::{Group, Now, Session, State};
use crate::classic::{Metadata, NamedPartitions, encode_assignment, read_assignment};
use crate::record::{Head, Member, Partition, Profile, Resolved, Subscription, Topic, Topics};
use crate::request::{JOIN_EPOCH, Refusal};

/// A member as a classic group has it.
#[derive(Clone, Debug)]
pub struct ClassicMember {
    pub id: String,
    pub profile: Profile,
    pub assignment: Bytes,
}

/// Finds partitions by the names of their topics.
struct Names<'a>(BTreeMap<&'a str, &'a Topic>);

impl<'a> Names<'a> {
    /// Of several versions of a topic, the newest counts.
    fn new(topics: impl Iterator<Item = &'a Topic>) -> Self {
        let mut names = BTreeMap::new();
        for topic in topics {
            let known = names.entry(topic.name.as_str()).or_insert(topic);
            *known = core::cmp::max_by_key(*known, topic, |it| (it.id, it.partitions));
        }
        Names(names)
    }

    fn topics(&self, names: &BTreeSet<String>) -> Topics {
        names.iter().filter_map(|name| self.0.get(name.as_str())).map(|&it| (it.id, it.clone())).collect()
    }

    fn partitions(&self, named: &NamedPartitions) -> BTreeSet<Partition> {
        let mut all = BTreeSet::new();
        for (name, indexes) in named {
            let Some(topic) = self.0.get(name.as_str()) else { continue };
            all.extend(indexes.iter().filter(|it| **it < topic.partitions).map(|index| (topic.id, *index)));
        }
        all
    }
}

impl Group {
    /// Converts a classic group. Also returns the names of the topics that its members mention. The group is
    /// valid only if `topics` has all of them that exist.
    pub fn from_classic(
        generation: i32,
        members: impl Iterator<Item = ClassicMember>,
        topics: &Topics,
        now: Now,
    ) -> Result<(Self, BTreeSet<String>), Refusal> {
        let epoch = generation.max(1);
        let head = Head { epoch, assignment_epoch: epoch, ..Head::default() };
        let mut group = Group { head, ..Group::default() };
        let known = Names::new(topics.values());
        let mut mentioned = BTreeSet::new();
        let mut numbers = BTreeMap::new();
        for ClassicMember { id, profile, assignment } in members {
            let Metadata { names, owned, rack } =
                Metadata::of_protocols(&profile.protocols).ok_or(Refusal::NotConvertible)?;
            // With this assignor, librdkafka echoes a member's previous partitions as user data.
            let is_sticky = profile.protocols.iter().all(|(name, _)| name == "cooperative-sticky");
            let assigned = read_assignment(&assignment, is_sticky).ok_or(Refusal::NotConvertible)?;
            mentioned.extend(names.iter().chain(owned.keys()).chain(assigned.keys()).cloned());
            let next = numbers.len() as u64;
            let number = *numbers.entry(names.clone()).or_insert(next);
            if number == next {
                let topics = known.topics(&names);
                let subscription = Subscription { names, ..Subscription::default() };
                group.subscriptions.set(number, Some(Resolved { subscription, topics }));
            }
            group.subscriptions.retain(number);
            let target = known.partitions(&assigned);
            let member = Member {
                profile: Profile { rack, ..profile },
                subscription: number,
                epoch: generation,
                previous_epoch: generation,
                needs_join: true,
                assigned: target.iter().map(|it| (*it, generation)).collect(),
                // A cooperative consumer may still own what its last assignment has taken from it.
                revoking: known.partitions(&owned).difference(&target).map(|it| (*it, generation)).collect(),
                target,
            };
            member.held().for_each(|partition| group.holders.add(*partition));
            group.unsaved_members.insert(id.clone());
            group.sessions.insert(id, Session::new(member, now));
        }
        if !group.is_empty() {
            group.raise_epoch();
        }
        Ok((group, mentioned))
    }

    /// Returns the members if the group can become a classic one. That waits until they all have the same
    /// epoch, because a classic group has one generation, and any other makes a member lose its partitions.
    pub fn to_classic(&self) -> Option<Vec<ClassicMember>> {
        let is_ready = self.sessions.values().all(|it| it.member.profile.is_classic() && it.is_acknowledged)
            && matches!(self.state(), State::Empty | State::Stable);
        let convert = |(id, Session { member, .. }): (&String, &Session)| ClassicMember {
            id: id.clone(),
            profile: member.profile.clone(),
            assignment: self.classic_assignment(member),
        };
        is_ready.then(|| self.sessions.iter().map(convert).collect())
    }

    fn classic_assignment(&self, member: &Member) -> Bytes {
        let assignment = self.subscriptions.assignment(member, member.assigned.keys());
        encode_assignment(&assignment.into_iter().map(|(topic, indexes)| (topic.name, indexes)).collect())
    }

    /// Checks a `JoinGroup`. `is_new` means that the consumer has sent no member id, and is to get `id`.
    pub fn check_join(
        &self,
        id: String,
        is_new: bool,
        profile: Profile,
        user: String,
    ) -> Result<Update, Refusal> {
        let Metadata { names, owned, rack } =
            Metadata::of_protocols(&profile.protocols).ok_or(Refusal::InconsistentProtocol)?;
        let instance = profile.instance.as_deref();
        if instance.is_some() && !is_new {
            self.member(&id, instance)?;
        }
        let known_id = self.by_instance(instance).map_or(&id, |(holder, _)| holder).clone();
        let others =
            self.sessions.iter().filter(|(id, it)| **id != known_id && it.member.profile.is_classic());
        let is_common = |name: &str| others.clone().all(|(_, other)| other.member.profile.has_protocol(name));
        if !profile.protocols.iter().any(|(name, _)| is_common(name)) {
            return Err(Refusal::InconsistentProtocol);
        }
        let owned = match is_new || owned.is_empty() {
            true => BTreeSet::new(),
            false => Names::new(self.subscriptions.all_topics()).partitions(&owned),
        };
        Ok(Update {
            kind: Kind::ClassicJoin,
            id,
            known_id,
            epoch: JOIN_EPOCH,
            profile: Profile { rack, ..profile },
            subscription: Subscription { user, pattern: String::new(), names },
            owned: Some(owned),
            has_deferred_partitions: false,
        })
    }

    fn classic_member(&self, id: &str, instance: Option<&str>, generation: i32) -> Result<&Member, Refusal> {
        match self.member(id, instance)? {
            member if !member.profile.is_classic() => Err(Refusal::UnknownMember),
            member if member.epoch != generation => Err(Refusal::IllegalGeneration),
            member => Ok(member),
        }
    }

    /// Checks a classic `Heartbeat`. After the update, [`request_join`](Self::request_join) has its answer.
    pub fn check_classic_heartbeat(
        &self,
        id: &str,
        instance: Option<&str>,
        generation: i32,
        user: String,
    ) -> Result<Update, Refusal> {
        let member = self.classic_member(id, instance, generation)?;
        Ok(Update {
            kind: Kind::ClassicHeartbeat,
            id: id.into(),
            known_id: id.into(),
            epoch: generation,
            profile: member.profile.clone(),
            subscription: Subscription { user, ..self.subscriptions.of(member).subscription.clone() },
            owned: None,
            has_deferred_partitions: false,
        })
    }

    /// Returns true if a classic member must join again, and then starts its rebalance timeout.
    pub fn request_join(&mut self, id: &str, now_ms: u64) -> bool {
        let Some(session) = self.sessions.get_mut(id) else { return true };
        let member = &session.member;
        let topics = &self.subscriptions.of(member).topics;
        let must_join = member.epoch != self.head.assignment_epoch
            || !member.revoking.is_empty()
            || member.target.iter().any(|it| self.holders.is_free(it) && topics.contains_key(&it.0));
        if must_join {
            session.start_deadline(now_ms);
        }
        session.is_acknowledged = !must_join;
        must_join
    }

    /// Serves a `SyncGroup`. Returns the member's assignment protocol and its assignment.
    pub fn sync(
        &self,
        id: &str,
        instance: Option<&str>,
        generation: i32,
    ) -> Result<(String, Bytes), Refusal> {
        let member = self.classic_member(id, instance, generation)?;
        match member.profile.protocols.first() {
            Some((name, _)) if !member.needs_join => Ok((name.clone(), self.classic_assignment(member))),
            _ => Err(Refusal::RebalanceInProgress),
        }
    }
}
