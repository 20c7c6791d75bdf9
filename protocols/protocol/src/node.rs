//! The state that every core keeps about the local node, in any role. It consists of the election timer, the
//! sequence numbers of the node's writes, the role last announced to the host, and the reads and proposals
//! that were forwarded to the leader.

use alloc::vec;
use alloc::vec::Vec;
use bytes::Bytes;
use core::hash::{Hash, Hasher};

use crate::client::ClientMessage;
use crate::contract::{Config, DropReason, Effect, Effects, Role, Violation};
use crate::entry::WriteOp;
use crate::forward::{Forwards, TakenForwards};
use crate::ids::{Ballot, Index, NodeId, ReadId, Seq};
use crate::lease::VoterLease;
use crate::membership::Membership;
use crate::random::Random;
use crate::reads::FollowerReads;

/// A function that picks a random election timeout, in ticks. Its first argument is
/// [`Config::election_ticks`].
pub type DrawTimeout = fn(u32, &mut Random) -> u32;

#[derive(Clone, Debug)]
pub struct Node {
    pub config: Config,
    random: Random,
    pub commit: Index,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// Ticks since the last message from the leader (on a follower), since the campaign began (on a
    /// candidate), or since the last CheckQuorum (on a leader).
    pub elapsed: u32,
    /// The election timeout, in ticks: a follower campaigns when `elapsed` reaches it.
    pub timeout: u32,
    /// The connection to the leader was lost, and nothing has been heard from the leader since.
    pub unreachable: bool,
    /// This voter's promise not to elect another node while its leader serves reads under a lease.
    pub lease: VoterLease,
    /// The sequence number of the last write that was requested.
    pub seq: Seq,
    /// The sequence number of the last write that contained a [`WriteOp::Meta`]. Messages that depend on a
    /// vote or promise wait until this write is durable.
    pub meta_seq: Seq,
    pub durable: Seq,
    /// The changes that must be made on disk after a restart. They are requested at the first step.
    recovery: Vec<WriteOp>,
    pub reads: FollowerReads,
    forwards: Forwards,
    taken_forwards: TakenForwards,
    /// The role, round and leader that were last announced to the host.
    announced: (Role, u64, Option<NodeId>),
    pub violation: Option<Violation>,
}

impl Node {
    /// Creates a follower in `round` that has applied everything up to `commit`. `recovery` is written at the
    /// first step. `first_read_token` turns a random number into the initial request id of [`FollowerReads`].
    /// It is a parameter so that a test can plant a bug there.
    pub fn new(
        config: Config,
        mut random: Random,
        round: u64,
        commit: Index,
        recovery: Vec<WriteOp>,
        first_read_token: fn(u64) -> u64,
        lease: VoterLease,
    ) -> Self {
        let (stream, token) = (random.next_u64(), first_read_token(random.next_u64()));
        Node {
            config,
            random,
            commit,
            leader: None,
            elapsed: 0,
            timeout: 0,
            unreachable: false,
            lease,
            seq: Seq(0),
            meta_seq: Seq(0),
            durable: Seq(0),
            recovery,
            reads: FollowerReads::new(token),
            forwards: Forwards::new(stream),
            taken_forwards: TakenForwards::default(),
            announced: (Role::Follower, round, None),
            violation: None,
        }
    }

    pub fn id(&self) -> NodeId {
        self.config.id
    }

    /// Records a violation of the protocol. Only the first one is kept.
    pub fn violate(&mut self, what: &'static str) {
        self.violation.get_or_insert(Violation(what));
    }

    /// Tells the host if the role, round or leader has changed. During a leadership transfer it reports that
    /// no leader is known.
    pub fn announce<M>(&mut self, role: Role, round: u64, is_transferring: bool, out: &mut Effects<M>) {
        if role == Role::Leader {
            self.taken_forwards.lead(round);
        } else {
            self.taken_forwards.step_down();
        }
        let leader = self.leader.filter(|_| !is_transferring);
        if self.announced != (role, round, leader) {
            self.announced = (role, round, leader);
            out.push(Effect::Role { role, round, leader });
        }
    }

    pub fn commit_to<M>(&mut self, index: Index, out: &mut Effects<M>) {
        if index > self.commit {
            self.commit = index;
            out.push(Effect::Commit(index));
        }
    }
}

/// Requesting writes from the host, and tracking which of them are durable.
impl Node {
    /// Requests a write from the host, and returns its number.
    pub fn write<M>(&mut self, ops: Vec<WriteOp>, out: &mut Effects<M>) -> Seq {
        self.seq.0 += 1;
        out.push(Effect::Write { seq: self.seq, ops });
        self.seq
    }

    pub fn write_meta<M>(&mut self, promised: Ballot, joined: Ballot, out: &mut Effects<M>) {
        self.meta_seq = self.write(vec![WriteOp::Meta { promised, joined }], out);
    }

    /// Requests the writes that recovery requires. Must be called before the core handles its first event.
    pub fn write_recovery<M>(&mut self, out: &mut Effects<M>) {
        if !self.recovery.is_empty() {
            let ops = core::mem::take(&mut self.recovery);
            self.write(ops, out);
        }
    }

