//! The datagrams between nodes, and their encodings.

use alloc::vec::Vec;
use core::net::SocketAddr;

use quorate_chord::overlay;
use quorate_protocol::codec::{Malformed, Reader};
use quorate_protocol::layout;

use crate::{Digest, FileId, MAX_VALUE_BYTES, Name, Piece, Record, RequestId};

/// No message that a node sends has a longer encoding.
pub const MAX_MESSAGE_BYTES: usize = 1150;
pub(crate) const PIECES_PER_MESSAGE: usize = 30;
pub(crate) const NODES_PER_MESSAGE: usize = 56;
pub(crate) const RECORDS_PER_MESSAGE: usize = 12;
/// See [`Message::Copying`]. Unlike a verdict, this lets the writer send the record again later.
pub(crate) const CANNOT_WRITE: u64 = u64::MAX;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    Ring(overlay::Message),
    Ping,
    Pong,

    /// Waiter to home: I need this piece. `serial` grows whenever `stance` changes, and `fetched` counts the
    /// bytes that the waiter has fetched from the origin.
    Want {
        piece: Piece,
        serial: u64,
        fetched: u32,
        stance: Stance,
    },
    /// Waiter to home: the piece is no longer needed.
    Withdraw {
        piece: Piece,
    },
    /// Home to waiter: the want is noted, and the claim's owner has fetched this many bytes. It is 0 if
    /// there is no fetch that the waiter may hedge, and at least 1 otherwise.
    Wait {
        piece: Piece,
        fetched: u32,
    },
    /// Home to waiter: fetch the piece from the origin, if `serial` is still that of your latest `Want`.
    Grant {
        piece: Piece,
        serial: u64,
    },
    /// Home to waiter: pull the piece from this holder.
    Take {
        piece: Piece,
        holder: SocketAddr,
    },
    /// Holder to home: these pieces are cached here.
    Have {
        pieces: Vec<Piece>,
    },
    /// Former holder to home: the piece is not cached here.
    Gone {
        piece: Piece,
    },
    /// Home to holder: somebody waits. A scarce piece is one that nobody else has or offers.
    Wanted {
        piece: Piece,
        is_scarce: bool,
    },
    /// Home to holder: nobody takes the offer.
    Unwanted {
        piece: Piece,
    },
    /// To the home: the holder has a slot for the piece. A waiter gives an offer back with this message too.
    Offer {
        piece: Piece,
        holder: SocketAddr,
    },
    /// Reader to holder: you are much slower than the others.
    Slow,
    /// Holder to home: I upload slowly, so the origin may be the better source of this piece.
    Strained {
        piece: Piece,
    },
    /// To a holder: delete this file. It had a wrong digest, or is purged.
    Doubt {
        file: FileId,
    },
    /// The reply to `Doubt`: these machines are or were my neighbours, and may have the file too.
    Neighbours {
        file: FileId,
        nodes: Vec<SocketAddr>,
    },
    /// An operator has declared these machines gone for good.
    Forget {
        nodes: Vec<SocketAddr>,
    },

    /// To a keeper: copy these values from me.
    Replicate {
        records: Vec<Record>,
        reason: Reason,
    },
    /// From a keeper: its verdicts on these records. If the keeper has a newer record than the one it was
    /// sent, it names the newer one. It also sends this message to the supplier of a value when that value is
    /// replaced.
    Verdicts {
        verdicts: Vec<(Record, Verdict)>,
    },
    /// Keeper to writer: I have this many bytes of the value so far; or `u64::MAX`: I cannot write it now.
    Copying {
        name: Name,
        bytes: u64,
    },
    /// To a keeper: which value does this name have?
    Ask {
        request: RequestId,
        name: Name,
    },
    /// A keeper's reply to `Ask`. It includes a record only if the keeper has that record's whole value.
    Answer {
        request: RequestId,
        name: Name,
        record: Option<Record>,
    },
}

