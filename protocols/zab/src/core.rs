//! The replica, the dispatch of incoming messages, and the helpers that all its parts share.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::marker::PhantomData;

use quorate_protocol::lease::VoterLease;
use quorate_protocol::{
    Ballot, Caps, ClientMessage, Config, Consensus, Effect, Effects, Entry, Event, Index, Log, LogId, Node,
    NodeId, Random, Recovered, Role, Seq, Status, Violation,
};

use crate::discovery::Discovery;
use crate::election::Looking;
use crate::following::Following;
use crate::leader::Leader;
use crate::message::{Body, History, Message};
use crate::rules::{Paper, Rules};

#[derive(Clone, Debug, Hash)]
pub(crate) enum RoleState {
    /// The node has not heard from a leader yet.
    Waiting,
    /// Phase 0: leader election.
    Looking(Looking),
    /// Zab's phases 1 to 3 (discovery, synchronization and broadcast), as a follower.
    Following(Following),
    /// Zab's phase 1 (discovery), as the prospective leader.
    Discovering(Discovery),
    /// Zab's phases 2 and 3 (synchronization and broadcast), as the leader.
    Leading(Box<Leader>),
}

/// One Zab replica. See the crate's documentation for its invariants. [`Node::leader`] is set only once the
/// leader's epoch is established.
#[derive(Clone, Debug)]
pub struct Zab<R: Rules = Paper> {
    pub(crate) node: Node,
    pub(crate) state: RoleState,
    /// The latest epoch that this node has accepted (Zab's acceptedEpoch), and that epoch's leader (node 0 if
    /// unknown).
    pub(crate) promised: Ballot,
    /// The last epoch in which this node has synchronised its log with the leader's (Zab's currentEpoch), and
    /// that epoch's leader.
    pub(crate) joined: Ballot,
    pub(crate) log: Log,
    /// The greatest round seen during leader election. It is independent of epochs, and not persisted.
    pub(crate) round: u64,
    rules: PhantomData<R>,
}

/// The list that collects the effects while a step runs.
pub(crate) type Out<'a> = &'a mut Effects<Message>;

impl<R: Rules> Consensus for Zab<R> {
    type Message = Message;
    const NAME: &'static str = "zab";
    const CAPS: Caps = Caps { sparse_log: false };

    fn recover(config: Config, durable: Recovered, random: Random) -> Self {
        let (accepted, joined, commit) = (durable.promised, durable.joined, durable.applied.index);
        let (log, recovery) = Log::recover(&config, durable);
        let latest = log.last_known_id().ballot.round.max(joined.round);
        let promised = match accepted.round >= latest {
            true => accepted,
            false => Ballot { round: latest, node: NodeId(0) },
        };
        let lease = VoterLease::new(&config, R::honors_lease_after_restart());
        let round = promised.round;
        let mut node = Node::new(config, random, round, commit, recovery, R::first_read_token, lease);
        node.restart_timer(R::timeout);
        Zab { node, state: RoleState::Waiting, promised, joined, log, round: 0, rules: PhantomData }
    }

    fn step(&mut self, event: Event<Message>, out: &mut Effects<Message>) {
        self.node.write_recovery(out);
        match event {
            Event::Tick => self.tick(out),
            Event::Receive { from, message } => self.receive(from, message, out),
            Event::LinkReset(peer) => self.link_reset(peer, out),
            Event::Durable(seq) => self.on_durable(seq, out),
            Event::Propose(proposals) => self.propose(proposals, out),
            Event::Read(id) => self.read(id, out),
            Event::SnapshotReady { to, id, membership } => self.snapshot_ready(to, id, membership, out),
            Event::SnapshotSent { to, ok } => self.snapshot_sent(to, ok),
            Event::Compact(upto) => self.compact(upto, out),
            Event::Change(target) => self.change(&target, out),
            Event::Transfer(to) => self.transfer(to, out),
        }
        self.announce(out);
    }

    fn entries(&self, from: Index, upto: Index) -> Vec<Entry> {
        self.log.range(from, upto).cloned().collect()
    }

    fn carries_snapshot(message: &Message) -> Option<LogId> {
        match message.body {
            Body::Snapshot { id, .. } => Some(id),
            _ => None,
        }
    }

