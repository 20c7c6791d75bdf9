//! The entries that a cache proposes. The journal stores them in the same encoding.

use bytes::Bytes;
use quorate_protocol::layout;

/// The key of the table's hash function. All replicas share it, so that `SCAN` cursors survive a failover.
pub(crate) type Seed = (u64, u64);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    Noop,
    /// Ends the epoch numbered `ends`, and begins the next. A leader recognizes its own entry by its round
    /// and a random nonce.
    Begin {
        ends: u64,
        round: u64,
        nonce: u64,
        seed: Seed,
    },
    Numbered {
        epoch: u64,
        number: u64,
        content: Content,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// A piece of a batch of mutations. It counts only if the batch is completed within the epoch.
    Piece(Bytes),
    LastPiece(Bytes),
    /// The batches from here to `EndRewrite` contain a copy of every key.
    BeginRewrite(Seed),
    /// The entries before the last `BeginRewrite` are not needed any more.
    EndRewrite,
}

layout!(enum Entry "cache entry" {
    0 => Noop,
    1 => Begin { ends, round, nonce, seed },
    2 => Numbered { epoch, number, content },
});
layout!(enum Content "cache entry: content" {
    0 => Piece(bytes),
    1 => LastPiece(bytes),
    2 => BeginRewrite(seed),
    3 => EndRewrite,
});
