//! Linearizable reads without writing to the log (ReadIndex; Raft §8; Ongaro's dissertation §6.4).
//!
//! A leader records its commit index, and confirms by a round of heartbeats that it still leads. Once its
//! state machine has applied up to the recorded index, it may serve every read that arrived before the round
//! began. The leader numbers these rounds of heartbeats. Only one round is in flight at a time, and reads
//! that arrive meanwhile share the next round. A follower asks its leader for the index and serves the read
//! itself.
//!
//! A follower identifies each such request by a number, its *token*. After every restart, its tokens count up
//! from a new random number. So a late reply to a request from before the restart is not mistaken for the
//! reply to a new request (etcd issue 20418 is about such a mix-up).
//!
//! Each protocol decides when a round of heartbeats may begin.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::contract::{Effect, Effects};
use crate::ids::{Index, NodeId, ReadId};

/// The maximum number of reads that wait at a leader. Further ones fail, and their hosts retry.
const MAX_WAITING: usize = 4096;

/// A read that waits at the leader: the node that requested it, and the token (request id) which that node
/// chose.
pub type PendingRead = (NodeId, u64);

#[derive(Clone, Debug, Default, Hash)]
pub struct LeaderReads {
    /// The reads that have arrived since the last round of heartbeats began.
    waiting: Vec<PendingRead>,
    /// The number of heartbeat rounds begun so far.
    round: u64,
    in_flight: Option<Round>,
}

#[derive(Clone, Debug, Hash)]
struct Round {
    number: u64,
    /// The commit index when the round of heartbeats began.
    index: Index,
    reads: Vec<PendingRead>,
}

impl LeaderReads {
    /// Returns the number of the last round of heartbeats.
    pub fn round(&self) -> u64 {
        self.round
    }

    pub fn next_round(&mut self) -> u64 {
        self.round += 1;
        self.round
    }

    /// Queues a read for the next round of heartbeats. Returns false if the queue is full; the read has then
    /// failed.
    #[must_use]
    pub fn queue(&mut self, read: PendingRead) -> bool {
        let has_room = self.waiting.len() < MAX_WAITING;
        if has_room {
            self.waiting.push(read);
        }
        has_room
    }

    /// Begins a round of heartbeats for the waiting reads, with `commit` as their read index. Returns false
    /// if no reads wait or a round is in flight.
    pub fn begin(&mut self, commit: Index) -> bool {
        let begins = !self.waiting.is_empty() && self.in_flight.is_none();
        if begins {
            let number = self.next_round();
            let reads = core::mem::take(&mut self.waiting);
            self.in_flight = Some(Round { number, index: commit, reads });
        }
        begins
    }

    /// Returns the number of the heartbeat round in flight.
    pub fn in_flight(&self) -> Option<u64> {
        self.in_flight.as_ref().map(|round| round.number)
    }

    /// Takes the read index and the reads of the heartbeat round in flight. Call this once a quorum has
    /// confirmed the round.
    pub fn take_in_flight(&mut self) -> Option<(Index, Vec<PendingRead>)> {
        self.in_flight.take().map(|round| (round.index, round.reads))
    }

    /// Drops all reads. The reads of node `own` fail at once; the other reads time out on the nodes that
    /// requested them.
    pub fn fail_all<M>(&mut self, own: NodeId, out: &mut Effects<M>) {
        let in_flight = self.in_flight.take().map(|round| round.reads).unwrap_or_default();
        let all = in_flight.into_iter().chain(core::mem::take(&mut self.waiting));
        out.extend(all.filter(|(node, _)| *node == own).map(|(_, id)| Effect::ReadFailed(ReadId(id))));
    }
}

/// A follower's reads that wait for a read index from the leader.
#[derive(Clone, Debug, Hash)]
pub struct FollowerReads {
    next_token: u64,
    /// Maps each request's token (id) to its read, and to the number of ticks for which the read has waited.
    asked: BTreeMap<u64, (ReadId, u32)>,
}

