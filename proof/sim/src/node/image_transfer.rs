//! Images of the state that a node is sending or receiving.

use bytes::Bytes;
use quorate_protocol::LogId;

/// An image for a peer.
pub struct Outgoing {
    pub id: LogId,
    pub content: Bytes,
    pub transfer: Option<Transfer>,
}

pub struct Transfer {
    pub stream: u64,
    pub sent: usize,
    /// The frame that follows the image.
    pub message: Bytes,
}

/// An image from a peer, as far as it has arrived.
pub struct Incoming {
    pub stream: u64,
    pub chunks: Vec<Bytes>,
    pub bytes: u64,
    pub complete: bool,
}
