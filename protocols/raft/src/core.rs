//! The replica, and the dispatch of incoming messages.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::marker::PhantomData;

use quorate_protocol::lease::VoterLease;
use quorate_protocol::{
    Ballot, Caps, Config, Consensus, Effect, Effects, Entry, Event, Index, Leadership, Log, LogId, Node,
    NodeId, Random, Recovered, Role, Seq, Status, Violation,
};

use crate::message::{Body, Message, Term};
use crate::rules::{Paper, Rules};

#[derive(Clone, Debug, Hash)]
pub(crate) enum RoleState {
    Follower,
    /// In PreVote: the node asks whether it could win an election, without having begun a term.
    PreCandidate {
        granted: BTreeSet<NodeId>,
    },
    Candidate {
        granted: BTreeSet<NodeId>,
    },
    Leader(Box<Leadership>),
}

/// One Raft replica. See the crate's documentation for its invariants.
#[derive(Clone, Debug)]
pub struct Raft<R: Rules = Paper> {
    pub(crate) node: Node,
    pub(crate) state: RoleState,
    pub(crate) term: Term,
    pub(crate) vote: Option<NodeId>,
    pub(crate) log: Log,
    /// The index up to which this node's log is known to agree with the current leader's log.
    pub(crate) matched: Index,
    rules: PhantomData<R>,
}

/// The list that collects the effects while a step runs.
pub(crate) type Out<'a> = &'a mut Effects<Message>;

impl<R: Rules> Consensus for Raft<R> {
    type Message = Message;
    const NAME: &'static str = "raft";
    const CAPS: Caps = Caps { sparse_log: false };

    fn recover(config: Config, durable: Recovered, random: Random) -> Self {
        let (promised, commit) = (durable.promised, durable.applied.index);
        let (log, recovery) = Log::recover(&config, durable);
        let term = Term(promised.round.max(log.last_known_id().ballot.round));
        let vote = (promised.node != NodeId(0) && term.0 == promised.round).then_some(promised.node);
        let lease = VoterLease::new(&config, R::honors_lease_after_restart());
        let mut node = Node::new(config, random, term.0, commit, recovery, R::first_read_token, lease);
        node.restart_timer(R::timeout);
        Raft { node, state: RoleState::Follower, term, vote, log, matched: commit, rules: PhantomData }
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
        let is_transferring = self.is_transferring();
        self.node.announce(self.role(), self.term.0, is_transferring, out);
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
            promised: self.promised(),
            leader: self.node.leader,
            base: self.log.base(),
            last: self.log.last(),
            commit: self.node.commit,
            membership: self.log.membership().clone(),
            held: self.last_known_id(),
            repairing: self.log.has_lost_entries(),
            peers: match &self.state {
                RoleState::Leader(leader) => leader.status(),
                _ => Vec::new(),
            },
            timer: (self.node.elapsed, self.node.timeout),
        }
    }

    fn broken(&self) -> Option<Violation> {
        self.node.violation.or(self.log.violation())
    }

    fn check(&self) -> Result<(), Violation> {
        let last = self.log.last();
        Violation::check_all([
            (self.log.is_sound(), "the log is dense and its rounds ascend"),
            (self.log.base().index <= self.node.commit, "what is purged is committed"),
            (self.node.commit <= last.index, "what is committed is in the log"),
            (self.matched <= last.index, "what is matched is in the log"),
            (last.ballot.round <= self.term.0, "no entry is from a later term"),
            (self.node.durable <= self.node.seq, "only writes asked for are durable"),
            (self.log.members().since() <= last.index, "the membership is one the log brought"),
            (
                self.has_complete_log() || matches!(self.state, RoleState::Follower),
                "a replica that lacks entries it held does not campaign",
            ),
        ])?;
        if let RoleState::Leader(leader) = &self.state {
            leader.check(last.index)?;
        }
        self.broken().map_or(Ok(()), Err)
    }
}

impl<R: Rules> Raft<R> {
    fn role(&self) -> Role {
        match self.state {
            RoleState::Follower | RoleState::PreCandidate { .. } => Role::Follower,
            RoleState::Candidate { .. } => Role::Candidate,
            RoleState::Leader(_) => Role::Leader,
        }
    }

    /// Returns the term and the vote in the form in which they are persisted.
    pub(crate) fn promised(&self) -> Ballot {
        Ballot { round: self.term.0, node: self.vote.unwrap_or(NodeId(0)) }
    }

    /// Returns false if the disk has lost entries of this log. In that case the node must not campaign.
    pub(crate) fn has_complete_log(&self) -> bool {
        !self.log.has_lost_entries() || !R::counts_lost_entries()
    }