    /// Returns true if the last vote or promise is on disk.
    pub fn is_meta_durable(&self) -> bool {
        self.durable >= self.meta_seq
    }

    /// Returns the number of writes up to and including `seq` that are not durable yet.
    pub fn writes_before(&self, seq: Seq) -> u64 {
        seq.0.saturating_sub(self.durable.0)
    }
}

/// The election timer.
impl Node {
    pub fn tick<M>(&mut self, out: &mut Effects<M>) {
        self.lease.tick();
        self.elapsed += 1;
        self.reads.tick(self.config.election_ticks, out);
    }

    pub fn restart_timer(&mut self, draw: DrawTimeout) {
        self.elapsed = 0;
        self.timeout = draw(self.config.election_ticks, &mut self.random);
    }

    /// Becomes a follower of `leader` (`None` if no leader is known), and restarts the election timer.
    pub fn follow(&mut self, leader: Option<NodeId>, draw: DrawTimeout) {
        self.leader = leader;
        self.unreachable = false;
        self.restart_timer(draw);
    }

    /// Returns true if a follower must campaign: its timeout has expired, and so has any read lease that it
    /// granted. A lease is a promise to elect no other node. Campaigning would break that promise, because a
    /// candidate votes for itself.
    pub fn is_election_due(&self) -> bool {
        self.elapsed >= self.timeout && !self.lease.forbids(self.id())
    }

    /// Returns true if this node has heard from the leader within the minimum election timeout, and has not
    /// lost the connection since.
    pub fn has_recent_leader(&self) -> bool {
        self.elapsed < self.config.election_ticks && !self.unreachable
    }

    /// Returns true if this node must refuse `candidate`: it has recently heard from another leader, or has
    /// promised another node a lease.
    pub fn rejects_campaign(&self, candidate: NodeId) -> bool {
        self.has_recent_leader() && self.leader.is_some_and(|leader| leader != candidate)
            || self.lease.forbids(candidate)
    }

    /// Schedules an earlier campaign. The core calls this both when the connection to `peer` is lost and when
    /// it is established.
    ///
    /// If `peer` was the leader, its process may have ended. A lost connection reveals this at once, whereas
    /// missing heartbeats reveal it only after a timeout. So the node campaigns unless it hears from the
    /// leader within two heartbeat intervals. If only this connection is broken, PreVote makes the campaign
    /// harmless: voters that still hear from the leader refuse to vote.
    ///
    /// A node that has just started also campaigns early, once it is connected to any peer. If there is a
    /// leader, that leader has connected too, and its heartbeat arrives before the campaign begins.
    pub fn on_connection_lost(&mut self, peer: NodeId, membership: &Membership) {
        if self.leader == Some(peer) && !self.unreachable {
            self.unreachable = true;
            self.campaign_in_turn(2 * self.config.heartbeat_ticks + 1, membership);
        } else if self.leader.is_none() && u64::from(self.elapsed) == self.lease.now() {
            self.campaign_in_turn(self.half_heartbeat() + self.lease.remaining_ticks(), membership);
        }
    }

    /// Schedules an earlier campaign once the leader has been silent for the shortest election timeout. By
    /// then the other voters no longer refuse candidates, so there is no reason to wait out the random part
    /// of the timeout. A follower calls this on every tick.
    pub fn on_silence(&mut self, membership: &Membership) {
        if self.leader.is_some() && self.elapsed == self.config.election_ticks {
            self.campaign_in_turn(self.half_heartbeat(), membership);
        }
    }

    /// Returns half a heartbeat interval, in ticks. An early campaign waits this long, so that the other
    /// voters have also noticed that the leader is missing.
    fn half_heartbeat(&self) -> u32 {
        self.config.heartbeat_ticks.div_ceil(2)
    }

    /// Schedules a campaign in at most `after` ticks, plus a heartbeat interval for each voter with a lower
    /// id, not counting the leader. All voters notice a failure at the same moment, so they take turns
    /// instead of using random timeouts. Two campaigns at once would split the votes, and the retry would
    /// cost more time than campaigning early saves.
    fn campaign_in_turn(&mut self, after: u32, membership: &Membership) {
        let (own, leader) = (self.id(), self.leader);
        let voters = membership.other_voters(own);
        let turn = voters.iter().filter(|&&node| node < own && Some(node) != leader).count() as u32;
        let soon = self.elapsed.saturating_add(after + turn * self.config.heartbeat_ticks);
        self.timeout = self.timeout.min(soon);
    }
}

