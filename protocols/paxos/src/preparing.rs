//! Phase 1, the candidate's side: it gathers promises and, once it has a quorum of them, selects the values
//! to propose.
//!
//! One `Prepare` message covers all slots after the candidate's commit index. A promise reports what its
//! sender has accepted in those slots. A long report comes in parts, each requested by a `Prepare` that
//! begins where the last part ended. The candidate immediately adopts the values that an acceptor knows to be
//! chosen; for each other slot, it keeps the reported value with the greatest ballot.
//!
//! If an acceptor has compacted slots that the candidate needs, it does not promise, because its report would
//! lack chosen values. It answers [`Body::Compacted`] instead. The candidate may already hold the compacted
//! values, and then commits them. Otherwise the candidate cannot get that acceptor's promise. If the promises
//! of such acceptors would complete a quorum, the candidate asks the acceptor that has compacted furthest to
//! campaign instead ([`Body::CampaignInstead`]). That acceptor needs no slot that the others have compacted,
//! so they can all promise its ballot. The request is necessary because the acceptor may not know yet that it
//! is a voter.
//!
//! Which promises form a quorum depends on the membership, and a reported value may be a later membership. So
//! the quorum is checked again with each promise, and new voters of a later membership are asked too.
//!
//! # Invariants
//!
//! 1. `values` holds only slots after the commit index, and only values with a greater ballot than the
//!    candidate's own entry in that slot, if it has one.
//! 2. The parts of a report are processed in order, and none is skipped.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use bytes::Bytes;
use core::cmp::Reverse;

use quorate_protocol::{Ballot, Effect, Entry, EntryKind, Index, LogId, Membership, NodeId};

use crate::core::{Out, Paxos, RoleState};
use crate::message::{Body, Message};
use crate::replication::Leader;
use crate::rules::Rules;
use crate::slots::{WINDOW, same_value};

/// A gap of at least this many slots shows that the group was rebuilt from one replica after it lost its
/// majority: the rebuild makes that replica's log skip ahead. The skipped slots were not chosen, so other
/// replicas must not commit their own entries in those slots.
const REBUILD_GAP: u64 = 1 << 32;

/// A candidate's state during phase 1, in which it collects promises.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Preparing {
    transfer: bool,
    asked: BTreeMap<NodeId, Asked>,
    /// The values that acceptors have reported, for slots in which the candidate has no value, or only a
    /// value of a lesser ballot.
    values: BTreeMap<Index, Entry>,
    /// Ticks since the candidate last sent prepares.
    waited: u32,
}

/// An acceptor that was asked for a promise.
#[derive(Clone, Copy, Debug, Hash)]
struct Asked {
    /// An acceptor may report its accepted entries in several messages. The next one starts at this slot.
    next: Index,
    /// The acceptor has promised, and its whole report of accepted entries has arrived.
    promised: bool,
    commit: Index,
    /// If the acceptor has compacted slots that it was asked to report: the last slot that it has
    /// compacted. Otherwise 0.
    compacted: Index,
}

impl<R: Rules> Paxos<R> {
    /// Begins phase 1: the node has promised the ballot to itself, and now asks the others.
    pub(crate) fn begin_preparing(&mut self, transfer: bool, out: Out) {
        let preparing = Preparing { transfer, asked: BTreeMap::new(), values: BTreeMap::new(), waited: 0 };
        self.state = RoleState::Preparing(Box::new(preparing));
        let others = self.members.current().other_voters(self.node.id());
        self.ask_for_promises(others, out);
    }

    /// Sends a prepare to each of `nodes` that has not been asked yet.
    fn ask_for_promises(&mut self, nodes: Vec<NodeId>, out: Out) {
        let next = self.node.commit.next();
        let RoleState::Preparing(preparing) = &mut self.state else { return };
        let new: Vec<NodeId> = nodes.into_iter().filter(|node| !preparing.asked.contains_key(node)).collect();
        for &node in &new {
            let asked = Asked { next, promised: false, commit: Index(0), compacted: Index(0) };
            preparing.asked.insert(node, asked);
        }
        new.into_iter().for_each(|node| self.send_prepare(node, out));
    }

