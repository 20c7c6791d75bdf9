//! Computes the targets of a group, and moves each member towards its target.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::mem::take;

use super::{Group, Session};
use crate::assignor::{Assignor, Subscriber};
use crate::record::Partition;
use crate::request::Policy;

/// Whatever the settings say, a group's next assignment waits a millisecond for this many partitions, and one
/// for this many topics of its members. So a large group cannot keep its coordinator busy.
const PARTITIONS_PER_MS: usize = 50;
const TOPICS_PER_MS: usize = 200;

/// The number of members that hold each partition. It exceeds 1 only if classic members had conflicting
/// claims when their group was converted.
#[derive(Debug, Default)]
pub(super) struct Holders(BTreeMap<Partition, u32>);

impl Holders {
    pub fn is_free(&self, partition: &Partition) -> bool {
        !self.0.contains_key(partition)
    }

    pub fn add(&mut self, partition: Partition) {
        *self.0.entry(partition).or_default() += 1;
    }

    pub fn remove(&mut self, partition: &Partition) {
        if let Some(count @ 2..) = self.0.remove(partition) {
            self.0.insert(*partition, count - 1);
        }
    }
}

impl Session {
    /// Ends a revocation if the consumer reports that it owns none of its partitions. Returns true if so.
    pub(super) fn release(&mut self, owned: Option<&BTreeSet<Partition>>, holders: &mut Holders) -> bool {
        let revoking = &mut self.member.revoking;
        if revoking.is_empty() || owned.is_none_or(|owned| revoking.keys().any(|it| owned.contains(it))) {
            return false;
        }
        take(revoking).keys().for_each(|partition| holders.remove(partition));
        self.deadline_ms = None;
        true
    }
}

impl Group {
    /// Computes the targets if they are outdated and due.
    pub(super) fn assign(&mut self, policy: &Policy, now_ms: u64) {
        if self.head.epoch == self.head.assignment_epoch || now_ms < self.next_assignment_ms {
            return;
        }
        let votes = |assignor: &Assignor| {
            let count = self.members().filter(|member| member.profile.assignor == Some(*assignor)).count();
            (count, *assignor == policy.assignor)
        };
        self.head.assignor = Assignor::ALL.into_iter().max_by_key(votes).unwrap_or_default();
        self.head.assignment_epoch = self.head.epoch;
        let mut members = Vec::from_iter(self.sessions.iter_mut().map(|(id, it)| (id, &mut it.member)));
        // Static members are ordered by instance id, so that they keep their ranges when they restart.
        members.sort_by_cached_key(|(_, it)| (it.profile.instance.is_none(), it.profile.instance.clone()));
        let subscribers = Vec::from_iter(members.iter().map(|(_, member)| Subscriber {
            topics: &self.subscriptions.of(member).topics,
            previous: &member.target,
        }));
        let topics: usize = subscribers.iter().map(|it| it.topics.len()).sum();
        let targets = self.head.assignor.assign(&subscribers);
        for ((id, member), target) in members.into_iter().zip(targets) {
            if member.target != target {
                member.target = target;
                self.unsaved_members.insert(id.clone());
            }
        }
        let least_ms = self.subscriptions.partitions() / PARTITIONS_PER_MS + topics / TOPICS_PER_MS;
        self.next_assignment_ms = now_ms + u64::from(policy.assignment_interval_ms).max(least_ms as u64);
    }

    /// Moves a member as far towards its target as is safe. The consumer has sent `epoch` and `owned`.
    pub(super) fn reconcile(
        &mut self,
        id: &str,
        epoch: i32,
        owned: Option<&BTreeSet<Partition>>,
        now_ms: u64,
    ) {
        let Some(session) = self.sessions.get_mut(id) else { return };
        let mut is_changed = session.release(owned, &mut self.holders);
        let member = &mut session.member;
        // The target may be older than the subscription.
        let topics = &self.subscriptions.of(member).topics;
        let wanted =
            BTreeSet::from_iter(member.target.iter().filter(|it| topics.contains_key(&it.0)).copied());
        let count = member.assigned.len();
        member.revoking.extend(member.assigned.extract_if(.., |partition, _| !wanted.contains(partition)));
        let mut is_reassigned = member.assigned.len() != count;
        session.release(owned, &mut self.holders);
        let member = &mut session.member;
        if member.revoking.is_empty() {
            if member.epoch != self.head.assignment_epoch {
                member.previous_epoch = epoch;
                member.epoch = self.head.assignment_epoch;
                is_changed = true;
            }
            for partition in wanted {
                if self.holders.is_free(&partition) {
                    self.holders.add(partition);
                    member.assigned.insert(partition, member.epoch);
                    is_reassigned = true;
                }
            }
        } else {
            session.start_deadline(now_ms);
        }
        session.is_acknowledged = !is_reassigned
            && owned.map_or(session.is_acknowledged, |owned| owned.iter().eq(session.member.assigned.keys()));
        if is_changed || is_reassigned {
            self.unsaved_members.insert(id.into());
        }
    }
}
