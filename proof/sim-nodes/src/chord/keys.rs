//! The keys of a Chord node, and their transfer to other nodes.
//!
//! A node offers keys to another node and keeps them until they are acknowledged. It repeats an
//! unacknowledged offer a few times and then abandons it. The node also scans its keys periodically. A later
//! scan finds that the abandoned keys are outside the node's range, and offers them to whichever node is then
//! responsible for them.
//!
//! If a node receives a key that it is still offering, it removes the key from the offer. Otherwise a late
//! acknowledgement of that offer would make it delete the key that it has just received.

use std::collections::{BTreeMap, BTreeSet};

use quorate_chord::{Id, Peer};
use quorate_protocol::NodeId;

use super::message::HostMessage;

/// Ticks between two attempts to send an offer of keys to another node.
const RETRY_TICKS: u64 = 12;
const MAX_ATTEMPTS: u32 = 5;

#[derive(Debug)]
struct Offer {
    to: NodeId,
    keys: Vec<u64>,
    attempts: u32,
    next_attempt: u64,
}

/// The keys that a Chord node holds, and its offers to transfer keys to other nodes. See the [module](self).
#[derive(Debug, Default)]
pub struct Keys {
    pub held: BTreeSet<u64>,
    offers: BTreeMap<u64, Offer>,
    last_offer: u64,
}

impl Keys {
    pub fn new(held: BTreeSet<u64>) -> Self {
        Keys { held, ..Keys::default() }
    }

    /// Offers the keys of a range to the node that is responsible for it.
    pub fn offer_range(&mut self, from: Id, upto: Id, to: Peer, now: u64) {
        let keys: Vec<u64> = self.held.iter().copied().filter(|key| Id(*key).within(from, upto)).collect();
        self.offer(keys, to.node, now);
    }

    pub fn offer(&mut self, mut keys: Vec<u64>, to: NodeId, now: u64) {
        keys.retain(|key| !self.is_offered(*key));
        if !keys.is_empty() {
            self.last_offer += 1;
            self.offers.insert(self.last_offer, Offer { to, keys, attempts: 0, next_attempt: now });
        }
    }

    pub fn is_offered(&self, key: u64) -> bool {
        self.offers.values().any(|offer| offer.keys.contains(&key))
    }

    pub fn is_offered_to(&self, key: u64, to: NodeId) -> bool {
        self.offers.values().any(|offer| offer.to == to && offer.keys.contains(&key))
    }

    /// Returns the messages of the offers (transfers of keys to other nodes) that are due to be sent or
    /// repeated, and abandons offers that have used all their attempts.
    pub fn due(&mut self, now: u64) -> Vec<(NodeId, HostMessage)> {
        let mut due = Vec::new();
        for (number, offer) in self.offers.iter_mut().filter(|(_, offer)| offer.next_attempt <= now) {
            (offer.attempts, offer.next_attempt) = (offer.attempts + 1, now + RETRY_TICKS);
            if offer.attempts <= MAX_ATTEMPTS {
                due.push((offer.to, HostMessage::Keys { number: *number, keys: offer.keys.clone() }));
            }
        }
        self.offers.retain(|_, offer| offer.attempts <= MAX_ATTEMPTS && !offer.keys.is_empty());
        due
    }

    pub fn receive(&mut self, keys: &[u64]) {
        self.held.extend(keys);
        for offer in self.offers.values_mut() {
            offer.keys.retain(|key| !keys.contains(key));
        }
    }

    /// Deletes the keys of the transfer `number`, now that its receiver `from` has acknowledged them.
    pub fn acknowledged(&mut self, from: NodeId, number: u64) {
        if self.offers.get(&number).is_some_and(|offer| offer.to == from)
            && let Some(offer) = self.offers.remove(&number)
        {
            for key in offer.keys {
                self.held.remove(&key);
            }
        }
    }

    /// Deletes the keys of every transfer that has been offered to another node, without waiting for an
    /// acknowledgement. Only a planted bug does this.
    pub fn delete_offered(&mut self) {
        for offer in self.offers.values().filter(|offer| offer.attempts > 0) {
            for key in &offer.keys {
                self.held.remove(key);
            }
        }
        self.offers.retain(|_, offer| offer.attempts == 0);
    }
}