    fn send_prepare(&self, to: NodeId, out: Out) {
        let RoleState::Preparing(preparing) = &self.state else { return };
        if let Some(asked) = preparing.asked.get(&to) {
            let body = Body::Prepare { from: asked.next, transfer: preparing.transfer };
            self.send(to, body, self.node.meta_seq, out);
        }
    }

    /// Once per heartbeat interval, resends the unanswered prepares, since they may have been lost. Called on
    /// every tick.
    pub(crate) fn prepare_again(&mut self, out: Out) {
        let RoleState::Preparing(preparing) = &mut self.state else { return };
        preparing.waited += 1;
        if preparing.waited >= self.node.config.heartbeat_ticks {
            preparing.waited = 0;
            let silent = preparing.asked.iter().filter(|(_, asked)| !asked.promised);
            let silent: Vec<NodeId> = silent.map(|(&node, _)| node).collect();
            silent.into_iter().for_each(|node| self.send_prepare(node, out));
        }
    }

    /// Handles an acceptor's promise, which reports all or a part of its accepted entries.
    pub(crate) fn promise(
        &mut self,
        from: NodeId,
        start: Index,
        entries: Vec<Entry>,
        more: bool,
        commit: Index,
        out: Out,
    ) {
        if !is_report(start, &entries, self.promised) || (more && entries.is_empty()) {
            return;
        }
        let RoleState::Preparing(preparing) = &mut self.state else { return };
        let Some(asked) = preparing.asked.get_mut(&from) else { return };
        if asked.promised || asked.next != start {
            return;
        }
        asked.next = entries.last().map_or(start, |entry| entry.id.index.next());
        (asked.promised, asked.commit) = (!more, commit);
        self.learn(entries, commit, out);
        match more {
            true => {
                self.node.elapsed = 0;
                self.send_prepare(from, out);
            }
            false => self.lead_if_elected(out),
        }
    }

    /// Processes the entries of a promise. Commits the entries up to `chosen`, the acceptor's commit index.
    /// For each remaining slot, keeps the value with the greatest ballot, which is proposed after phase 1.
    fn learn(&mut self, entries: Vec<Entry>, chosen: Index, out: Out) {
        let mut learned = Vec::new();
        let mut upto = self.node.commit;
        for mut entry in entries.into_iter().filter(|entry| entry.id.index > self.node.commit) {
            let own = self.slots.get(entry.id.index);
            if entry.id.index <= chosen && entry.id.index == upto.next() {
                if own.is_some_and(|own| own.id.ballot >= entry.id.ballot && !same_value(own, &entry)) {
                    return self.node.violate("ChosenSafe: another value was accepted after one was chosen");
                }
                upto = entry.id.index;
                // The value is chosen, so the candidate could propose no other value in this slot. Store the
                // value as accepted under the candidate's ballot.
                entry.id.ballot = self.promised;
                learned.push(entry);
                continue;
            }
            let RoleState::Preparing(preparing) = &mut self.state else { return };
            let known = preparing.values.get(&entry.id.index).or(own);
            if known.is_none_or(|known| R::outranks(&entry, known)) {
                preparing.values.insert(entry.id.index, entry);
            }
        }
        if self.put(learned, out) {
            self.commit_to(upto, out);
        }
        if let RoleState::Preparing(preparing) = &mut self.state {
            preparing.values = preparing.values.split_off(&self.node.commit.next());
        }
    }

