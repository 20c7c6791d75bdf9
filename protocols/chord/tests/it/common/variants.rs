//! Variants of Chord's rules. Each variant breaks one rule.

use quorate_chord::Rules;

macro_rules! variant {
    ($(#[$doc:meta])* $name:ident, $rule:ident) => {
        $(#[$doc])*
        #[derive(Clone, Debug)]
        pub struct $name;

        impl Rules for $name {
            fn $rule() -> bool {
                false
            }
        }
    };
}

variant!(
    /// Adopts a nearer successor without first querying whether it is alive.
    Unheard,
    hears_first
);
variant!(
    /// Joins as in the paper of 2001.
    OriginalJoin,
    joins_whole
);
variant!(
    /// Returns the predecessor as owner.
    PredecessorOwns,
    owner_is_successor
);
variant!(
    /// Looks up by successors alone.
    WalksTheRing,
    uses_fingers
);
