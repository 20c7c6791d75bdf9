//! The log entries of feeds. Each may be lost, repeated or delayed without harm.

use alloc::vec::Vec;

use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::{NodeId, layout};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FeedId {
    pub member: NodeId,
    /// Counts the member's feeds in this group, from 1.
    pub generation: u64,
}

/// An entry with commands of type `C`. The first byte of its encoding is below 128, so a kind can tag its
/// other entries from there on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry<C> {
    /// Takes effect only if the member's latest feed has the preceding generation, and ends that feed. Two
    /// processes of a member can ask for the same generation; the `nonce` tells each whether it has got it.
    Open {
        feed: FeedId,
        nonce: u64,
    },
    /// Takes effect only if the feed is open and `number` is its next one. Numbers begin at 1.
    Commands {
        feed: FeedId,
        number: u64,
        commands: Vec<C>,
    },
    End {
        feed: FeedId,
    },
}

layout!(struct FeedId { member, generation });

impl<C: Encode> Encode for Entry<C> {
    fn encode(&self, out: &mut Writer) {
        match self {
            Entry::Open { feed, nonce } => (0_u8, (feed, nonce)).encode(out),
            Entry::Commands { feed, number, commands } => (1_u8, (feed, (number, commands))).encode(out),
            Entry::End { feed } => (2_u8, feed).encode(out),
        }
    }
}

impl<C: Decode> Decode for Entry<C> {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        let tag = input.u8()?;
        let feed = FeedId::decode(input)?;
        match tag {
            0 => Ok(Entry::Open { feed, nonce: input.u64()? }),
            1 => Ok(Entry::Commands { feed, number: input.u64()?, commands: input.list()? }),
            2 => Ok(Entry::End { feed }),
            _ => Err(Malformed("feed: entry")),
        }
    }
}
