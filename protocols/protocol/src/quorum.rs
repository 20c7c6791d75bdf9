//! Quorums of one set of voters. A core uses them through [`Membership`](crate::Membership), which holds two
//! such sets, the old and the new, during a membership change.

use alloc::vec::Vec;

use crate::ids::NodeId;

/// The voters of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Voters(Vec<NodeId>);

impl Voters {
    pub fn new(mut nodes: Vec<NodeId>) -> Self {
        nodes.sort_unstable();
        nodes.dedup();
        Voters(nodes)
    }

    pub fn nodes(&self) -> &[NodeId] {
        &self.0
    }

    pub fn contains(&self, node: NodeId) -> bool {
        self.0.binary_search(&node).is_ok()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the size of a majority.
    pub fn quorum(&self) -> usize {
        self.0.len() / 2 + 1
    }

    /// Returns true if `holds` is true for a majority of the voters.
    pub fn has_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        self.has_at_least(self.quorum(), holds)
    }

    /// Returns how many voters must accept a value. If `write` is 0, that is a majority. Otherwise it is
    /// `write`, capped at the number of voters.
    pub fn write_quorum(&self, write: u32) -> usize {
        match write {
            0 => self.quorum(),
            _ => (write as usize).min(self.0.len().max(1)),
        }
    }

    /// Returns how many votes a candidate needs to become leader: enough that these voters intersect every
    /// write quorum. Two election quorums need not intersect each other (Howard, Malkhi and Spiegelman,
    /// "Flexible Paxos", 2016). If `write` is 0, returns a majority.
    pub fn election_quorum(&self, write: u32) -> usize {
        match write {
            0 => self.quorum(),
            _ => self.0.len() + 1 - self.write_quorum(write).min(self.0.len()),
        }
    }

    /// Returns true if `holds` is true for at least `count` voters.
    pub fn has_at_least(&self, count: usize, holds: impl Fn(NodeId) -> bool) -> bool {
        self.0.iter().filter(|&&node| holds(node)).count() >= count
    }

    /// Returns the largest value that a majority of the voters has reached or exceeded. `value` gives each
    /// voter's value. Returns `None` if there are no voters.
    pub fn reached<T: Ord>(&self, value: impl Fn(NodeId) -> T) -> Option<T> {
        let mut values: Vec<T> = self.0.iter().map(|&node| value(node)).collect();
        values.sort_unstable();
        let at = values.len().checked_sub(self.quorum())?;
        Some(values.swap_remove(at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    /// Checks that `Voters::reached` returns the greatest value that a majority has reached, as found by
    /// brute force.
    #[test]
    fn reached_is_what_a_quorum_has() {
        let mut random = Random::new(3);
        for _ in 0..2_000 {
            let n = random.between(1, 8);
            let values: Vec<u64> = (0..n).map(|_| random.below(6)).collect();
            let voters = Voters::new((0..n).map(|i| NodeId(i + 1)).collect());
            let of = |node: NodeId| values[node.0 as usize - 1];
            let naive = (0..6)
                .filter(|&v| values.iter().filter(|&&x| x >= v).count() > values.len() / 2)
                .max()
                .expect("all have reached 0");
            assert_eq!(voters.reached(of), Some(naive), "{values:?}");
            assert!(voters.has_quorum(|node| of(node) >= naive));
            assert!(!voters.has_quorum(|node| of(node) > naive));
        }
    }
}
