//! Forwards proposals from a follower to its leader, so that each is proposed at most once.
//!
//! When a connection breaks, the messages in flight are lost. A client cannot resend a write, because it
//! might be applied twice. A node can resend, because it numbers its messages:
//!
//! * The sender's messages to one leadership (one leader in one round) form a *stream*. The sender numbers
//!   them from 1, and keeps each until it is acknowledged. It sends them again when the connection was lost,
//!   or when no acknowledgement comes for some heartbeat intervals.
//! * The leader takes (that is, proposes) the messages of a stream in order and without gaps, so it takes
//!   each only once. It acknowledges them together, once per heartbeat interval.
//! * The leader buffers a message that arrives out of order, for a short time. Otherwise a network that
//!   reorders would let only a few messages through with each retransmission.
//! * A node leads a round at most once. When its leadership has ended, it can take no more messages, but it
//!   still knows the last message that it took from each stream. The sender resends its oldest unacknowledged
//!   message, and the former leader replies with the number of that last message. The sender then forwards
//!   the remaining proposals to the next leader.
//! * A former leader that has restarted no longer knows which messages it took. The proposals that it may
//!   have taken are not proposed again: they may have been committed, and only the client can decide what to
//!   do.
//! * A former leader may answer much later, when clients have been told of a failure and have written newer
//!   values. So the host abandons the stream before it tells them.
//!
//! The alternative is a table of requests in the replicated state, with which any leader could recognise a
//! duplicate, even after a restart. But that would cost a record for every write, and etcd's snapshot format
//! has no place for such a table.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use bytes::Bytes;
use core::hash::{Hash, Hasher};

use crate::client::ClientMessage;
use crate::contract::{Config, DropReason};
use crate::ids::NodeId;

/// Forwarded proposals are sent again after this many heartbeat intervals without an acknowledgement.
const RETRY_HEARTBEATS: u32 = 3;

/// A retransmission after a timeout ([`RETRY_HEARTBEATS`]) carries at most this many times
/// `max_message_bytes` bytes. The limit does not apply after a lost connection, when all messages are resent.
const RETRY_MESSAGES: usize = 8;

/// After this many election timeouts, a forwarded message's proposals are no longer resent: their client has
/// given up.
const MAX_AGE_ELECTIONS: u32 = 6;

/// A leader buffers at most this many messages that have arrived out of order, from all senders together.
const MAX_BUFFERED_MESSAGES: usize = 256;

/// Identifies a `Forward` message, in which a follower passes proposals to the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ForwardId {
    /// The round of the leader to which the message is addressed.
    pub round: u64,
    /// Identifies the stream: the messages from one sender to one leader in one round. A sender uses a new id
    /// after a restart, and whenever the leader or the round changes.
    pub stream: u64,
    /// The message's sequence number within `stream`, starting at 1.
    pub number: u64,
}

fn total_bytes(proposals: &[Bytes]) -> usize {
    proposals.iter().map(Bytes::len).sum()
}

/// Tracks the proposals that this node has forwarded to a leader, until they are acknowledged.
#[derive(Clone, Debug)]
pub struct Forwards {
    next_stream: u64,
    /// One stream of forwarded messages for each pair of a leader and its round. The current one comes last.
    streams: VecDeque<Stream>,
    /// Bytes of proposals that are not acknowledged.
    bytes: usize,
    /// The current time, in ticks.
    now: u32,
}

/// The messages forwarded to one leader in one round.
#[derive(Clone, Debug)]
struct Stream {
    leader: NodeId,
    /// The id of the message most recently forwarded to `leader`.
    last: ForwardId,
    /// The unacknowledged messages, oldest first, each with the tick in which it was first sent.
    pending: VecDeque<(Vec<Bytes>, u32)>,
    /// Ticks since the last retransmission or acknowledgement.
    waited: u32,
    /// True if the stream's leader and round were still the current ones at the last tick.
    is_present: bool,
    /// The leader takes no more messages of this stream, because its leadership has ended.
    is_over: bool,
}

