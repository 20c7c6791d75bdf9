//! The learner, which finds out what is chosen.

use alloc::collections::{BTreeMap, BTreeSet};

use quorate_protocol::{Ballot, NodeId};

use crate::Message;
use crate::quorums::Quorums;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Learner<V> {
    /// The value proposed under each ballot, and the nodes that have accepted it. Acceptances under different
    /// ballots do not add up to a quorum, even for the same value: a later ballot could still choose another.
    accepted: BTreeMap<Ballot, (V, BTreeSet<NodeId>)>,
    chosen: Option<V>,
}

impl<V: Clone> Learner<V> {
    pub fn new() -> Self {
        Learner { accepted: BTreeMap::new(), chosen: None }
    }

    pub fn chosen(&self) -> Option<&V> {
        self.chosen.as_ref()
    }

    /// Counts an `Accepted` message from the acceptor `from`. Returns the value if this message completes a
    /// quorum for it, unless the learner already knew a chosen value.
    pub fn receive(&mut self, from: NodeId, message: &Message<V>, quorums: &impl Quorums) -> Option<&V> {
        let Message::Accepted(proposal) = message else { return None };
        let new = || (proposal.value.clone(), BTreeSet::new());
        let (value, nodes) = self.accepted.entry(proposal.ballot).or_insert_with(new);
        nodes.insert(from);
        if self.chosen.is_some() || !quorums.has_write_quorum(|node| nodes.contains(&node)) {
            return None;
        }
        self.chosen = Some(value.clone());
        self.chosen.as_ref()
    }
}
