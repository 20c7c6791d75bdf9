//! Messages that nodes exchange on behalf of their clients, the same in every protocol: proposals forwarded
//! to the leader, and the requests for linearizable reads ([`reads`](crate::reads)).

use alloc::vec::Vec;
use bytes::Bytes;

use crate::codec::{Decode, Encode, Malformed, Reader, Writer};
use crate::forward::ForwardId;
use crate::ids::Index;
use crate::layout;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientMessage {
    /// Proposals that a follower passes on to the leader for its clients; see [`forward`](crate::forward).
    Forward {
        id: ForwardId,
        proposals: Vec<Bytes>,
    },
    /// Asks for the index at which a read is linearizable.
    ReadIndex {
        /// Identifies the request. The sender chooses it and never uses it twice.
        token: u64,
    },
    ReadIndexReply {
        token: u64,
        index: Index,
    },
    /// Acknowledges forwarded proposals. A former leader also uses it to report how many it had accepted.
    ForwardReply {
        /// The id of the last `Forward` message that the leader has accepted from this follower. The id's
        /// number is 0 if there is no such message.
        upto: ForwardId,
        /// True if the sender's leadership has ended, so that it accepts no further `Forward` for that round.
        is_over: bool,
    },
}

impl ClientMessage {
    /// The number of wire tags that each protocol must reserve for these messages.
    pub const TAGS: u8 = 4;

    /// Returns the message's tag, from 0 to [`TAGS`](Self::TAGS) - 1. On the wire, this number is offset by
    /// the first tag that the protocol reserves for these messages.
    pub fn tag(&self) -> u8 {
        match self {
            ClientMessage::Forward { .. } => 0,
            ClientMessage::ReadIndex { .. } => 1,
            ClientMessage::ReadIndexReply { .. } => 2,
            ClientMessage::ForwardReply { .. } => 3,
        }
    }

    /// Returns true for messages about forwarded proposals. Their [`ForwardId`] names the round that they are
    /// about, so a core handles them whatever its current term, ballot or epoch.
    pub fn is_forwarding(&self) -> bool {
        matches!(self, ClientMessage::Forward { .. } | ClientMessage::ForwardReply { .. })
    }

    /// Decodes the fields that [`Encode`] wrote, for the message with this [`tag`](Self::tag).
    pub fn decode(tag: u8, input: &mut Reader) -> Result<Self, Malformed> {
        Ok(match tag {
            0 => ClientMessage::Forward { id: ForwardId::decode(input)?, proposals: input.list()? },
            1 => ClientMessage::ReadIndex { token: input.u64()? },
            2 => ClientMessage::ReadIndexReply { token: input.u64()?, index: Index::decode(input)? },
            3 => ClientMessage::ForwardReply { upto: ForwardId::decode(input)?, is_over: input.bool()? },
            _ => return Err(Malformed("client message")),
        })
    }
}

impl Encode for ClientMessage {
    fn encode(&self, out: &mut Writer) {
        match self {
            ClientMessage::Forward { id, proposals } => (id, proposals).encode(out),
            ClientMessage::ReadIndex { token } => out.u64(*token),
            ClientMessage::ReadIndexReply { token, index } => (token, index).encode(out),
            ClientMessage::ForwardReply { upto, is_over } => (upto, is_over).encode(out),
        }
    }
}

layout!(struct ForwardId { round, stream, number });
