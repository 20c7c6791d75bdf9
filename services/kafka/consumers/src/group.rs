//! A group on its coordinator: its members with their sessions, and the changes that are not stored yet.

mod migration;
mod reconciliation;
mod subscriptions;
mod update;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::mem::take;

use crate::record::{Changes, Head, Member, Partition, Profile};
use crate::request::{DescribedMember, Description, Refusal, STATIC_LEAVE_EPOCH};
pub use migration::ClassicMember;
use reconciliation::Holders;
use subscriptions::Subscriptions;
pub use update::Update;

/// The memory that a partition takes in a target, in an assignment and in [`Holders`].
const PARTITION_BYTES: usize = 96;

#[derive(Clone, Copy, Debug)]
pub struct Now {
    pub ms: u64,
    /// A number that rises with each request, and from one coordinator to the next.
    pub stamp: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Empty,
    /// The targets are outdated.
    Assigning,
    Reconciling,
    Stable,
}

#[derive(Debug)]
struct Session {
    member: Member,
    /// When the member's last heartbeat or join was served.
    seen: Now,
    /// When the member is removed, unless it has revoked its partitions, or joined again if it is classic.
    deadline_ms: Option<u64>,
    /// The consumer is known to have its current assignment.
    is_acknowledged: bool,
    /// The member's last heartbeat or join found new partitions for which there was no room.
    has_deferred_partitions: bool,
}

#[derive(Debug, Default)]
pub struct Group {
    head: Head,
    sessions: BTreeMap<String, Session>,
    subscriptions: Subscriptions,
    holders: Holders,
    /// The targets are not computed again before this time.
    next_assignment_ms: u64,
    saved_head: Head,
    unsaved_members: BTreeSet<String>,
}

impl Session {
    fn new(member: Member, now: Now) -> Self {
        Session {
            member,
            seen: now,
            deadline_ms: None,
            is_acknowledged: false,
            has_deferred_partitions: false,
        }
    }

    fn start_deadline(&mut self, now_ms: u64) {
        self.deadline_ms.get_or_insert(now_ms + u64::from(self.member.profile.rebalance_timeout_ms));
    }
}

/// Estimates the memory of a member without its subscription and its partitions.
fn member_bytes(id: &str, profile: &Profile) -> usize {
    let texts = [&profile.client_id, &profile.client_host].into_iter();
    let texts: usize = texts.chain(&profile.instance).chain(&profile.rack).map(String::len).sum();
    let protocols: usize = profile.protocols.iter().map(|(name, data)| 64 + name.len() + data.len()).sum();
    1024 + 2 * (id.len() + texts) + protocols
}

impl Group {
    /// Continues from all stored records. Each member gets a whole session timeout.
    pub fn restore(Changes { head, members, subscriptions }: Changes, now: Now) -> Self {
        let subscriptions = Subscriptions::restore(subscriptions);
        let mut group = Group { head, saved_head: head, subscriptions, ..Group::default() };
        for (id, member) in members.into_iter().filter_map(|(id, member)| Some((id, member?))) {
            group.subscriptions.retain(member.subscription);
            member.held().for_each(|partition| group.holders.add(*partition));
            group.sessions.insert(id, Session::new(member, now));
        }
        group
    }

    pub fn has_changes(&self) -> bool {
        self.head != self.saved_head || !self.unsaved_members.is_empty() || self.subscriptions.has_changes()
    }

    pub fn take_changes(&mut self) -> Changes {
        self.saved_head = self.head;
        let members = take(&mut self.unsaved_members).into_iter().map(|id| {
            let member = self.sessions.get(&id).map(|session| session.member.clone());
            (id, member)
        });
        let members = members.collect();
        Changes { head: self.head, members, subscriptions: self.subscriptions.take_changes() }
    }

    pub fn epoch(&self) -> i32 {
        self.head.epoch
    }

    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Returns true while new partitions [wait for room](Self::defer_new_partitions).
    pub fn has_deferred_partitions(&self) -> bool {
        self.sessions.values().any(|session| session.has_deferred_partitions)
    }

    fn members(&self) -> impl Iterator<Item = &Member> {
        self.sessions.values().map(|session| &session.member)
    }

    pub fn state(&self) -> State {
        let is_reconciled = |member: &Member| {
            member.epoch == self.head.epoch
                && member.revoking.is_empty()
                && member.assigned.len() == member.target.len()
        };
        if self.is_empty() {
            State::Empty
        } else if self.head.epoch != self.head.assignment_epoch {
            State::Assigning
        } else if self.members().all(is_reconciled) {
            State::Stable
        } else {
            State::Reconciling
        }
    }

    /// Estimates the memory that the group takes once all its partitions are assigned.
    pub fn bytes(&self) -> usize {
        let members: usize = self.sessions.iter().map(|(id, it)| member_bytes(id, &it.member.profile)).sum();
        let held: usize = self.members().map(|it| it.assigned.len() + it.revoking.len()).sum();
        members + self.subscriptions.bytes() + PARTITION_BYTES * held.max(self.subscriptions.partitions())
    }

