//! Chord with a planted bug, which breaks one of the protocol's rules.

use quorate_chord::Rules;

use super::{Plant, is_planted};

pub use quorate_chord::Corrected;

/// Chord's rules as corrected by Zave, except for the one that the planted bug breaks.
#[derive(Clone, Debug)]
pub struct Broken;

impl Rules for Broken {
    fn hears_first() -> bool {
        !is_planted(Plant::UnheardPointer)
    }

    fn joins_whole() -> bool {
        !is_planted(Plant::OriginalJoin)
    }

    fn owner_is_successor() -> bool {
        !is_planted(Plant::PredecessorOwns)
    }
}