impl FollowerReads {
    /// Creates an empty set of reads. The first request gets the token (request id) `first_token + 1`.
    pub fn new(first_token: u64) -> Self {
        FollowerReads { next_token: first_token, asked: BTreeMap::new() }
    }

    /// Registers a read, and returns the token (id) of the request to send.
    pub fn ask(&mut self, id: ReadId) -> u64 {
        self.next_token = self.next_token.wrapping_add(1);
        self.asked.insert(self.next_token, (id, 0));
        self.next_token
    }

    /// Handles the leader's answer: the read, if it still waits, may be served once `index` is applied.
    pub fn answered<M>(&mut self, token: u64, index: Index, out: &mut Effects<M>) {
        let read = self.asked.remove(&token);
        out.extend(read.map(|(id, _)| Effect::ReadReady { id, index }));
    }

    /// Advances time by one tick, and fails the reads that have waited for `limit` ticks.
    pub fn tick<M>(&mut self, limit: u32, out: &mut Effects<M>) {
        self.asked.retain(|_, (id, waited)| {
            *waited += 1;
            if *waited >= limit {
                out.push(Effect::ReadFailed(*id));
            }
            *waited < limit
        });
    }

    pub fn fail_all<M>(&mut self, out: &mut Effects<M>) {
        out.extend(core::mem::take(&mut self.asked).into_values().map(|(id, _)| Effect::ReadFailed(id)));
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    /// Runs `act`, and returns the reads that it has ended. Each is a pair of the read's id and its read
    /// index; the index is `None` if the read failed.
    fn effects(act: impl FnOnce(&mut Effects<()>)) -> Vec<(u64, Option<u64>)> {
        let mut out = Effects::new();
        act(&mut out);
        let show = |effect: Effect<()>| match effect {
            Effect::ReadFailed(id) => (id.0, None),
            Effect::ReadReady { id, index } => (id.0, Some(index.0)),
            other => panic!("{other:?} is not an effect of a read"),
        };
        out.into_iter().map(show).collect()
    }

    #[test]
    fn reads_share_the_next_round_not_the_one_in_flight() {
        let mut reads = LeaderReads::default();
        assert!(!reads.begin(Index(4)) && reads.queue((NodeId(1), 7)) && reads.begin(Index(5)));
        assert_eq!((reads.in_flight(), reads.round()), (Some(1), 1));
        assert!(reads.queue((NodeId(2), 8)) && !reads.begin(Index(5)), "one is in flight");
        assert_eq!(reads.take_in_flight(), Some((Index(5), vec![(NodeId(1), 7)])));
        assert!(reads.take_in_flight().is_none() && reads.begin(Index(6)));
        assert!(reads.queue((NodeId(1), 9)));
        let failed = effects(|out| reads.fail_all(NodeId(1), out));
        assert_eq!(failed, [(9, None)], "other members retry theirs");
        assert!(reads.in_flight().is_none() && !reads.begin(Index(6)));
    }

    #[test]
    fn waiting_reads_are_bounded() {
        let mut reads = LeaderReads::default();
        assert!((0..MAX_WAITING as u64).all(|token| reads.queue((NodeId(1), token))));
        assert!(!reads.queue((NodeId(1), 0)));
    }

    #[test]
    fn a_read_is_answered_once_and_in_time() {
        let mut reads = FollowerReads::new(u64::MAX);
        let (first, second) = (reads.ask(ReadId(1)), reads.ask(ReadId(2)));
        assert_eq!(effects(|out| reads.answered(first, Index(5), out)), [(1, Some(5))]);
        assert_eq!(effects(|out| reads.answered(first, Index(5), out)), []);
        assert_eq!(effects(|out| reads.tick(2, out)), []);
        assert_eq!(effects(|out| reads.tick(2, out)), [(2, None)]);
        assert_eq!(effects(|out| reads.answered(second, Index(5), out)), []);
        reads.ask(ReadId(3));
        assert_eq!(effects(|out| reads.fail_all(out)), [(3, None)]);
        assert_eq!(effects(|out| reads.tick(1, out)), []);
    }
}
