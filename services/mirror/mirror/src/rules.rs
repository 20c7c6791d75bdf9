//! The rules that a node follows, one method each.
//!
//! A simulator runs the same code with one rule broken, to show that its checks notice the mistake.
//! Production runs [`Correct`], which overrides nothing.

pub trait Rules: quorate_chord::Rules {
    /// A claim ends when its owner is silent. Otherwise the readers of a piece wait for a dead node.
    fn claims_expire() -> bool {
        true
    }

    /// A home grants one claim for a piece. Otherwise every waiter goes to the origin.
    fn grants_one_claim() -> bool {
        true
    }

    /// A file's last piece is sent only after the digest has been checked. Otherwise a client could complete
    /// the download of a wrong file.
    fn verifies_before_last_piece() -> bool {
        true
    }

    /// Eviction spares the pieces that are in use. Otherwise the host is told to send a deleted piece.
    fn spares_pieces_in_use() -> bool {
        true
    }

    /// A record replaces only an older one. Otherwise the one that arrives last wins.
    fn newer_record_wins() -> bool {
        true
    }
}

/// The rules used in production, without any planted bug.
#[derive(Clone, Copy, Debug, Default)]
pub struct Correct;

impl quorate_chord::Rules for Correct {}
impl Rules for Correct {}
