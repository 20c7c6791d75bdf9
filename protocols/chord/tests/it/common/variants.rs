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
    /// A joining node knows only one successor, as in the Chord paper of 2001.
    OriginalJoin,
    joins_whole
);
variant!(
    /// A lookup names the key's predecessor as the owner, instead of the key's successor.
    PredecessorOwns,
    owner_is_successor
);
variant!(
    /// Lookups follow successors only, and use no fingers.
    WalksTheRing,
    uses_fingers
);