    /// Handles a reply in which `from` says that it has compacted all slots up to `base`. These slots are
    /// therefore chosen.
    ///
    /// This node commits those slots in order, and stops at the first slot that is empty or has a lesser
    /// ballot than `base`. This is safe: any leader whose ballot is at least that of `base` knew the chosen
    /// values, and proposed no others.
    ///
    /// The commit matters after a restart: the node may hold the chosen entries without knowing that they are
    /// chosen. If no other node can lead, this reply is its only way to find out.
    ///
    /// Nothing is committed if `base` is [`REBUILD_GAP`] or more slots ahead: such a gap means that the group
    /// was rebuilt from one replica after it had lost its majority.
    pub(crate) fn on_compacted(&mut self, from: NodeId, base: LogId, out: Out) {
        let mut upto = self.node.commit;
        let is_same_log = base.index.0.saturating_sub(upto.0) < REBUILD_GAP;
        let is_chosen = |slot| self.slots.ballot(slot).is_some_and(|ballot| ballot >= base.ballot);
        while is_same_log && upto < base.index && is_chosen(upto.next()) {
            upto = upto.next();
        }
        if matches!(self.state, RoleState::Leader(_)) {
            return;
        }
        self.commit_to(upto, out);
        match &mut self.state {
            RoleState::Preparing(preparing) => {
                preparing.values = preparing.values.split_off(&upto.next());
                let Some(asked) = preparing.asked.get_mut(&from) else { return };
                // Ignore an old reply: this node now asks `from` only for slots after `base`.
                if asked.next > base.index {
                    return;
                }
                if upto >= base.index {
                    asked.next = upto.next();
                    return self.send_prepare(from, out);
                }
                asked.compacted = base.index;
            }
            RoleState::PreCandidate { compacted, .. } if upto < base.index => {
                compacted.insert(from, base.index);
            }
            _ => return,
        }
        self.delegate_campaign(out);
    }

    /// Asks the acceptor that has compacted furthest to campaign instead of this node. An acceptor cannot
    /// promise if it has compacted slots that this node needs. The request is sent only if the promises of
    /// such acceptors would complete a quorum. The selected acceptor needs no slot that the others have
    /// compacted, so they can all promise to it.
    ///
    /// Without this request the acceptor might never campaign, because its log may lack the membership change
    /// that makes it a voter. Only one acceptor is asked, because competing ballots would preempt each other.
    pub(crate) fn delegate_campaign(&self, out: Out) {
        let own = self.node.id();
        let (ballot, elected, since, most) = match &self.state {
            RoleState::PreCandidate { ballot, granted, compacted } => {
                let able = |node: NodeId| granted.contains(&node) || compacted.contains_key(&node);
                let most = compacted.iter().map(|(node, upto)| (*upto, Reverse(*node))).max();
                let elected = R::has_election_quorum(self.members.current(), able);
                (*ballot, elected, self.members.since(), most)
            }
            RoleState::Preparing(preparing) => {
                let asked = &preparing.asked;
                let has = |asked: &Asked| asked.promised || asked.compacted > Index(0);
                let able = |node: NodeId| node == own || asked.get(&node).is_some_and(has);
                let silent = asked.iter().filter(|(_, asked)| !asked.promised && asked.compacted > Index(0));
                let most = silent.map(|(node, asked)| (asked.compacted, Reverse(*node))).max();
                let (membership, since) = self.members.with(&preparing.values);
                (self.promised, R::has_election_quorum(&membership, able), since, most)
            }
            _ => return,
        };
        if let Some((_, Reverse(to))) = most.filter(|_| elected) {
            let message = Message { ballot, body: Body::CampaignInstead { since } };
            out.push(Effect::Send { to, message, after: self.node.meta_seq });
        }
    }

    /// Campaigns in place of the node `from`. That node cannot lead under `ballot`, because it needs slots
    /// that this node has compacted. `from` is asked for a promise too, even if it is not a voter in the
    /// membership known here.
    ///
    /// This node declines if it knows that it was removed. `from` knows a membership in which this node is a
    /// voter, and `since` is the slot of that membership. This node was removed if it has committed that slot
    /// and is not a voter in any membership from its commit index on. A removed server is needed only "until
    /// the C_new entry is committed" (Ongaro's dissertation §4.2.2). After that, enough other nodes hold the
    /// new membership and campaign by themselves. A campaign of the removed node would only preempt their
    /// campaigns.
    pub(crate) fn campaign_instead(&mut self, from: NodeId, ballot: Ballot, since: Index, out: Out) {
        if ballot < self.promised {
            return self.answer_stale(from, out);
        }
        let is_removed = since <= self.node.commit && !self.has_vote();
        if !is_removed
            && self.has_complete_log()
            && !self.node.rejects_campaign(from)
            && !self.node.lease.forbids(self.node.id())
        {
            self.campaign(false, out);
            self.ask_for_promises(alloc::vec![from], out);
        }
    }