    fn config(&self) -> &Config {
        &self.node.config
    }

    fn abandon_forwards(&mut self, successor: NodeId) {
        self.node.abandon_forwards(successor);
    }

    fn set_priority(&mut self, priority: u8) {
        self.node.config.priority = priority;
    }

    fn status(&self) -> Status {
        Status {
            id: self.node.id(),
            role: self.role(),
            promised: self.promised,
            leader: self.node.leader,
            base: self.log.base(),
            last: self.log.last(),
            commit: self.node.commit,
            membership: self.log.membership().clone(),
            held: self.last_known_id(),
            repairing: self.log.has_lost_entries(),
            peers: match &self.state {
                RoleState::Leading(leader) => leader.status(),
                _ => Vec::new(),
            },
            timer: (self.node.elapsed, self.node.timeout),
        }
    }

    fn broken(&self) -> Option<Violation> {
        self.node.violation.or(self.log.violation())
    }

    fn check(&self) -> Result<(), Violation> {
        let (last, accepted) = (self.log.last(), self.promised);
        let own = Ballot { round: accepted.round, node: self.node.id() };
        let leads = matches!(self.state, RoleState::Leading(_));
        let campaigns = leads || matches!(self.state, RoleState::Discovering(_));
        let followed = match &self.state {
            RoleState::Following(following) => !following.synced || following.leader == accepted.node,
            _ => true,
        };
        Violation::check_all([
            (self.log.is_sound(), "the log is dense and its epochs ascend"),
            (self.log.base().index <= self.node.commit, "what is purged is committed"),
            (self.node.commit <= last.index, "what is committed is in the log"),
            (self.joined.round <= accepted.round, "currentEpoch <= acceptedEpoch"),
            (last.ballot.round <= accepted.round, "no entry is from an epoch not accepted"),
            (self.node.durable <= self.node.seq, "only writes asked for are durable"),
            (self.log.members().since() <= last.index, "the membership is one the log brought"),
            (
                !leads || (accepted, self.joined) == (own, own),
                "a leader has accepted and joined its own epoch",
            ),
            (followed, "a follower in a session has accepted its leader's epoch"),
            (self.has_complete_log() || !campaigns, "a replica that lacks entries it held does not campaign"),
        ])?;
        if let RoleState::Leading(leader) = &self.state {
            leader.check(last.index)?;
        }
        self.broken().map_or(Ok(()), Err)
    }
}

impl<R: Rules> Zab<R> {
    pub(crate) fn role(&self) -> Role {
        match &self.state {
            RoleState::Waiting | RoleState::Looking(_) | RoleState::Following(_) => Role::Follower,
            RoleState::Leading(leader) if leader.established => Role::Leader,
            RoleState::Discovering(_) | RoleState::Leading(_) => Role::Candidate,
        }
    }

    /// Returns false if the disk has lost entries of this log. In that case the node must not campaign.
    pub(crate) fn has_complete_log(&self) -> bool {
        !self.log.has_lost_entries() || !R::counts_lost_entries()
    }

    /// Returns the last entry that this node has held, even if its disk has since lost it. Candidates' logs
    /// are compared with this entry.
    fn last_known_id(&self) -> LogId {
        if R::counts_lost_entries() { self.log.last_known_id() } else { self.log.last() }
    }

    pub(crate) fn history(&self) -> History {
        History { current: self.joined.round, last: self.last_known_id() }
    }

    pub(crate) fn announce(&mut self, out: Out) {
        let is_transferring = self.is_transferring();
        self.node.announce(self.role(), self.promised.round, is_transferring, out);
    }

    fn receive(&mut self, from: NodeId, message: Message, out: Out) {
        if from == self.node.id() || from == NodeId(0) {
            return;
        }
        let Message { epoch, body } = message;
        match body {
            Body::Client(message) if message.is_forwarding() => {
                self.receive_forwarding(from, epoch, message, out);
            }
            Body::Notification { round, vote, state, transfer } => {
                self.notified(from, round, (vote, state), transfer, out);
            }
            Body::FollowerInfo { accepted } => self.follower_info(from, accepted, out),
            Body::Stale { accepted } => self.stale(from, accepted, out),
            Body::NewEpoch { chosen } => self.new_epoch(from, epoch, chosen, out),
            Body::AckEpoch { .. }
            | Body::AckLeader { .. }
            | Body::Ack { .. }
            | Body::Pong { .. }
            | Body::Client(ClientMessage::ReadIndex { .. }) => {
                self.receive_as_leader(from, epoch, body, out);
            }
            Body::Client(ClientMessage::ReadIndexReply { token, index }) => {
                if epoch == self.promised.round {
                    self.node.reads.answered(token, index, out);
                }
            }
            _ => self.receive_as_follower(from, epoch, body, out),
        }
    }

