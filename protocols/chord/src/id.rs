//! Identifiers on a circle.

use alloc::vec::Vec;

use quorate_protocol::{NodeId, layout};

/// The position of a key or a node on a circle of 2^64 points. The host computes it by hashing the key or the
/// node's address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id(pub u64);

impl Id {
    /// Returns the distance from this identifier to `to`, clockwise (towards greater numbers).
    pub fn distance(self, to: Id) -> u64 {
        to.0.wrapping_sub(self.0)
    }

    /// Returns true if this identifier is strictly between `from` and `to`, clockwise. If the two are equal,
    /// the interval is the whole circle except that point.
    pub fn between(self, from: Id, to: Id) -> bool {
        let (here, there) = (from.distance(self), from.distance(to));
        here != 0 && (there == 0 || here < there)
    }

    /// Returns true if this identifier lies in the clockwise interval `(from, upto]`. If `from` equals
    /// `upto`, the interval is the whole circle.
    pub fn within(self, from: Id, upto: Id) -> bool {
        self == upto || self.between(from, upto)
    }
}

/// A node and its position on the ring.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Peer {
    pub id: Id,
    /// The node's address.
    pub node: NodeId,
}

layout!(struct Id { 0 });
layout!(struct Peer { id, node });

/// Builds the successor list of the node at `own` from `peers`. Whatever `peers` contains, the list is in
/// ring order starting after `own`, ends before it would reach `own` again, and has at most `limit` entries.
pub(crate) fn successors(own: Id, peers: impl IntoIterator<Item = Peer>, limit: usize) -> Vec<Peer> {
    let mut list: Vec<Peer> = Vec::new();
    for peer in peers {
        let after = list.last().map_or(own, |last| last.id);
        if list.len() == limit || !peer.id.between(after, own) {
            break;
        }
        list.push(peer);
    }
    list
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn between_goes_round() {
        let [a, b, c] = [Id(u64::MAX - 1), Id(3), Id(9)];
        assert!(b.between(a, c) && c.between(b, a) && a.between(c, b));
        assert!(!b.between(c, a) && !a.between(a, c) && !c.between(a, c));
        assert!(c.within(a, c) && !a.within(a, c) && b.within(c, c) && c.within(c, c));
        assert!(b.between(c, c) && !c.between(c, c));
    }

    #[test]
    fn a_list_is_in_order_and_stops_before_its_owner() {
        let peer = |id| Peer { id: Id(id), node: NodeId(id) };
        let list = |peers: &[u64]| -> Vec<u64> {
            successors(Id(50), peers.iter().map(|id| peer(*id)), 3).iter().map(|peer| peer.id.0).collect()
        };
        assert_eq!(list(&[60, 70, 10, 20]), [60, 70, 10]);
        assert_eq!(list(&[60, 50, 70]), [60]);
        assert_eq!(list(&[60, 55, 70]), [60]);
        assert_eq!(list(&[10, 60]), [10]);
        assert!(list(&[50]).is_empty());
    }
}