    /// Returns the names of the topics that any member subscribes to.
    pub fn subscribed_names(&self) -> BTreeSet<&str> {
        let names = self.subscriptions.all().flat_map(|it| &it.subscription.names);
        names.chain(self.subscriptions.all_topics().map(|topic| &topic.name)).map(String::as_str).collect()
    }

    pub fn describe(&self) -> Description {
        let describe = |(id, Session { member, .. }): (&String, &Session)| DescribedMember {
            id: id.clone(),
            epoch: member.epoch,
            profile: member.profile.clone(),
            subscription: self.subscriptions.of(member).subscription.clone(),
            // A partition is the member's until it has given it up.
            assigned: self.subscriptions.assignment(
                member,
                BTreeSet::from_iter(member.assigned.keys().chain(member.revoking.keys())).into_iter(),
            ),
            target: self.subscriptions.assignment(member, member.target.iter()),
        };
        Description { head: self.head, members: self.sessions.iter().map(describe).collect() }
    }

    fn by_instance(&self, instance: Option<&str>) -> Option<(&String, &Member)> {
        let instance = instance?;
        let mut all = self.sessions.iter().map(|(id, session)| (id, &session.member));
        all.find(|(_, member)| member.profile.instance.as_deref() == Some(instance))
    }

    fn member(&self, id: &str, instance: Option<&str>) -> Result<&Member, Refusal> {
        let found = self.sessions.get(id).map(|session| &session.member);
        let found = found.filter(|it| instance.is_none() || it.profile.instance.as_deref() == instance);
        found.ok_or_else(|| match self.by_instance(instance) {
            // A classic group can lose a new member id with its coordinator, so a member that was taken over
            // from it may be the caller's predecessor.
            Some((_, holder)) if !holder.needs_join => Refusal::FencedInstance,
            _ => Refusal::UnknownMember,
        })
    }

    /// Checks the epoch with which a member reads offsets.
    pub fn check_epoch(&self, id: &str, epoch: i32) -> Result<(), Refusal> {
        match self.member(id, None)? {
            member if member.epoch == epoch => Ok(()),
            member if member.profile.is_classic() => Err(Refusal::IllegalGeneration),
            _ => Err(Refusal::StaleEpoch),
        }
    }

    /// Checks the epoch with which a member commits offsets. A heartbeat can overtake a commit, so an earlier
    /// epoch is valid for the partitions that the member has held ever since (KIP-1251).
    pub fn check_commit(
        &self,
        id: &str,
        epoch: i32,
        mut partitions: impl Iterator<Item = Partition>,
    ) -> Result<(), Refusal> {
        let member = self.member(id, None)?;
        let is_held = |partition: Partition| member.held_since(&partition).is_some_and(|it| it <= epoch);
        match self.check_epoch(id, epoch) {
            Err(Refusal::StaleEpoch) if epoch < member.epoch && partitions.all(is_held) => Ok(()),
            result => result,
        }
    }

    /// Removes a member. An operator can name a static member by its instance id alone.
    pub fn leave(&mut self, id: &str, instance: Option<&str>) -> Result<(), Refusal> {
        let id = match self.by_instance(instance) {
            Some((holder, _)) if id.is_empty() => holder.clone(),
            _ => self.member(id, instance).map(|_| String::from(id))?,
        };
        self.remove(id);
        Ok(())
    }

    /// Lets another consumer take over a static member's instance id, and with it the member's partitions.
    pub fn release_instance(&mut self, id: &str, instance: &str) -> Result<(), Refusal> {
        self.member(id, Some(instance))?;
        let session = self.sessions.get_mut(id).ok_or(Refusal::UnknownMember)?;
        session.member.epoch = STATIC_LEAVE_EPOCH;
        session.release(Some(&BTreeSet::new()), &mut self.holders);
        self.unsaved_members.insert(id.into());
        Ok(())
    }

    /// Removes the members whose session timeout or rebalance timeout has passed.
    pub fn expire(&mut self, now_ms: u64) {
        let expired = self.sessions.iter().filter(|(_, session)| {
            now_ms > session.seen.ms + u64::from(session.member.profile.session_timeout_ms)
                || session.deadline_ms.is_some_and(|deadline_ms| now_ms > deadline_ms)
        });
        for id in Vec::from_iter(expired.map(|(id, _)| id.clone())) {
            self.remove(id);
        }
    }

    fn remove(&mut self, id: String) {
        let Some(Session { member, .. }) = self.sessions.remove(&id) else { return };
        member.held().for_each(|partition| self.holders.remove(partition));
        self.subscriptions.release(member.subscription);
        self.unsaved_members.insert(id);
        self.raise_epoch();
    }

    fn raise_epoch(&mut self) {
        self.head.epoch = self.head.epoch.checked_add(1).unwrap_or(1);
    }
}
