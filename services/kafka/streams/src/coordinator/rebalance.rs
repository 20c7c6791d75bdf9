//! The rebalance of a consumer group: all members join, and the leader among them assigns the partitions.
//!
//! Repeating a join or a sync changes nothing, so a request that got [`GroupAnswer::Pending`] is simply sent
//! again.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;

use bytes::Bytes;

use super::membership::{Answers, Group, Phase, Session, synced};
use crate::error::Error;
use crate::group::{GroupAnswer, GroupRecord, Join, Joined, Member, Sync};

/// The least time that the leading consumer gets to assign the partitions.
const MIN_ASSIGNING_MS: u64 = 500;

/// How long the first rebalance of an empty consumer group waits for one more member.
const INITIAL_DELAY: &str = "group.initial.rebalance.delay.ms";

impl Group {
    pub fn join(&mut self, token: u64, join: Join, now_ms: u64, answers: &mut Answers) -> Result<(), Error> {
        let Join { mut member, protocol_type, new_id, needs_known_id } = join;
        let is_new = member.identity.id.is_empty();
        let predecessor = member.identity.instance.as_ref().filter(|_| is_new).and_then(|it| self.id_of(it));
        if !self.supports(&protocol_type, &member, predecessor.as_ref().unwrap_or(&member.identity.id)) {
            return Err(Error::InconsistentProtocol);
        }
        let max_members = self.settings.number("group.max.size") as usize;
        if is_new && predecessor.is_none() && self.sessions.len() + self.promised.len() >= max_members {
            return Err(Error::GroupTooLarge);
        }
        if is_new && needs_known_id && member.identity.instance.is_none() {
            self.promised.insert(new_id.clone(), now_ms + u64::from(member.session_timeout_ms));
            answers.push((token, Ok(GroupAnswer::IdRequired(new_id))));
            return Ok(());
        }
        if is_new {
            member.identity.id = new_id;
        }
        let id = member.identity.id.clone();
        let is_same_type = self.agreed.protocol_type == protocol_type;
        let needs_rebalance = match &predecessor {
            Some(old) => self.replace(old, member, now_ms, answers),
            None if is_new || self.promised.remove(&id).is_some() => {
                self.sessions.insert(id.clone(), Session::new(member, now_ms));
                if let Phase::Joining { not_before_ms, .. } = &mut self.phase
                    && now_ms < *not_before_ms
                {
                    *not_before_ms = now_ms + self.settings.number(INITIAL_DELAY);
                }
                true
            }
            None => self.update(member, now_ms)?,
        };
        self.agreed.protocol_type = protocol_type;
        if needs_rebalance || !is_same_type {
            self.begin_rebalance(now_ms, answers);
        }
        match (self.phase, self.sessions.get_mut(&id)) {
            (Phase::Joining { .. }, Some(session)) => {
                session.has_joined = true;
                session.wait(token, now_ms, answers);
            }
            // Answer a static member only once its new id is stored, so that the id survives a failover.
            (_, Some(session)) if predecessor.is_some() => session.wait(token, now_ms, answers),
            _ => answers.push((token, Ok(self.joined(&id, false)))),
        }
        Ok(())
    }

    /// Returns true if `member` has an assignment protocol in common with all consumers other than `except`.
    fn supports(&self, protocol_type: &str, member: &Member, except: &str) -> bool {
        let others = || self.members().filter(|other| other.identity.id != except);
        !protocol_type.is_empty()
            && (protocol_type == self.agreed.protocol_type || others().next().is_none())
            && member.protocols.iter().any(|(name, _)| others().all(|other| other.metadata(name).is_some()))
    }

    /// Updates a consumer that joins again. Returns true if that calls for a rebalance.
    fn update(&mut self, member: Member, now_ms: u64) -> Result<bool, Error> {
        // The consumer that leads a stable group rejoins to request a rebalance, after it has seen the topics
        // change.
        let is_leaders_wish = self.phase == Phase::Stable && member.identity.id == self.agreed.leader;
        let session = self.session(&member.identity)?;
        let has_changed = session.member.protocols != member.protocols;
        let Member { identity, assignment, .. } = core::mem::take(&mut session.member);
        session.member = Member { identity, assignment, ..member };
        session.seen_ms = now_ms;
        Ok(has_changed || is_leaders_wish)
    }

    /// Replaces a static member by its restarted instance (KIP-345). Returns true if a rebalance is needed.
    fn replace(&mut self, old_id: &str, mut member: Member, now_ms: u64, answers: &mut Answers) -> bool {
        if let Some(mut old) = self.sessions.remove(old_id) {
            old.answer(Err(Error::FencedInstance), answers);
            member.assignment = old.member.assignment;
        }
        if self.agreed.leader == old_id {
            self.agreed.leader.clone_from(&member.identity.id);
        }
        self.sessions.insert(member.identity.id.clone(), Session::new(member, now_ms));
        let is_stable = self.phase == Phase::Stable && self.choose_protocol() == self.agreed.protocol;
        self.is_unsaved |= is_stable;
        !is_stable
    }

    pub fn joined(&self, id: &str, keeps_assignment: bool) -> GroupAnswer {
        let group = if self.agreed.leader == id { self.record() } else { self.agreed.clone() };
        GroupAnswer::Joined(Joined { id: id.into(), group, keeps_assignment })
    }