impl Message {
    /// Returns true if the message shows that its sender has lately heard its receiver.
    pub(crate) fn is_answer(&self) -> bool {
        use Message::{Answer, Copying, Gone, Offer, Pong, Verdicts, Wait};
        matches!(
            self,
            Pong | Wait { .. }
                | Offer { .. }
                | Gone { .. }
                | Verdicts { .. }
                | Copying { .. }
                | Answer { .. }
        )
    }
}

/// What a waiter tells a piece's home about itself, such as whether it can fetch the piece from the origin or
/// pull it from a peer, and whether it is doing so already.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stance {
    pub can_fetch: bool,
    pub can_pull: bool,
    pub is_fetching: bool,
    pub is_pulling: bool,
    /// A client waits for this very piece.
    pub is_urgent: bool,
    /// The waiter uploads slowly, so another one should get the claim.
    pub is_slow: bool,
}

/// Why a keeper is sent a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// A client waits for its put.
    Put,
    /// The sender passes on a value that may not have reached any keeper yet.
    Handover,
    /// The value has reached keepers before, so this further copy is not worth evicting anything.
    Repair,
}

/// A keeper's final answer to a record that it was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The keeper has the whole value.
    Kept,
    /// The keeper would have to evict something, which it does not do for a [`Reason::Repair`].
    Full,
    /// The value is larger than the keeper's whole cache.
    TooLarge,
}

layout!(struct Digest { 0 in hash });
layout!(struct FileId { 0 in hash });
layout!(struct Name { 0 in hash });
layout!(struct RequestId { 0 });
layout!(struct Piece { file, index });
layout!(struct Record { name, time_us, writer, digest, size <- value_size });
layout!(struct Stance { can_fetch, can_pull, is_fetching, is_pulling, is_urgent, is_slow });
layout!(enum Reason "reason to keep a record" { 0 => Put, 1 => Handover, 2 => Repair });
layout!(enum Verdict "verdict on a record" { 0 => Kept, 1 => Full, 2 => TooLarge });
layout!(enum Message "message of a mirror" {
    0 => Ring(message),
    1 => Ping,
    2 => Pong,
    3 => Want { piece, serial, fetched, stance },
    4 => Withdraw { piece },
    5 => Wait { piece, fetched },
    6 => Grant { piece, serial },
    7 => Take { piece, holder in address },
    8 => Have { pieces },
    9 => Gone { piece },
    10 => Wanted { piece, is_scarce },
    11 => Unwanted { piece },
    12 => Offer { piece, holder in address },
    13 => Slow,
    14 => Doubt { file },
    15 => Replicate { records, reason },
    16 => Verdicts { verdicts },
    17 => Copying { name, bytes },
    18 => Ask { request, name },
    19 => Answer { request, name, record },
    20 => Strained { piece },
    21 => Neighbours { file, nodes in addresses },
    22 => Forget { nodes in addresses },
});

fn value_size(input: &mut Reader) -> Result<u64, Malformed> {
    Some(input.u64()?).filter(|size| *size <= MAX_VALUE_BYTES).ok_or(Malformed("size of a value"))
}

mod address {
    pub use quorate_chord::overlay::{read_address as decode, write_address as encode};
}

mod addresses {
    use alloc::vec::Vec;
    use core::net::SocketAddr;

    use quorate_protocol::codec::{Malformed, Reader, Writer};

    pub fn encode(nodes: &[SocketAddr], out: &mut Writer) {
        out.u8(nodes.len() as u8);
        nodes.iter().for_each(|node| super::address::encode(node, out));
    }

    pub fn decode(input: &mut Reader) -> Result<Vec<SocketAddr>, Malformed> {
        (0..input.u8()?).map(|_| super::address::decode(input)).collect()
    }
}

mod hash {
    use quorate_protocol::codec::{Malformed, Reader, Writer};

    pub fn encode(hash: &[u8; 32], out: &mut Writer) {
        hash.iter().for_each(|byte| out.u8(*byte));
    }

    pub fn decode(input: &mut Reader) -> Result<[u8; 32], Malformed> {
        let mut hash = [0; 32];
        for byte in &mut hash {
            *byte = input.u8()?;
        }
        Ok(hash)
    }
}
