//! The acceptor, which holds all durable state of Paxos except the proposers' rounds.

use core::marker::PhantomData;

use quorate_protocol::Ballot;

use crate::rules::{Paper, Rules};
use crate::{AfterSave, Message, Proposal};

/// An acceptor. Its whole state must be on disk before any answer is sent.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Acceptor<V, R = Paper> {
    promised: Ballot,
    accepted: Option<Proposal<V>>,
    rules: PhantomData<R>,
}

impl<V: Clone, R> Clone for Acceptor<V, R> {
    fn clone(&self) -> Self {
        Acceptor { promised: self.promised, accepted: self.accepted.clone(), rules: PhantomData }
    }
}

impl<V, R> Default for Acceptor<V, R> {
    fn default() -> Self {
        Acceptor { promised: Ballot::default(), accepted: None, rules: PhantomData }
    }
}

impl<V: Clone, R: Rules> Acceptor<V, R> {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn promised(&self) -> Ballot {
        self.promised
    }

    /// Returns the last proposal accepted, which is the one of the greatest ballot.
    pub fn accepted(&self) -> Option<&Proposal<V>> {
        self.accepted.as_ref()
    }

    /// Handles a message, and returns the answer, if any. A repeated `Prepare` for the promised ballot is
    /// answered again, because the first answer may have been lost.
    pub fn receive(&mut self, message: &Message<V>) -> Option<AfterSave<V>> {
        match message {
            Message::Prepare(ballot) => {
                if *ballot != self.promised && !R::may_promise(self.promised, *ballot) {
                    return Some(self.refuse());
                }
                self.promised = self.promised.max(*ballot);
                Some(AfterSave(Message::Promise { ballot: *ballot, accepted: self.accepted.clone() }))
            }
            Message::Accept(proposal) => {
                if !R::may_accept(self.promised, proposal.ballot) {
                    return Some(self.refuse());
                }
                self.promised = self.promised.max(proposal.ballot);
                self.accepted = Some(proposal.clone());
                Some(AfterSave(Message::Accepted(proposal.clone())))
            }
            _ => None,
        }
    }

    fn refuse(&self) -> AfterSave<V> {
        AfterSave(Message::Refused { promised: self.promised })
    }
}