    /// Handles a follower's message for the epoch that this node leads.
    fn receive_as_leader(&mut self, from: NodeId, epoch: u64, body: Body, out: Out) {
        if epoch != self.promised.round || self.promised.node != self.node.id() {
            return;
        }
        if let RoleState::Leading(leader) = &mut self.state
            && let Some(peer) = leader.peers.get_mut(&from)
        {
            peer.active = true;
        }
        match body {
            Body::AckEpoch { history, end, heard } => {
                self.epoch_acknowledged(from, history, (end, heard), out);
            }
            Body::AckLeader { session, matched } => self.leader_acknowledged(from, session, matched, out),
            Body::Ack { session, matched } => self.acknowledged(from, session, matched, out),
            Body::Pong { round, priority } => self.pong(from, round, priority, out),
            Body::Client(message) => self.client_message(from, message, out),
            _ => {}
        }
    }

    /// Handles a message that a leader sends once a quorum has accepted its epoch.
    fn receive_as_follower(&mut self, from: NodeId, epoch: u64, body: Body, out: Out) {
        let established = matches!(body, Body::Ping { established: true, .. });
        if !self.heard_leader(from, epoch, established, out) {
            return;
        }
        match body {
            Body::Sync { session, prev } => self.sync(from, session, prev, out),
            Body::Snapshot { session, id, membership } => self.snapshot(from, session, id, membership, out),
            Body::NewLeader { session, last } => self.new_leader(from, session, last, out),
            Body::UpToDate { commit, .. } => self.up_to_date(from, commit, out),
            Body::Propose { session, prev, entries, commit } => {
                self.proposed(from, session, prev, entries, commit, out);
            }
            Body::Commit { commit, .. } => self.committed(commit, out),
            Body::Ping { session, sent, led, commit, round, .. } => {
                self.pinged(from, (session, sent, led), commit, round, out);
            }
            Body::TimeoutNow => self.timeout_now(from, out),
            _ => {}
        }
    }

    pub(crate) fn send(&self, to: NodeId, body: Body, after: Seq, out: Out) {
        out.push(Effect::Send { to, message: Message { epoch: self.promised.round, body }, after });
    }

    /// Requests a write of `promised` and `joined`, which Zab calls acceptedEpoch and currentEpoch.
    pub(crate) fn write_meta(&mut self, out: Out) {
        self.node.write_meta(self.promised, self.joined, out);
    }

    pub(crate) fn commit_to(&mut self, index: Index, out: Out) {
        if index > self.node.commit {
            // Announce the leader before the commit, so that the host knows the leader when it
            // applies the entries.
            self.node.commit = index;
            self.announce(out);
            out.push(Effect::Commit(index));
        }
    }

    fn on_durable(&mut self, seq: Seq, out: Out) {
        self.node.durable = self.node.durable.max(seq);
        self.lead_if_acknowledged(out);
        if let RoleState::Leading(leader) = &mut self.state {
            leader.on_durable(seq);
            self.establish_if_acknowledged(out);
            self.advance_commit(out);
        }
    }

    fn compact(&mut self, upto: Index, out: Out) {
        if let Some(ops) = self.log.compact(upto.min(self.node.commit)) {
            self.node.write(ops, out);
        }
    }
}

/// Hashes the state that determines a replica's future behaviour, except its random generator, so that an
/// exhaustive search recognises a state that it has already visited.
impl<R: Rules> core::hash::Hash for Zab<R> {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        (&self.node, &self.state, self.promised, self.joined, &self.log, self.round).hash(state);
        if let RoleState::Leading(leader) = &self.state {
            leader.hash_writing(&self.node, state);
        }
    }
}
