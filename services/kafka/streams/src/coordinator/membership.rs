//! One consumer group on its coordinator: its members, their sessions, and their pending requests.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use crate::error::Error;
use crate::group::{GroupAnswer, GroupRecord, GroupState, Identity, Member};
use crate::settings::cluster::ClusterSettings;

/// How long a consumer's join or sync request waits before it is answered with [`GroupAnswer::Pending`].
const MAX_WAIT_MS: u64 = 1_000;

/// Answers to consumers' requests, each with the token of its request.
pub(super) type Answers = Vec<(u64, Result<GroupAnswer, Error>)>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Empty,
    /// Consumers are joining the group. The phase ends once all have joined, but not before `not_before_ms`.
    Joining {
        not_before_ms: u64,
        deadline_ms: u64,
    },
    /// The consumer that leads the group is assigning the partitions.
    Assigning {
        deadline_ms: u64,
    },
    /// The assignment of partitions has been proposed, but is not applied yet.
    Storing,
    Stable,
}

#[derive(Debug)]
pub(super) struct Session {
    pub member: Member,
    /// When the coordinator last heard from the consumer, or last answered it.
    pub seen_ms: u64,
    /// The consumer has joined the rebalance in progress.
    pub has_joined: bool,
    /// The consumer comes from the stored `GroupRecord`, and this coordinator has not heard from it yet.
    is_inherited: bool,
    /// The token of the consumer's pending join or sync request. The group's phase tells which of the two it
    /// is.
    pub waiting: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Group {
    pub phase: Phase,
    /// The cluster's settings as of the latest request.
    pub settings: Arc<ClusterSettings>,
    /// What is stored of the consumer group, without its members: those are in `sessions`.
    pub agreed: GroupRecord,
    /// The members of the consumer group, by member id.
    pub sessions: BTreeMap<String, Session>,
    /// The member ids that were issued but not yet used in a join, each with its expiry time.
    pub promised: BTreeMap<String, u64>,
    /// The `GroupRecord` has changes that have not been proposed yet.
    pub is_unsaved: bool,
    /// The number of `GroupRecord`s of this consumer group that have been proposed but not applied.
    saving: usize,
}

impl Session {
    pub fn new(member: Member, now_ms: u64) -> Self {
        Session { member, seen_ms: now_ms, has_joined: false, is_inherited: false, waiting: None }
    }

    /// Answers the consumer's pending request, if any.
    pub fn answer(&mut self, answer: Result<GroupAnswer, Error>, answers: &mut Answers) {
        answers.extend(self.waiting.take().map(|token| (token, answer)));
    }

    /// Makes `token` the consumer's pending request. An earlier request that is still pending gets an error:
    /// it came over a connection that the consumer has abandoned.
    pub fn wait(&mut self, token: u64, now_ms: u64, answers: &mut Answers) {
        self.answer(Err(Error::RebalanceInProgress), answers);
        self.waiting = Some(token);
        self.seen_ms = now_ms;
    }
}

impl Group {
    pub fn new(mut record: GroupRecord, now_ms: u64) -> Self {
        let session = |member: Member| {
            (member.identity.id.clone(), Session { is_inherited: true, ..Session::new(member, now_ms) })
        };
        let sessions: BTreeMap<_, _> =
            core::mem::take(&mut record.members).into_iter().map(session).collect();
        let phase = if sessions.is_empty() { Phase::Empty } else { Phase::Stable };
        let mut group = Group { phase, agreed: record, sessions, ..Group::default() };
        // A group that has just left the consumer protocol has no leader, who would notice new partitions.
        if phase == Phase::Stable && group.agreed.leader.is_empty() {
            group.begin_rebalance(now_ms, &mut Answers::new());
        }
        group
    }

    pub fn is_saving(&self) -> bool {
        self.saving > 0
    }

    pub fn state(&self) -> GroupState {
        match self.phase {
            Phase::Empty => GroupState::Empty,
            Phase::Joining { .. } => GroupState::PreparingRebalance,
            Phase::Assigning { .. } | Phase::Storing => GroupState::CompletingRebalance,
            Phase::Stable => GroupState::Stable,
        }
    }

    pub fn protocol_type(&self) -> &str {
        &self.agreed.protocol_type
    }

    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.sessions.values().map(|session| &session.member)
    }

    pub fn record(&self) -> GroupRecord {
        GroupRecord { members: self.members().cloned().collect(), ..self.agreed.clone() }
    }

    pub fn bytes(&self) -> usize {
        self.members().map(Member::bytes).sum::<usize>()
            + self.promised.keys().map(|id| 256 + id.len()).sum::<usize>()
    }

    /// Returns the memory that a member of the consumer group takes without its assignment, or 0 if there is
    /// no such member.
    pub fn bytes_of(&self, id: &str) -> usize {
        self.sessions.get(id).map_or(0, |session| session.member.bytes() - session.member.assignment.len())
    }

    /// Returns true if the consumer group has no state besides its stored `GroupRecord`, so it need not be
    /// kept in memory.
    pub fn is_idle(&self) -> bool {
        self.phase == Phase::Empty && self.promised.is_empty() && self.saving == 0
    }

    /// Returns the consumer group's `GroupRecord` if it must be proposed. The caller must then call
    /// `on_stored` once.
    pub fn take_unsaved(&mut self) -> Option<GroupRecord> {
        core::mem::take(&mut self.is_unsaved).then(|| {
            self.saving += 1;
            self.record()
        })
    }

