//! The finger table: a node's shortcuts across the ring, which speed up lookups.
//!
//! Source: the Chord paper, §4.3, definition 1. The i-th finger is the successor of the node's own identifier
//! plus 2^i, for i from 0 to 63.

use alloc::vec::Vec;

use crate::id::{Id, Peer};

/// The number of fingers (routing table entries), for identifiers of 64 bits.
pub(crate) const FINGERS: u8 = 64;

/// A node's fingers.
///
/// Invariant: each finger points to a node other than this one. `fix_finger` refreshes the fingers
/// periodically.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fingers {
    /// The fingers, run-length encoded. A run consists of consecutive fingers that point to the same node.
    /// Each item holds the number of a run's first finger, and that node. With N nodes there are about log₂ N
    /// runs.
    runs: Vec<(u8, Option<Peer>)>,
    /// The number of the finger to refresh next.
    next: u8,
}

/// Returns the *start* of finger `number`: `own` plus 2^`number`. The finger points to the start's successor.
pub(crate) fn start(own: Id, number: u8) -> Id {
    Id(own.0.wrapping_add(1 << number))
}

impl Fingers {
    /// Builds the finger table of the node `own` in a ring of `members`, which are sorted by identifier.
    pub fn of(own: Id, members: &[Peer]) -> Self {
        let mut fingers = Fingers::default();
        for number in 0..FINGERS {
            let from = start(own, number);
            let at = members.partition_point(|peer| peer.id < from);
            let peer = members.get(at).or(members.first()).filter(|peer| peer.id != own).copied();
            fingers.push(number, peer);
        }
        fingers
    }

    fn push(&mut self, number: u8, peer: Option<Peer>) {
        if self.runs.last().is_none_or(|(_, last)| *last != peer) {
            self.runs.push((number, peer));
        }
    }

    /// Returns all fingers in order, starting with finger 0.
    pub fn iter(&self) -> impl Iterator<Item = Option<Peer>> {
        let ends = self.runs.iter().skip(1).map(|(number, _)| *number).chain([FINGERS]);
        self.runs
            .iter()
            .zip(ends)
            .flat_map(|((from, peer), end)| core::iter::repeat_n(*peer, usize::from(end - from)))
            .chain(core::iter::repeat(None))
            .take(usize::from(FINGERS))
    }

    /// Returns the distinct nodes that the fingers point to, in ring order.
    pub fn peers(&self) -> impl DoubleEndedIterator<Item = Peer> {
        self.runs.iter().filter_map(|(_, peer)| *peer)
    }

    /// Returns the number of the finger (routing table entry) to refresh next. Successive calls cycle through
    /// the fingers from `first` to the last.
    pub fn take_next(&mut self, first: u8) -> u8 {
        let number = if self.next < first || self.next >= FINGERS { first } else { self.next };
        self.next = number + 1;
        number
    }

    /// Points finger `number` to `peer`. Every later finger whose start (`own` plus 2^i) is at or before
    /// `peer` is pointed to `peer` too. If `peer` is this node, finger `number` is cleared instead.
    pub fn set(&mut self, own: Id, number: u8, peer: Peer) {
        let reaches = |other: u8| other >= number && start(own, other).within(own, peer.id);
        let peer_is_other = peer.id != own;
        let all: Vec<Option<Peer>> = self.iter().collect();
        self.runs.clear();
        for (other, known) in (0..FINGERS).zip(all) {
            let found = other == number || (peer_is_other && reaches(other));
            self.push(other, if found { peer_is_other.then_some(peer) } else { known });
        }
    }

    /// Removes a dead node from all fingers.
    pub fn forget(&mut self, peer: Peer) {
        if self.runs.iter().any(|(_, known)| *known == Some(peer)) {
            let runs = core::mem::take(&mut self.runs);
            runs.into_iter()
                .for_each(|(number, known)| self.push(number, known.filter(|known| *known != peer)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::NodeId;

    fn peer(id: u64) -> Peer {
        Peer { id: Id(id), node: NodeId(id) }
    }

    #[test]
    fn fingers_are_the_successors_of_powers_of_two() {
        // Figure 3 (b) of the Chord paper: nodes 0, 1 and 3 on a circle of eight positions. The test uses the
        // same identifiers, but its circle has 2^64 positions.
        let members = [peer(0), peer(1), peer(3)];
        let of = |own| Fingers::of(Id(own), &members).iter().map(|peer| peer.map(|peer| peer.id.0)).collect();
        let zero: Vec<Option<u64>> = of(0);
        assert_eq!(zero[..3], [Some(1), Some(3), None], "the last leads back to the node itself");
        let one: Vec<Option<u64>> = of(1);
        assert_eq!(one[..3], [Some(3), Some(3), Some(0)]);
        let three: Vec<Option<u64>> = of(3);
        assert_eq!((three.len(), three[0], three[63]), (64, Some(0), Some(0)));
    }

    #[test]
    fn a_found_successor_sets_all_fingers_before_it() {
        let mut fingers = Fingers::default();
        fingers.set(Id(0), 2, peer(17));
        let known: Vec<usize> =
            fingers.iter().enumerate().filter(|(_, peer)| peer.is_some()).map(|(at, _)| at).collect();
        assert_eq!(known, [2, 3, 4], "4, 8 and 16 are before 17");
        fingers.set(Id(0), 3, peer(9));
        assert_eq!(fingers.iter().nth(2), Some(Some(peer(17))));
        assert_eq!(fingers.iter().nth(3), Some(Some(peer(9))));
        assert_eq!(fingers.iter().nth(4), Some(Some(peer(17))));
        fingers.forget(peer(9));
        assert_eq!(fingers.iter().nth(3), Some(None));
        assert_eq!(fingers.iter().count(), 64);
    }
}