    /// Becomes leader if an election quorum has promised. The quorum is that of the latest membership found
    /// in this node's slots or in the reported values. The node's own promise counts once it is on disk, like
    /// any other.
    pub(crate) fn lead_if_elected(&mut self, out: Out) {
        let RoleState::Preparing(preparing) = &self.state else { return };
        if !self.node.is_meta_durable() {
            return;
        }
        let (own, asked) = (self.node.id(), &preparing.asked);
        let promised = |node| node == own || asked.get(&node).is_some_and(|asked| asked.promised);
        let (membership, _) = self.members.with(&preparing.values);
        if R::has_election_quorum(&membership, promised) {
            return self.lead(&membership, out);
        }
        self.ask_for_promises(membership.other_voters(own), out);
    }

    /// Becomes leader after phase 1. Under its own ballot, the node proposes the values that phase 1 found
    /// after the commit index, and then a no-op. Once that no-op is chosen, the leader knows every value that
    /// was chosen before.
    fn lead(&mut self, membership: &Membership, out: Out) {
        let RoleState::Preparing(preparing) = core::mem::replace(&mut self.state, RoleState::Follower) else {
            return;
        };
        let Some(mut entries) = self.to_propose(&preparing.values) else { return };
        let last = self.node.commit + entries.len() as u64;
        entries.extend(Entry::after(last, self.promised, EntryKind::Noop, [Bytes::new()]));
        let caught_up = last.next();
        let others = membership.others(self.node.id()).into_iter().map(|node| {
            let promised = preparing.asked.get(&node).filter(|asked| asked.promised);
            (node, promised.map(|asked| asked.commit.min(caught_up)))
        });
        let leader = Leader::new(others, self.node.commit, caught_up, &entries);
        self.state = RoleState::Leader(Box::new(leader));
        self.node.leader = Some(self.node.id());
        self.node.elapsed = 0;
        self.put_own(entries, out);
    }

    /// Returns the entries to propose after phase 1, under this node's ballot: the value found for each slot,
    /// or a no-op. Returns `None` if more than [`WINDOW`] slots are empty, which cannot happen if the
    /// acceptors are correct.
    fn to_propose(&self, values: &BTreeMap<Index, Entry>) -> Option<Vec<Entry>> {
        let last = values.last_key_value().map_or(Index(0), |(index, _)| *index).max(self.slots.last().index);
        let held = self.slots.range(self.node.commit.next(), last).count() as u64 + values.len() as u64;
        if last.0.saturating_sub(self.node.commit.0) > held + WINDOW {
            return None;
        }
        let mut entries = Vec::new();
        for index in self.node.commit.0 + 1..=last.0 {
            let found = values.get(&Index(index)).or(self.slots.get(Index(index))).cloned();
            if found.is_none() && R::closes_gaps() {
                continue;
            }
            let index = self.node.commit + entries.len() as u64 + 1;
            let id = LogId { ballot: self.promised, index };
            entries.push(match found {
                Some(found) => Entry { id, ..found },
                None => Entry { id, kind: EntryKind::Noop, data: Bytes::new() },
            });
        }
        Some(entries)
    }
}

/// Returns true if `entries` are a plausible report of the slots from `start` on. They must ascend and be
/// decodable, no ballot may exceed `promised`, and no gap may exceed [`WINDOW`].
fn is_report(start: Index, entries: &[Entry], promised: Ballot) -> bool {
    let mut next = start.0;
    entries.iter().all(|entry| {
        let index = entry.id.index.0;
        let fits = index >= next && index - next <= WINDOW && entry.id.ballot <= promised;
        next = index.saturating_add(1);
        fits && is_readable(entry)
    })
}

/// Returns false if `entry` has an impossible index, or is a `Config` entry whose membership does not decode.
pub(crate) fn is_readable(entry: &Entry) -> bool {
    let (index, kind) = (entry.id.index.0, entry.kind);
    (1..u64::MAX / 2).contains(&index) && (kind != EntryKind::Config || entry.membership().is_some())
}