/// Proposals on their way to the leader; see [`forward`](crate::forward). In these methods, `stamp` is the
/// term, ballot or epoch that the protocol's messages carry, and `round` is that stamp converted to a plain
/// number.
impl Node {
    /// Sends proposals to the leader, or drops them if none is known.
    pub fn forward<S, M: From<(S, ClientMessage)>>(
        &mut self,
        (stamp, round): (S, u64),
        proposals: Vec<Bytes>,
        out: &mut Effects<M>,
    ) {
        let Some(leader) = self.leader else {
            return out.push(Effect::Dropped { proposals, reason: DropReason::NoLeader });
        };
        match self.forwards.send((leader, round), proposals, &self.config) {
            Ok(message) => out.push(send(leader, (stamp, message))),
            Err((proposals, reason)) => out.push(Effect::Dropped { proposals, reason }),
        }
    }

    /// Handles a message about forwarded proposals. `can_take` is `None` if this node does not lead, and
    /// `Some(false)` if it leads but accepts no proposals now. Returns the proposals that the caller must
    /// propose now. After a `Forward`, these are the sender's proposals. After a `ForwardReply`, they are
    /// this node's own proposals that a former leader did not accept.
    pub fn receive_forwarding<S, M: From<(S, ClientMessage)>>(
        &mut self,
        stamp: S,
        from: NodeId,
        message: ClientMessage,
        can_take: Option<bool>,
        out: &mut Effects<M>,
    ) -> Vec<Bytes> {
        match message {
            ClientMessage::Forward { id, proposals } => {
                let (taken, answer) =
                    self.taken_forwards.receive_in_order(from, (id, proposals), can_take, &self.config);
                out.extend(answer.map(|answer| send(from, (stamp, answer))));
                taken
            }
            ClientMessage::ForwardReply { upto, is_over } => self.forwards.answered(from, upto, is_over),
            ClientMessage::ReadIndex { .. } | ClientMessage::ReadIndexReply { .. } => Vec::new(),
        }
    }

    /// Resends forwarded proposals that may have been lost. On a leader, acknowledges the forwarded proposals
    /// that it has accepted. Must be called on every tick.
    pub fn tick_forwards<S: Copy, M: From<(S, ClientMessage)>>(
        &mut self,
        (stamp, round): (S, u64),
        is_leader: bool,
        out: &mut Effects<M>,
    ) {
        let again = self.forwards.tick((self.leader, round), &self.config);
        out.extend(again.into_iter().map(|(to, message)| send(to, (stamp, message))));
        if is_leader && self.elapsed.is_multiple_of(self.config.heartbeat_ticks) {
            let due = self.taken_forwards.acknowledge();
            out.extend(due.into_iter().map(|(to, message)| send(to, (stamp, message))));
        }
    }

    /// See [`Consensus::abandon_forwards`](crate::Consensus::abandon_forwards).
    pub fn abandon_forwards(&mut self, successor: NodeId) {
        self.forwards.abandon(|leader| leader != successor && Some(leader) != self.leader);
    }

    /// Resends forwarded proposals after the connection to `peer` was lost or re-established.
    pub fn resend_forwards<S: Copy, M: From<(S, ClientMessage)>>(
        &self,
        stamp: S,
        peer: NodeId,
        out: &mut Effects<M>,
    ) {
        let again = self.forwards.resend(peer);
        out.extend(again.into_iter().map(|(to, message)| send(to, (stamp, message))));
    }
}

fn send<S, M: From<(S, ClientMessage)>>(to: NodeId, message: (S, ClientMessage)) -> Effect<M> {
    Effect::Send { to, message: message.into(), after: Seq(0) }
}

/// Linearizable reads: asking the leader for a read index, and answering as the leader.
impl Node {
    /// Asks the leader for a read index: the log index that must be applied before the read is served. The
    /// read fails if no leader is known.
    pub fn ask_read_index<S, M: From<(S, ClientMessage)>>(
        &mut self,
        stamp: S,
        id: ReadId,
        out: &mut Effects<M>,
    ) {
        let Some(leader) = self.leader else { return out.push(Effect::ReadFailed(id)) };
        let message = ClientMessage::ReadIndex { token: self.reads.ask(id) };
        out.push(Effect::Send { to: leader, message: (stamp, message).into(), after: Seq(0) });
    }

    /// On the leader, answers a read that `node` has requested. `node` may be the leader itself.
    pub fn answer_read<S, M: From<(S, ClientMessage)>>(
        &self,
        stamp: S,
        (node, token): (NodeId, u64),
        index: Index,
        out: &mut Effects<M>,
    ) {
        if node == self.id() {
            return out.push(Effect::ReadReady { id: ReadId(token), index });
        }
        let message = ClientMessage::ReadIndexReply { token, index };
        out.push(Effect::Send { to: node, message: (stamp, message).into(), after: Seq(0) });
    }
}

/// Hashes the state that determines a node's future behaviour, except for its random generator. An exhaustive
/// search uses the hash to recognise states that it has already visited. The sequence numbers of writes are
/// hashed relative to the last durable write, because their absolute values only tell how many writes came
/// before.
impl Hash for Node {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.commit, self.leader, self.elapsed, self.timeout, self.unreachable, &self.lease).hash(state);
        (self.writes_before(self.seq), self.writes_before(self.meta_seq)).hash(state);
        (&self.reads, &self.forwards, &self.taken_forwards).hash(state);
    }
}
