//! Serves heartbeats and joins. A request is first checked and turned into an [`Update`], which changes
//! nothing. The coordinator can then ask for the topics, or refuse the update for its size.

use alloc::collections::BTreeSet;
use alloc::string::String;

use super::{Group, Now, Session, member_bytes};
use crate::record::{Member, Partition, Profile, Resolved, Subscription, Topics, digest};
use crate::request::{
    Heartbeat, JOIN_EPOCH, Lookup, Policy, Progress, Refusal, Resolution, STATIC_LEAVE_EPOCH,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A heartbeat is full if it repeats all fields, as consumers do after an error.
    Heartbeat {
        is_full: bool,
    },
    ClassicJoin,
    ClassicHeartbeat,
}

/// A valid request of a member. It must be applied before anything else changes the group.
#[derive(Debug)]
pub struct Update {
    pub(super) kind: Kind,
    pub(super) id: String,
    /// The id under which the group has the member so far. It differs from `id` if a static member restarts.
    pub(super) known_id: String,
    pub(super) epoch: i32,
    pub(super) profile: Profile,
    pub(super) subscription: Subscription,
    pub(super) owned: Option<BTreeSet<Partition>>,
    pub(super) has_deferred_partitions: bool,
}

impl Group {
    /// Checks a heartbeat that does not leave the group.
    pub fn check_heartbeat(&self, heartbeat: Heartbeat, user: String) -> Result<Update, Refusal> {
        let is_joining = heartbeat.epoch == JOIN_EPOCH;
        let (known_id, profile, subscription) = if is_joining {
            (self.id_before_join(&heartbeat)?, Profile::default(), Subscription::default())
        } else {
            let member = self.sender_of(&heartbeat)?;
            (heartbeat.id.clone(), member.profile.clone(), self.subscriptions.of(member).subscription.clone())
        };
        let is_full = heartbeat.rebalance_timeout_ms.is_some()
            && heartbeat.owned.is_some()
            && (heartbeat.names.is_some() || heartbeat.pattern.is_some());
        Ok(Update {
            kind: Kind::Heartbeat { is_full: is_full || is_joining },
            id: heartbeat.id,
            known_id,
            epoch: heartbeat.epoch,
            profile: Profile {
                instance: heartbeat.instance.or(profile.instance),
                rack: heartbeat.rack.or(profile.rack),
                client_id: heartbeat.client_id,
                client_host: heartbeat.client_host,
                rebalance_timeout_ms: heartbeat.rebalance_timeout_ms.unwrap_or(profile.rebalance_timeout_ms),
                assignor: heartbeat.assignor.or(profile.assignor),
                ..Profile::default()
            },
            subscription: Subscription {
                user,
                pattern: heartbeat.pattern.unwrap_or(subscription.pattern),
                names: heartbeat.names.unwrap_or(subscription.names),
            },
            owned: if is_joining { Some(BTreeSet::new()) } else { heartbeat.owned },
            has_deferred_partitions: false,
        })
    }

    fn id_before_join(&self, heartbeat: &Heartbeat) -> Result<String, Refusal> {
        match self.by_instance(heartbeat.instance.as_deref()) {
            Some((id, holder)) if *id != heartbeat.id => {
                // A classic static member does not say that it leaves.
                let is_released = holder.epoch == STATIC_LEAVE_EPOCH || holder.profile.is_classic();
                is_released.then(|| id.clone()).ok_or(Refusal::UnreleasedInstance)
            }
            _ => Ok(heartbeat.id.clone()),
        }
    }

    fn sender_of(&self, heartbeat: &Heartbeat) -> Result<&Member, Refusal> {
        let member = self.member(&heartbeat.id, heartbeat.instance.as_deref())?;
        if member.profile.is_classic() {
            return Err(Refusal::UnknownMember);
        }
        let has_lost_answer = heartbeat.epoch == member.previous_epoch
            && member.epoch != STATIC_LEAVE_EPOCH
            && heartbeat.owned.iter().flatten().all(|partition| member.held_since(partition).is_some());
        if heartbeat.epoch == member.epoch || has_lost_answer {
            Ok(member)
        } else {
            Err(Refusal::FencedEpoch)
        }
    }

    /// Returns the numbers of the member's subscription before and after an update.
    fn numbers(&self, update: &Update) -> (Option<u64>, u64) {
        let before = self.sessions.get(&update.known_id).map(|session| session.member.subscription);
        (before, self.subscriptions.number_of(&update.subscription, before))
    }

    pub fn lookup(&self, update: Update, stamp: u64) -> Lookup {
        let digest = self.subscriptions.digest(self.numbers(&update).1);
        Lookup { stamp, subscription: update.subscription, digest, classic_names: BTreeSet::new() }
    }

    /// Returns true if an update can be applied with this resolution. Otherwise it needs another lookup.
    pub fn is_resolved(&self, update: &Update, Resolution { lookup, topics, .. }: &Resolution) -> bool {
        lookup.subscription == update.subscription
            && self.sessions.get(&update.known_id).is_none_or(|session| session.seen.stamp <= lookup.stamp)
            && (topics.is_some() || self.subscriptions.digest(self.numbers(update).1).is_some())
    }