    pub fn sync(&mut self, token: u64, sync: Sync, now_ms: u64, answers: &mut Answers) -> Result<(), Error> {
        self.renew(&sync.identity, sync.generation, now_ms)?;
        let GroupRecord { protocol_type, protocol, leader, .. } = &self.agreed;
        if sync.protocol_type.is_some_and(|said| said != *protocol_type)
            || sync.protocol.is_some_and(|said| said != *protocol && !protocol.is_empty())
        {
            return Err(Error::InconsistentProtocol);
        }
        if matches!(self.phase, Phase::Assigning { .. }) && sync.identity.id == *leader {
            let mut assignments: BTreeMap<String, Bytes> = sync.assignments.into_iter().collect();
            for (id, session) in &mut self.sessions {
                session.member.assignment = assignments.remove(id).unwrap_or_default();
            }
            self.phase = Phase::Storing;
            self.is_unsaved = true;
        }
        let session = self.sessions.get_mut(&sync.identity.id).ok_or(Error::UnknownMember)?;
        match self.phase {
            Phase::Empty | Phase::Joining { .. } => return Err(Error::RebalanceInProgress),
            Phase::Assigning { .. } | Phase::Storing => session.wait(token, now_ms, answers),
            Phase::Stable => answers.push((token, Ok(synced(&self.agreed, &session.member)))),
        }
        Ok(())
    }

    /// Returns the time by which the consumers must have joined, or the leader among them must have sent the
    /// assignment.
    fn deadline(&self, now_ms: u64) -> u64 {
        now_ms + u64::from(self.members().map(|member| member.rebalance_timeout_ms).max().unwrap_or(0))
    }

    /// Starts a rebalance, in which all consumers of the group must rejoin. Does nothing if they are already
    /// joining.
    pub fn begin_rebalance(&mut self, now_ms: u64, answers: &mut Answers) {
        if matches!(self.phase, Phase::Joining { .. }) {
            return;
        }
        self.answer_all(Error::RebalanceInProgress, answers);
        self.sessions.values_mut().for_each(|session| session.has_joined = false);
        let delay_ms = if self.phase == Phase::Empty { self.settings.number(INITIAL_DELAY) } else { 0 };
        self.phase = Phase::Joining { not_before_ms: now_ms + delay_ms, deadline_ms: self.deadline(now_ms) };
        self.is_unsaved = false;
    }

    /// Ends the current phase of the rebalance if it is complete or has timed out.
    pub fn advance(&mut self, now_ms: u64, answers: &mut Answers) {
        if matches!(self.phase, Phase::Assigning { deadline_ms } if now_ms > deadline_ms) {
            self.remove(&self.agreed.leader.clone(), now_ms, answers);
        }
        let Phase::Joining { not_before_ms, deadline_ms } = self.phase else { return };
        let is_complete =
            self.promised.is_empty() && self.sessions.values().all(|session| session.has_joined);
        if now_ms < deadline_ms && !(is_complete && now_ms >= not_before_ms) {
            return;
        }
        // A static member (one with an instance id) stays in the group until its session ends.
        self.sessions.retain(|_, session| session.has_joined || session.member.identity.instance.is_some());
        let joined = || self.sessions.iter().filter(|(_, session)| session.has_joined).map(|(id, _)| id);
        let leader = joined().find(|id| **id == self.agreed.leader).or_else(|| joined().next()).cloned();
        if leader.is_none() && !self.sessions.is_empty() {
            self.phase = Phase::Joining { not_before_ms, deadline_ms: self.deadline(now_ms) };
            return;
        }
        self.agreed.generation = self.agreed.generation.checked_add(1).unwrap_or(1);
        self.agreed.leader = leader.unwrap_or_default();
        self.agreed.protocol = self.choose_protocol();
        if self.sessions.is_empty() {
            self.phase = Phase::Empty;
            self.is_unsaved = true;
            return;
        }
        self.phase = Phase::Assigning { deadline_ms: self.deadline(now_ms).max(now_ms + MIN_ASSIGNING_MS) };
        let waiting = |(id, session): (&String, &mut Session)| {
            let token = session.waiting.take()?;
            session.seen_ms = now_ms;
            Some((token, id.clone()))
        };
        let waiting: Vec<(u64, String)> = self.sessions.iter_mut().filter_map(waiting).collect();
        answers.extend(waiting.iter().map(|(token, id)| (*token, Ok(self.joined(id, false)))));
    }

    /// Returns the assignment protocol that most consumers prefer among those that all support.
    fn choose_protocol(&self) -> String {
        let Some(first) = self.members().next() else { return String::new() };
        let is_common = |name: &&String| self.members().all(|member| member.metadata(name).is_some());
        let common: Vec<&String> = first.protocols.iter().map(|(name, _)| name).filter(is_common).collect();
        let mut votes: BTreeMap<&String, usize> = BTreeMap::new();
        for member in self.members() {
            if let Some((name, _)) = member.protocols.iter().find(|(name, _)| common.contains(&name)) {
                *votes.entry(name).or_default() += 1;
            }
        }
        votes
            .into_iter()
            .min_by_key(|(_, count)| Reverse(*count))
            .map(|(name, _)| name.clone())
            .unwrap_or_default()
    }
}