    /// Takes note that the `GroupRecord` of this generation of the consumer group was applied, or was dropped
    /// by the orderer.
    pub fn on_stored(&mut self, generation: i32, is_applied: bool, answers: &mut Answers) {
        self.saving -= 1;
        if !is_applied {
            // During a rebalance there is no `GroupRecord` to store. One is stored when the rebalance ends.
            self.is_unsaved = matches!(self.phase, Phase::Empty | Phase::Storing | Phase::Stable);
        } else if self.phase == Phase::Storing && self.agreed.generation == generation {
            self.phase = Phase::Stable;
            for session in self.sessions.values_mut() {
                session.answer(Ok(synced(&self.agreed, &session.member)), answers);
            }
        } else if self.phase == Phase::Stable && self.saving == 0 {
            // In a stable group, the only pending requests are the joins of restarted static members. Their
            // new member ids are now stored, so answer them.
            let waiting =
                self.sessions.iter_mut().filter_map(|(id, it)| Some((it.waiting.take()?, id.clone())));
            for (token, id) in waiting.collect::<Vec<_>>() {
                answers.push((token, Ok(self.joined(&id, true))));
            }
        }
    }

    pub fn answer_all(&mut self, error: Error, answers: &mut Answers) {
        self.sessions.values_mut().for_each(|session| session.answer(Err(error), answers));
    }

    /// Returns the id of the static member with this instance id.
    pub fn id_of(&self, instance: &str) -> Option<String> {
        let is_instance = |member: &&Member| member.identity.instance.as_deref() == Some(instance);
        self.members().find(is_instance).map(|member| member.identity.id.clone())
    }

    pub fn session(&mut self, identity: &Identity) -> Result<&mut Session, Error> {
        let is_known = self.sessions.get(&identity.id).is_some_and(|it| it.member.identity == *identity);
        if let Some(instance) = identity.instance.as_ref().filter(|_| !is_known) {
            // A member id that was given out during a rebalance is lost when the coordinator changes. So if
            // the holder of this instance id is known only from the stored `GroupRecord`, it may be the
            // caller's predecessor, and must not fence the caller. A consumer stops after `FencedInstance`,
            // but joins again after `UnknownMember`.
            let holder = self.id_of(instance).and_then(|id| self.sessions.get(&id));
            let is_fenced = holder.is_some_and(|holder| !holder.is_inherited);
            return Err(if is_fenced { Error::FencedInstance } else { Error::UnknownMember });
        }
        let session = self.sessions.get_mut(&identity.id).ok_or(Error::UnknownMember)?;
        session.is_inherited = false;
        Ok(session)
    }

    /// Checks that a request comes from a member of the consumer group's current generation, and renews its
    /// session.
    pub fn renew(&mut self, identity: &Identity, generation: i32, now_ms: u64) -> Result<(), Error> {
        let is_current = generation == self.agreed.generation;
        let session = self.session(identity)?;
        is_current.then(|| session.seen_ms = now_ms).ok_or(Error::IllegalGeneration)
    }

    pub fn heartbeat(&mut self, identity: &Identity, generation: i32, now_ms: u64) -> Result<(), Error> {
        self.renew(identity, generation, now_ms)?;
        if matches!(self.phase, Phase::Joining { .. }) { Err(Error::RebalanceInProgress) } else { Ok(()) }
    }

    pub fn check_commit(&mut self, identity: &Identity, generation: i32, now_ms: u64) -> Result<(), Error> {
        if generation < 0 && self.phase == Phase::Empty {
            return Ok(());
        }
        self.renew(identity, generation, now_ms)?;
        // While the consumers are joining, they may still commit offsets for the partitions that they give
        // up.
        if self.state() == GroupState::CompletingRebalance { Err(Error::RebalanceInProgress) } else { Ok(()) }
    }

    /// Removes a member of the consumer group. An operator can name a static member by its instance id alone.
    pub fn leave(&mut self, identity: &Identity, now_ms: u64, answers: &mut Answers) -> Result<(), Error> {
        if self.promised.remove(&identity.id).is_some() {
            return Ok(());
        }
        let id = match &identity.instance {
            Some(instance) if identity.id.is_empty() => self.id_of(instance).ok_or(Error::UnknownMember)?,
            _ => self.session(identity)?.member.identity.id.clone(),
        };
        self.remove(&id, now_ms, answers);
        Ok(())
    }

    pub fn remove(&mut self, id: &str, now_ms: u64, answers: &mut Answers) {
        if let Some(mut session) = self.sessions.remove(id) {
            session.answer(Err(Error::UnknownMember), answers);
            self.begin_rebalance(now_ms, answers);
        }
    }

    /// Ends the consumers' sessions that have timed out, and the requests that have waited long enough.
    pub fn expire(&mut self, now_ms: u64, answers: &mut Answers) {
        self.promised.retain(|_, expires_ms| now_ms < *expires_ms);
        let mut expired = Vec::new();
        for (id, session) in &mut self.sessions {
            let silent_ms = now_ms.saturating_sub(session.seen_ms);
            if session.waiting.is_some() && silent_ms >= MAX_WAIT_MS {
                session.answer(Ok(GroupAnswer::Pending(id.clone())), answers);
                session.seen_ms = now_ms;
            } else if silent_ms > session.member.session_timeout_ms.into() {
                expired.push(id.clone());
            }
        }
        expired.iter().for_each(|id| self.remove(id, now_ms, answers));
    }

    /// Returns the names of the topics that the group's consumers subscribe to, or `None` if their metadata
    /// is not in the format of the `consumer` protocol.
    pub fn subscriptions(&self) -> Option<BTreeSet<&[u8]>> {
        crate::group::subscriptions(&self.agreed.protocol_type, self.members())
    }
}

pub(super) fn synced(group: &GroupRecord, member: &Member) -> GroupAnswer {
    GroupAnswer::Synced {
        protocol_type: group.protocol_type.clone(),
        protocol: group.protocol.clone(),
        assignment: member.assignment.clone(),
    }
}