    /// Returns the most that an update adds to [`bytes`](Self::bytes).
    pub fn growth(&self, update: &Update, resolution: &Resolution) -> usize {
        let (from, to) = self.numbers(update);
        let known = self.sessions.get(&update.known_id);
        let known_bytes = known.map_or(0, |session| member_bytes(&update.known_id, &session.member.profile));
        let new = resolution.topics.as_ref().map(|topics| (&update.subscription, topics));
        member_bytes(&update.id, &update.profile).saturating_sub(known_bytes)
            + self.subscriptions.growth(from, to, new)
    }

    /// Removes new topics and partitions from a resolution, if the member keeps its subscription. Topics
    /// that have been deleted or hidden from the user still leave the subscription.
    pub fn defer_new_partitions(&self, update: &mut Update, resolution: &mut Resolution) {
        let (from, to) = self.numbers(update);
        if let Some(topics) = resolution.topics.as_mut().filter(|_| from == Some(to)) {
            let mut known = self.subscriptions.get(to).topics.clone();
            known.retain(|id, _| topics.contains_key(id));
            *topics = known;
            update.has_deferred_partitions = true;
        }
    }

    /// Applies an update that [is resolved](Self::is_resolved).
    pub fn apply(
        &mut self,
        mut update: Update,
        resolution: Resolution,
        policy: &Policy,
        now: Now,
    ) -> Result<Progress, Refusal> {
        if !self.sessions.contains_key(&update.known_id) && self.sessions.len() >= policy.max_members as usize
        {
            return Err(Refusal::GroupTooLarge);
        }
        if update.known_id != update.id && self.sessions.contains_key(&update.id) {
            return Err(Refusal::FencedInstance);
        }
        if !update.profile.is_classic() {
            update.profile.session_timeout_ms = policy.session_timeout_ms;
        }
        self.update_member(&update, resolution.topics, now);
        self.assign(policy, now.ms);
        if update.kind != Kind::ClassicHeartbeat {
            self.reconcile(&update.id, update.epoch, update.owned.as_ref(), now.ms);
        }
        let Session { member, is_acknowledged, .. } = &self.sessions[&update.id];
        let is_sent = matches!(update.kind, Kind::Heartbeat { is_full } if is_full || !*is_acknowledged);
        // The two settings are changed separately, for the group and for the cluster.
        let is_consistent = policy.heartbeat_interval_ms < policy.session_timeout_ms;
        Ok(Progress {
            epoch: member.epoch,
            heartbeat_interval_ms: match is_consistent {
                true => policy.heartbeat_interval_ms,
                false => policy.session_timeout_ms / 3,
            },
            assignment: is_sent.then(|| self.subscriptions.assignment(member, member.assigned.keys())),
        })
    }

    fn update_member(&mut self, update: &Update, topics: Option<Topics>, now: Now) {
        let (from, to) = self.numbers(update);
        let mut needs_targets = self.subscribe(from, to, &update.subscription, topics);
        let known = self.sessions.remove(&update.known_id);
        let mut session = known.unwrap_or_else(|| Session::new(Member::default(), now));
        let member = &mut session.member;
        needs_targets |= member.profile.assignor != update.profile.assignor;
        let is_joining = update.kind != Kind::ClassicHeartbeat && update.epoch == JOIN_EPOCH;
        if is_joining || from != Some(to) || member.profile != update.profile {
            member.profile.clone_from(&update.profile);
            member.subscription = to;
            self.unsaved_members.extend([update.id.clone(), update.known_id.clone()]);
        }
        if is_joining {
            member.needs_join = false;
            // A revocation keeps its deadline, however often a classic member joins.
            session.deadline_ms = session.deadline_ms.filter(|_| !member.revoking.is_empty());
        }
        session.seen = now;
        session.has_deferred_partitions = update.has_deferred_partitions;
        self.sessions.insert(update.id.clone(), session);
        if needs_targets {
            self.raise_epoch();
        }
    }

    /// Moves a member to the subscription `to`, and updates its topics. Returns true if that outdates the
    /// targets.
    fn subscribe(&mut self, from: Option<u64>, to: u64, new: &Subscription, topics: Option<Topics>) -> bool {
        let all = &mut self.subscriptions;
        let mut is_outdated = from.is_none();
        if let Some(topics) = topics.filter(|topics| all.digest(to) != Some(digest(topics))) {
            is_outdated |= all.digest(to).is_some();
            all.set(to, Some(Resolved { subscription: new.clone(), topics }));
        }
        if from != Some(to) {
            all.retain(to);
        }
        if let Some(from) = from.filter(|from| *from != to) {
            let old = &all.get(from).subscription;
            is_outdated |=
                all.digest(from) != all.digest(to) || old.names != new.names || old.pattern != new.pattern;
            all.release(from);
        }
        is_outdated
    }
}