impl Stream {
    /// Returns the unacknowledged `Forward` messages, oldest first, up to `max_bytes` in total, but at least
    /// one.
    fn messages(&self, max_bytes: usize) -> impl Iterator<Item = (NodeId, ClientMessage)> {
        let first = self.last.number + 1 - self.pending.len() as u64;
        let mut bytes = 0;
        let numbered = (first..).zip(&self.pending).take_while(move |(number, (proposals, _))| {
            bytes += total_bytes(proposals);
            *number == first || bytes <= max_bytes
        });
        numbered.map(|(number, (proposals, _))| {
            let id = ForwardId { number, ..self.last };
            (self.leader, ClientMessage::Forward { id, proposals: proposals.clone() })
        })
    }
}

impl Forwards {
    /// Starts with no forwarded proposals. `first_stream` is the id of the first stream. It should differ at
    /// each start of a node, so that a leader does not mistake a new stream for one from before the restart.
    pub fn new(first_stream: u64) -> Self {
        Forwards { next_stream: first_stream, streams: VecDeque::new(), bytes: 0, now: 0 }
    }

    /// Returns the message that carries these proposals to the leader of a round.
    ///
    /// # Errors
    /// Returns the proposals and the reason if they cannot be forwarded now.
    pub fn send(
        &mut self,
        (leader, round): (NodeId, u64),
        proposals: Vec<Bytes>,
        config: &Config,
    ) -> Result<ClientMessage, (Vec<Bytes>, DropReason)> {
        if self.bytes > config.max_uncommitted_bytes {
            return Err((proposals, DropReason::Overloaded));
        }
        let now = self.now;
        let stream = self.stream_to(leader, round);
        if stream.is_over {
            return Err((proposals, DropReason::NoLeader));
        }
        stream.last.number += 1;
        stream.pending.push_back((proposals.clone(), now));
        let id = stream.last;
        self.bytes += total_bytes(&proposals);
        Ok(ClientMessage::Forward { id, proposals })
    }

    fn stream_to(&mut self, leader: NodeId, round: u64) -> &mut Stream {
        let is_present = |stream: &Stream| (stream.leader, stream.last.round) == (leader, round);
        if !self.streams.back().is_some_and(is_present) {
            self.streams.retain(|stream| !stream.pending.is_empty());
            let last = ForwardId { round, stream: self.next_stream, number: 0 };
            self.next_stream = self.next_stream.wrapping_add(1);
            let pending = VecDeque::new();
            self.streams.push_back(Stream {
                leader,
                last,
                pending,
                waited: 0,
                is_present: true,
                is_over: false,
            });
        }
        self.streams.back_mut().expect("there is at least this one")
    }

    /// Handles the reply of a current or former leader. That leader has proposed all messages up to `upto`;
    /// with `is_over`, it will accept no more. Returns the proposals that it has not proposed and never will.
    pub fn answered(&mut self, leader: NodeId, upto: ForwardId, is_over: bool) -> Vec<Bytes> {
        let is_meant = |stream: &&mut Stream| {
            (stream.leader, stream.last.round, stream.last.stream) == (leader, upto.round, upto.stream)
        };
        let Some(stream) = self.streams.iter_mut().find(is_meant) else { return Vec::new() };
        let before = stream.last.number - stream.pending.len() as u64;
        let taken = upto.number.saturating_sub(before).min(stream.pending.len() as u64) as usize;
        let taken_bytes: usize =
            stream.pending.drain(..taken).map(|(proposals, _)| total_bytes(&proposals)).sum();
        self.bytes -= taken_bytes;
        stream.waited = 0;
        if !is_over {
            return Vec::new();
        }
        stream.is_over = true;
        let rest: Vec<Bytes> = stream.pending.drain(..).flat_map(|(proposals, _)| proposals).collect();
        self.bytes -= total_bytes(&rest);
        rest
    }

    /// Forgets the streams to the given leaders. Their proposals are neither resent nor proposed again.
    pub fn abandon(&mut self, is_former: impl Fn(NodeId) -> bool) {
        self.streams.retain(|stream| !is_former(stream.leader));
        let pending = self.streams.iter().flat_map(|stream| &stream.pending);
        self.bytes = pending.map(|(proposals, _)| total_bytes(proposals)).sum();
    }

    /// Returns the `Forward` messages to resend to `peer` after the connection to it was lost or
    /// re-established.
    pub fn resend(&self, peer: NodeId) -> Vec<(NodeId, ClientMessage)> {
        let to_peer = self.streams.iter().filter(|stream| stream.leader == peer);
        to_peer.flat_map(|stream| stream.messages(if stream.is_present { usize::MAX } else { 0 })).collect()
    }

