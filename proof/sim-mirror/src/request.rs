//! The state of a client's request at a node.

use std::ops::Range;

use quorate_mirror::{Digest, Name, Piece, Record};

use crate::origin::Grant;

pub struct Request {
    pub kind: Kind,
    pub client: Client,
    /// What the host does next, and when. `None` means that it waits for the node.
    pub next: Option<(u64, Next)>,
    /// When the request last advanced, or was last held up by something outside the ring.
    pub advanced_at: u64,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Client {
    pub number: usize,
    /// The time that the client needs to take or to send a piece.
    pub piece_us: u64,
    pub vanishes_at: Option<u64>,
}

pub enum Kind {
    Read(Read),
    Put(Put),
    /// A get from the mirror's store. `acknowledged` is the timestamp of the newest put of `name` that had
    /// been acknowledged when the get began.
    Get {
        name: Name,
        acknowledged: Option<u64>,
    },
}

pub struct Read {
    pub grant: Grant,
    /// The pieces that the client has yet to get.
    pub pieces: Range<u32>,
    pub verify: bool,
    pub began_at: u64,
    /// The origin has refused this request's token.
    pub was_denied: bool,
    /// The client has got a damaged piece, or one of another version.
    pub is_mixed: bool,
    /// The client has received a piece for which the origin had sent wrong bytes.
    pub is_forged: bool,
}

#[derive(Clone, Copy)]
pub struct Put {
    pub name: Name,
    pub digest: Digest,
    pub size: u64,
    /// How many bytes of the value the node has received into temporary files so far.
    pub received: u64,
    pub time_us: u64,
}

#[derive(Clone, Copy, Debug)]
pub enum Next {
    ReportDelivery,
    ReportDigest { matches: bool },
    RelayPiece,
    ReceiveValue,
    SendValue(Record),
}

impl Request {
    pub fn is_sending(&self, piece: Piece) -> bool {
        match (&self.kind, self.next) {
            (Kind::Read(read), Some((_, Next::ReportDelivery))) => {
                read.grant.file.piece(read.pieces.start - 1) == piece
            }
            (_, Some((_, Next::SendValue(record)))) => record.file().id == piece.file,
            _ => false,
        }
    }

    /// Schedules the host's next step for when the client has taken or sent a piece.
    pub fn after_piece(&mut self, next: Next, now: u64) {
        self.next = Some((now + self.client.piece_us, next));
    }
}
