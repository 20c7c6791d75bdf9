//! The bugs that are planted in the mirror's core.

use quorate_mirror::{Correct, Rules};
use quorate_sim_base::plant::{Plant, is_planted};

/// The correct rules, except for the one that a planted bug breaks.
#[derive(Clone, Debug)]
pub struct Planted;

impl quorate_chord::Rules for Planted {
    fn merges_rings() -> bool {
        Correct::merges_rings() && !is_planted(Plant::RingsNeverMeet)
    }
}

impl Rules for Planted {
    fn claims_expire() -> bool {
        Correct::claims_expire() && !is_planted(Plant::ClaimNeverExpires)
    }

    fn grants_one_claim() -> bool {
        Correct::grants_one_claim() && !is_planted(Plant::ClaimForEveryWaiter)
    }

    fn verifies_before_last_piece() -> bool {
        Correct::verifies_before_last_piece() && !is_planted(Plant::LastPieceBeforeDigest)
    }

    fn spares_pieces_in_use() -> bool {
        Correct::spares_pieces_in_use() && !is_planted(Plant::PieceInUseEvicted)
    }

    fn newer_record_wins() -> bool {
        Correct::newer_record_wins() && !is_planted(Plant::OlderRecordWins)
    }
}