    /// Advances time by one tick, and returns the messages to resend. `present` is the current leader and its
    /// round.
    pub fn tick(&mut self, present: (Option<NodeId>, u64), config: &Config) -> Vec<(NodeId, ClientMessage)> {
        if self.streams.is_empty() {
            return Vec::new();
        }
        self.now = self.now.wrapping_add(1);
        self.expire_old(config.election_ticks * MAX_AGE_ELECTIONS);
        let mut again = Vec::new();
        for stream in self.streams.iter_mut().filter(|stream| !stream.pending.is_empty()) {
            let was_present = stream.is_present;
            stream.is_present = present == (Some(stream.leader), stream.last.round);
            stream.waited += 1;
            // Resend to a former leader more often, because there may be little time to get its answer: a
            // leader cannot answer while it transfers its leadership, and may shut down soon afterwards.
            let heartbeats = if stream.is_present { RETRY_HEARTBEATS } else { 1 };
            if was_present != stream.is_present || stream.waited >= heartbeats * config.heartbeat_ticks {
                stream.waited = 0;
                // Send only one message to a former leader (a limit of 0 bytes has that effect). Its reply
                // says which messages of the whole stream it has proposed.
                let max_bytes = if stream.is_present { RETRY_MESSAGES * config.max_message_bytes } else { 0 };
                again.extend(stream.messages(max_bytes));
            }
        }
        again
    }

    /// Drops the proposals of messages that are at least `max_age` ticks old. The empty messages are still
    /// sent, because the leader accepts no gap in the numbers of a stream.
    fn expire_old(&mut self, max_age: u32) {
        let now = self.now;
        for stream in &mut self.streams {
            let old = stream.pending.iter_mut().take_while(|(_, sent)| now.wrapping_sub(*sent) >= max_age);
            for (proposals, _) in old {
                self.bytes -= total_bytes(proposals);
                proposals.clear();
            }
        }
        let present = self.streams.back().map(|stream| stream.last);
        self.streams.retain(|stream| {
            Some(stream.last) == present || stream.pending.iter().any(|(proposals, _)| !proposals.is_empty())
        });
    }
}

/// Hashes the unacknowledged messages. Stream ids, message numbers and the clock are left out: they are mere
/// counters, which would make otherwise equal states look different.
impl Hash for Forwards {
    fn hash<H: Hasher>(&self, state: &mut H) {
        for stream in &self.streams {
            (stream.leader, stream.last.round, stream.is_over, &stream.pending).hash(state);
        }
    }
}

/// Records which forwarded messages this node has taken (proposed) in its current or last leadership.
#[derive(Clone, Debug, Default, Hash)]
pub struct TakenForwards {
    /// The last round that this node has led since it started; 0 for none.
    round: u64,
    /// The progress of each stream of forwarded proposals, by sender and stream id.
    streams: BTreeMap<(NodeId, u64), Taken>,
    /// The messages that wait for an earlier one, by sender, stream id and number.
    buffered: BTreeMap<(NodeId, u64, u64), Buffered>,
}

#[derive(Clone, Debug, Hash)]
struct Buffered {
    proposals: Vec<Bytes>,
    bytes: usize,
    /// Heartbeat intervals since the message arrived.
    age: u32,
}

#[derive(Clone, Debug, Default, Hash)]
struct Taken {
    /// The number of the last forwarded message whose proposals the leader has accepted.
    last: u64,
    is_acknowledged: bool,
    /// Bytes of forwarded proposals accepted since the last acknowledgement.
    bytes: usize,
}

impl TakenForwards {
    /// Records that this node leads `round`.
    pub fn lead(&mut self, round: u64) {
        if self.round != round {
            *self = TakenForwards { round, ..TakenForwards::default() };
        }
    }

    /// Frees the messages that have arrived out of order, when this node no longer leads.
    pub fn step_down(&mut self) {
        self.buffered.clear();
    }

