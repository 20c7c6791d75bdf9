//! Holds back messages until the disk writes that they depend on are durable.
//!
//! No other code enforces this rule, so a host passes every [`Effect::Send`](crate::Effect::Send) through the
//! outbox. Messages to one receiver keep their order, except that a message that need not wait may overtake
//! waiting messages.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::ids::{NodeId, Seq};

/// Holds messages until the write they wait for is durable.
#[derive(Clone, Debug)]
pub struct Outbox<M> {
    durable: Seq,
    waiting: VecDeque<(Seq, NodeId, M)>,
}

impl<M> Default for Outbox<M> {
    fn default() -> Self {
        Outbox { durable: Seq(0), waiting: VecDeque::new() }
    }
}

impl<M> Outbox<M> {
    /// Holds a message until the write `after` is durable, or returns it if that write is durable already.
    #[must_use = "a returned message must be sent now"]
    pub fn put(&mut self, to: NodeId, message: M, after: Seq) -> Option<(NodeId, M)> {
        if after <= self.durable {
            return Some((to, message));
        }
        self.waiting.push_back((after, to, message));
        None
    }

    /// Records that every write up to `seq` is durable. Returns the messages that waited for them.
    pub fn durable(&mut self, seq: Seq) -> Vec<(NodeId, M)> {
        assert!(seq >= self.durable, "durability is reported in order");
        self.durable = seq;
        let mut ready = Vec::new();
        let mut kept = VecDeque::new();
        // In practice the messages to release are at the front of the queue, because later messages wait for
        // later writes. This loop does not rely on that, and checks every message.
        for (after, to, message) in self.waiting.drain(..) {
            match after <= seq {
                true => ready.push((to, message)),
                false => kept.push_back((after, to, message)),
            }
        }
        self.waiting = kept;
        ready
    }

    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_message_leaves_before_its_write() {
        let mut outbox = Outbox::default();
        assert_eq!(outbox.put(NodeId(1), "now", Seq(0)), Some((NodeId(1), "now")));
        assert_eq!(outbox.put(NodeId(1), "a", Seq(2)), None);
        assert_eq!(outbox.put(NodeId(2), "b", Seq(3)), None);
        assert_eq!(outbox.durable(Seq(1)), []);
        assert_eq!(outbox.durable(Seq(2)), [(NodeId(1), "a")]);
        assert_eq!(outbox.put(NodeId(1), "c", Seq(2)), Some((NodeId(1), "c")));
        assert_eq!(outbox.durable(Seq(7)), [(NodeId(2), "b")]);
        assert!(outbox.is_empty());
    }
}
