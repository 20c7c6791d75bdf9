//! Chord's rules, one method each.
//!
//! They are separate from the implementation for two reasons. First, a reader finds them in one place, each
//! with its source in the literature. Second, a simulator can run the same code with one rule broken, to
//! prove that its checkers notice the mistake, and to measure what the mistake costs. Production runs
//! [`Corrected`], which overrides nothing.

/// The default methods are the rules of Zave and of the journal version of the Chord paper (TON). Overriding
/// a method gives either a variant that is known to be wrong, or the behaviour of the original protocol of
/// 2001.
pub trait Rules {
    /// A node adopts a neighbour only after that neighbour has answered. Learning of the neighbour from a
    /// third node is not enough, since the neighbour may have died meanwhile (Zave: StabilizeFromPredecessor
    /// queries first).
    fn hears_first() -> bool {
        true
    }

    /// A joining node copies the whole successor list of its predecessor-to-be before any node refers to it.
    /// In the original protocol (§4.4, figure 7) the joining node knows only one successor, and is cut off if
    /// that successor dies.
    fn joins_whole() -> bool {
        true
    }

    /// "Key k is assigned to the first node whose identifier is equal to or follows k" (§4.2): the successor.
    /// Many textbook programs return the node at which the search ended, the predecessor.
    fn owner_is_successor() -> bool {
        true
    }

    /// A lookup uses fingers (§4.3), and so takes O(log N) steps; with successors alone it walks the ring.
    fn uses_fingers() -> bool {
        true
    }

    /// A lookup may also use the successor list (TON §IV.E.3: "in the finger table and the successor list").
    /// The paper of 2001 uses fingers alone.
    fn uses_successors() -> bool {
        true
    }

    /// A node answers a lookup of a key that it owns without asking other nodes. In the paper, find_successor
    /// (figure 4) goes around the ring for such a key.
    fn knows_its_keys() -> bool {
        true
    }

    /// If a queried node is dead, a lookup tries the next candidate. In the paper's experiment on churn, such
    /// a lookup fails instead (§6.5: "the simulator does not retry queries").
    fn tries_others() -> bool {
        true
    }

    /// A member of an [overlay](crate::overlay) keeps greeting its seeds, and merges its ring with theirs. In
    /// the papers, the rings that a partition leaves behind stay apart.
    fn merges_rings() -> bool {
        true
    }
}

/// The rules of Chord as corrected by Zave, with no planted bug.
#[derive(Clone, Copy, Debug, Default)]
pub struct Corrected;

impl Rules for Corrected {}
