//! Messages between hosts: Chord's messages and the hosts' own.

use quorate_chord::{Id, Message, Peer};
use quorate_protocol::layout;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HostMessage {
    Chord(Message),
    /// Transfers keys. The sender keeps them until it receives [`HostMessage::KeysReceived`].
    Keys {
        /// Identifies the transfer at the sender.
        number: u64,
        keys: Vec<u64>,
    },
    KeysReceived {
        number: u64,
    },
    /// Asks for the node that is responsible for a position on the ring.
    Find {
        id: Id,
    },
    Found {
        id: Id,
        owner: Peer,
    },
}

layout!(enum HostMessage "a host message" {
    0 => Chord(message),
    1 => Keys { number, keys },
    2 => KeysReceived { number },
    3 => Find { id },
    4 => Found { id, owner },
});
