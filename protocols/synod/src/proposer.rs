//! The proposer. It begins a ballot, and collects the acceptors' promises. If any of them report an accepted
//! value, it proposes the value with the greatest ballot. Otherwise it proposes its own value.

use alloc::collections::BTreeSet;
use core::marker::PhantomData;

use quorate_protocol::{Ballot, NodeId};

use crate::quorums::Quorums;
use crate::rules::{Paper, Rules};
use crate::{AfterSave, Message, Proposal};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Phase<V> {
    Idle,
    /// Phase 1. `promised` holds the acceptors that have promised. Each promise may report an accepted
    /// proposal; `reported` is the one with the greatest ballot.
    Preparing {
        promised: BTreeSet<NodeId>,
        reported: Option<Proposal<V>>,
    },
    /// Phase 2: the proposer has asked the acceptors to accept this value.
    Proposing(V),
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Proposer<V, R = Paper> {
    node: NodeId,
    wanted: V,
    /// The last round begun. It must be durable: a proposer that reused a round after a restart could propose
    /// two values under one ballot.
    round: u64,
    /// The greatest round seen.
    seen: u64,
    phase: Phase<V>,
    rules: PhantomData<R>,
}

impl<V: Clone, R> Clone for Proposer<V, R> {
    fn clone(&self) -> Self {
        Proposer {
            node: self.node,
            wanted: self.wanted.clone(),
            round: self.round,
            seen: self.seen,
            phase: self.phase.clone(),
            rules: PhantomData,
        }
    }
}

impl<V: Clone + Ord, R: Rules> Proposer<V, R> {
    /// Creates a proposer. `round` is the last round begun before a restart; 0 for none.
    pub fn new(node: NodeId, wanted: V, round: u64) -> Self {
        Proposer { node, wanted, round, seen: round, phase: Phase::Idle, rules: PhantomData }
    }

    /// Returns the last round that this proposer has begun. The host must store it durably.
    pub fn round(&self) -> u64 {
        self.round
    }

    /// Returns the greatest round seen: the next ballot is greater.
    pub fn seen(&self) -> u64 {
        self.seen
    }

    /// Returns the ballot last begun.
    pub fn ballot(&self) -> Ballot {
        Ballot { round: self.round, node: self.node }
    }

    /// Begins a ballot greater than any seen. Returns `None` if the round number would overflow.
    pub fn begin(&mut self) -> Option<AfterSave<V>> {
        self.round = self.seen.checked_add(1)?;
        self.seen = self.round;
        self.phase = Phase::Preparing { promised: BTreeSet::new(), reported: None };
        Some(AfterSave(Message::Prepare(self.ballot())))
    }

    /// Handles an acceptor's reply. Returns the `Accept` message to send once a quorum has promised.
    pub fn receive(
        &mut self,
        from: NodeId,
        message: &Message<V>,
        quorums: &impl Quorums,
    ) -> Option<Message<V>> {
        let own = self.ballot();
        match message {
            Message::Refused { promised } if *promised > own => {
                self.seen = self.seen.max(promised.round);
                self.phase = Phase::Idle;
                None
            }
            Message::Promise { ballot, accepted } if *ballot == own => {
                let Phase::Preparing { promised, reported } = &mut self.phase else { return None };
                promised.insert(from);
                if let Some(other) = accepted.as_ref().filter(|_| R::is_bound_by_reports())
                    && reported.as_ref().is_none_or(|known| {
                        R::outranks((other.ballot, &other.value), (known.ballot, &known.value))
                    })
                {
                    *reported = Some(other.clone());
                }
                if !quorums.has_election_quorum(|node| promised.contains(&node)) {
                    return None;
                }
                let value = reported.take().map_or_else(|| self.wanted.clone(), |proposal| proposal.value);
                self.phase = Phase::Proposing(value.clone());
                Some(Message::Accept(Proposal { ballot: own, value }))
            }
            _ => None,
        }
    }

    /// Returns the proposal of the last ballot begun, if there is one, so that the caller can resend it after
    /// a possible loss.
    pub fn proposal(&self) -> Option<Message<V>> {
        match &self.phase {
            Phase::Proposing(value) => {
                Some(Message::Accept(Proposal { ballot: self.ballot(), value: value.clone() }))
            }
            _ => None,
        }
    }
}