    /// Returns the last entry that this node has held, even if its disk has since lost it. Candidates' logs
    /// are compared with this entry.
    pub(crate) fn last_known_id(&self) -> LogId {
        if R::counts_lost_entries() { self.log.last_known_id() } else { self.log.last() }
    }

    /// Handles a message, checking its term before its content (§5.1).
    fn receive(&mut self, from: NodeId, message: Message, out: Out) {
        if from == self.node.id() || from == NodeId(0) {
            return;
        }
        let Message { term, body } = message;
        if let RoleState::Leader(leader) = &mut self.state
            && let Some(peer) = leader.peers.get_mut(&from)
        {
            peer.active |= term == self.term;
        }
        if term > self.term && !self.enter_later_term(term, from, &body, out) {
            return;
        }
        let body = match body {
            Body::Client(message) if message.is_forwarding() => {
                return self.receive_forwarding(from, term, message, out);
            }
            body => body,
        };
        if term < self.term {
            return self.answer_stale(from, &body, out);
        }
        match body {
            Body::PreVote { last } => self.pre_vote(from, term, last, out),
            Body::PreVoteReply { granted } => self.pre_vote_reply(from, term, granted, out),
            Body::Vote { last, transfer } => self.vote(from, last, transfer, out),
            Body::VoteReply { granted } => self.vote_reply(from, granted, out),
            Body::Append { prev, entries, commit } => self.append(from, prev, entries, commit, out),
            Body::Accepted { matched } => self.accepted(from, matched, out),
            Body::Rejected { prev, hint, lost } => self.rejected(from, prev, hint, lost, out),
            Body::Heartbeat { commit, round } => self.heartbeat(from, commit, round, out),
            Body::HeartbeatReply { round, unsure, priority } => {
                self.heartbeat_reply(from, round, unsure, priority, out);
            }
            Body::Snapshot { id, membership } => self.snapshot(from, id, membership, out),
            Body::Stale => {}
            Body::Client(message) => self.client_message(from, message, out),
            Body::TimeoutNow => self.timeout_now(from, out),
        }
    }

    /// Handles a message whose term is higher than this node's, normally by adopting that term. The term
    /// stays unchanged in three cases: a PreVote, a reply that grants a PreVote, and a vote request that is
    /// refused because this node still has a leader. Returns false if the message is to be ignored.
    fn enter_later_term(&mut self, term: Term, from: NodeId, body: &Body, out: Out) -> bool {
        match body {
            // These carry a term that a candidate only plans to begin, so this node does not adopt it.
            Body::PreVote { .. } | Body::PreVoteReply { granted: true } => true,
            Body::Vote { transfer: false, .. } if self.node.rejects_campaign(from) => false,
            Body::Append { .. } | Body::Heartbeat { .. } | Body::Snapshot { .. } => {
                self.enter(term, Some(from), out);
                true
            }
            _ => {
                let timer = (self.node.elapsed, self.node.timeout);
                let keeps_timer =
                    !R::resets_timeout_on_refusal() && !matches!(self.state, RoleState::Leader(_));
                self.enter(term, None, out);
                if keeps_timer {
                    (self.node.elapsed, self.node.timeout) = timer;
                }
                true
            }
        }
    }

    /// Answers a message of an earlier term, so that its sender learns the current term. Otherwise a deposed
    /// leader that missed the election would keep sending for ever, and a candidate that was partitioned off
    /// could never catch up (etcd issues 8243 and 8501).
    fn answer_stale(&mut self, from: NodeId, body: &Body, out: Out) {
        let reply = match body {
            Body::Append { .. } | Body::Heartbeat { .. } | Body::Snapshot { .. } => Body::Stale,
            Body::PreVote { .. } => Body::PreVoteReply { granted: false },
            Body::Vote { .. } => Body::VoteReply { granted: false },
            _ => return,
        };
        self.send(from, reply, self.node.meta_seq, out);
    }

    pub(crate) fn send(&self, to: NodeId, body: Body, after: Seq, out: Out) {
        out.push(Effect::Send { to, message: Message { term: self.term, body }, after });
    }

    fn compact(&mut self, upto: Index, out: Out) {
        if let Some(ops) = self.log.compact(upto.min(self.node.commit)) {
            self.node.write(ops, out);
        }
    }
}

/// Hashes the state that determines a replica's future behaviour, except its random generator, so that an
/// exhaustive search recognises a state that it has already visited.
impl<R: Rules> core::hash::Hash for Raft<R> {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        (&self.node, &self.state, self.term, self.vote, &self.log, self.matched).hash(state);
        if let RoleState::Leader(leader) = &self.state {
            leader.hash_writing(&self.node, state);
        }
    }
}