    /// Handles proposals that another node has forwarded. `can_take` is `None` if this node does not lead,
    /// and `Some(false)` if it leads but accepts no proposals now. Returns whether the caller must propose
    /// them, and the reply to send, if any. If the result is `(false, None)`, the sender will resend the
    /// proposals.
    pub fn receive(
        &mut self,
        from: NodeId,
        id: ForwardId,
        proposals: &[Bytes],
        can_take: Option<bool>,
        config: &Config,
    ) -> (bool, Option<ClientMessage>) {
        if id.round != self.round {
            return (false, None);
        }
        let last = self.streams.get(&(from, id.stream)).map_or(0, |taken| taken.last);
        if can_take.is_none() || id.number <= last {
            let upto = ForwardId { number: last, ..id };
            return (false, Some(ClientMessage::ForwardReply { upto, is_over: can_take.is_none() }));
        }
        if can_take == Some(false) {
            return (false, None);
        }
        if id.number != last + 1 {
            self.buffer(from, id, proposals, config);
            return (false, None);
        }
        (true, self.take(from, id, proposals, config))
    }

    /// Records that the next message of a stream is taken. Returns an acknowledgement if one is due now.
    fn take(
        &mut self,
        from: NodeId,
        id: ForwardId,
        proposals: &[Bytes],
        config: &Config,
    ) -> Option<ClientMessage> {
        let taken = self.streams.entry((from, id.stream)).or_default();
        taken.last = id.number;
        taken.bytes += total_bytes(proposals);
        taken.is_acknowledged = taken.bytes >= config.max_message_bytes;
        let answer =
            taken.is_acknowledged.then_some(ClientMessage::ForwardReply { upto: id, is_over: false });
        if taken.is_acknowledged {
            taken.bytes = 0;
        }
        answer
    }

    /// Like [`Self::receive`], but also takes the buffered messages that follow this one without a gap.
    /// Returns the proposals that the caller must propose, and the reply to send, if any.
    pub fn receive_in_order(
        &mut self,
        from: NodeId,
        message: (ForwardId, Vec<Bytes>),
        can_take: Option<bool>,
        config: &Config,
    ) -> (Vec<Bytes>, Option<ClientMessage>) {
        let (mut id, mut taken) = message;
        let (is_taken, mut reply) = self.receive(from, id, &taken, can_take, config);
        if !is_taken {
            return (Vec::new(), reply);
        }
        while let Some((next, proposals)) = self.buffered_after(from, id) {
            reply = self.take(from, next, &proposals, config).or(reply);
            taken.extend(proposals);
            id = next;
        }
        (taken, reply)
    }

    fn buffer(&mut self, from: NodeId, id: ForwardId, proposals: &[Bytes], config: &Config) {
        let bytes = total_bytes(proposals);
        let total = bytes + self.buffered.values().map(|message| message.bytes).sum::<usize>();
        if self.buffered.len() < MAX_BUFFERED_MESSAGES && total <= config.max_uncommitted_bytes / 8 {
            let message = Buffered { proposals: proposals.to_vec(), bytes, age: 0 };
            self.buffered.insert((from, id.stream, id.number), message);
        }
    }

    /// Removes and returns the message that follows `id` in its stream, if it has arrived out of order.
    fn buffered_after(&mut self, from: NodeId, id: ForwardId) -> Option<(ForwardId, Vec<Bytes>)> {
        let number = id.number.checked_add(1)?;
        let message = self.buffered.remove(&(from, id.stream, number))?;
        Some((ForwardId { number, ..id }, message.proposals))
    }

    /// Returns an acknowledgement for each stream of forwarded proposals that awaits one. The leader calls
    /// this once per heartbeat interval.
    pub fn acknowledge(&mut self) -> Vec<(NodeId, ClientMessage)> {
        // A gap can be filled long after the clients of the messages behind it have given up. So a buffered
        // message expires after its sender's next retransmission.
        self.buffered.retain(|_, message| {
            message.age += 1;
            message.age <= RETRY_HEARTBEATS + 1
        });
        let round = self.round;
        let due = self.streams.iter_mut().filter(|(_, taken)| !taken.is_acknowledged);
        let acknowledge = |(&(from, stream), taken): (&(NodeId, u64), &mut Taken)| {
            (taken.is_acknowledged, taken.bytes) = (true, 0);
            let upto = ForwardId { round, stream, number: taken.last };
            (from, ClientMessage::ForwardReply { upto, is_over: false })
        };
        due.map(acknowledge).collect()
    }
}

#[cfg(test)]
#[path = "forward_tests.rs"]
mod tests;
