//! The handshake: identifies the members, the cluster and the protocol.
//!
//! Both ends send a [`Hello`] first and check the other's with [`Hello::check`] before they process anything
//! else. This prevents a member with a wrong address or an old disk from voting in another cluster. A hello
//! also carries the sender's *incarnation*, a number that increases with every start of the member. It shows
//! whether a peer has restarted, or has merely opened a second connection.
//!
//! A process that joins a cluster knows neither its own id nor the cluster's. As a *stranger*, it sends a
//! hello in which all ids are 0 ([`Hello::stranger`]) and gets a hello addressed to id 0. It is not a peer,
//! and may only [ask](crate::peer_request) questions. Nobody connects to a removed member any more, so it
//! learns of its removal when it connects to a peer: the peer's hello has `removed` set.
//!
//! A hello begins with the highest and the lowest [level](quorate_protocol::level) that the sender supports.
//! The fields after them never move, and new fields are appended, where earlier releases ignore them. So any
//! two releases can decode each other's hello, and report why a connection is refused.
//!
//! Releases of level 3 begin their hello with the number 3 instead of the two levels, append no fields, and
//! refuse a hello in any other format. A member whose log is from an earlier release sends this old format
//! as long as the cluster is at level 3.

use std::fmt;

use bytes::Bytes;
use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::{Levels, NodeId, layout};

use crate::{Disks, Span, Spans};

/// In the old format of level 3, a hello begins with this number instead of the sender's levels.
const WITHOUT_LEVELS: u32 = 3;

/// The handshake: the first packet that each end sends on a connection between members.
#[derive(Clone, PartialEq, Eq)]
pub struct Hello {
    /// The range of levels that the sender supports. `None` in the old format of level 3, which omits it.
    pub levels: Option<Levels>,
    /// The name of the consensus protocol.
    pub protocol: String,
    /// The sender's cluster; 0 if the sender is a stranger, that is, not yet a member.
    pub cluster: u64,
    /// The sender's member id; 0 if it is not yet a member.
    pub from: NodeId,
    /// The intended receiver; 0 if either end is not yet a member.
    pub to: NodeId,
    /// A number that increases with every start of `from`.
    pub incarnation: u64,
    /// True if the sender knows that the receiver has been removed from the cluster.
    pub removed: bool,
    /// The [disks](crate::disks) that the sender knows. It must be empty without `levels`, and is empty if
    /// the sender's release is older than 0.6.
    pub disks: Disks,
    /// The [spans](crate::spans) of logs that the sender knows. It must be empty without `disks`.
    pub spans: Spans,
}

layout!(struct Hello {
    levels in optional_levels, protocol, cluster, from, to, incarnation, removed,
    disks in appended, spans in appended
});

/// Omits empty lists, because tests compare this output with recordings of earlier levels.
impl fmt::Debug for Hello {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("Hello");
        out.field("levels", &self.levels).field("protocol", &self.protocol).field("cluster", &self.cluster);
        out.field("from", &self.from).field("to", &self.to).field("incarnation", &self.incarnation);
        out.field("removed", &self.removed);
        if !self.disks.is_empty() {
            out.field("disks", &self.disks);
        }
        if !self.spans.is_empty() {
            out.field("spans", &self.spans);
        }
        out.finish()
    }
}

/// A field that earlier releases do not send.
mod appended {
    use super::*;

    pub fn encode<T: Encode + Default + PartialEq>(field: &T, out: &mut Writer) {
        if *field != T::default() {
            field.encode(out);
        }
    }

    pub fn decode<T: Decode + Default>(input: &mut Reader) -> Result<T, Malformed> {
        if input.remaining() == 0 { Ok(T::default()) } else { T::decode(input) }
    }
}

mod optional_levels {
    use super::*;

    pub fn encode(levels: &Option<Levels>, out: &mut Writer) {
        out.u32(levels.map_or(WITHOUT_LEVELS, |levels| levels.max));
        levels.iter().for_each(|levels| out.u32(levels.min));
    }

    pub fn decode(input: &mut Reader) -> Result<Option<Levels>, Malformed> {
        match input.u32()? {
            WITHOUT_LEVELS => Ok(None),
            max => Ok(Some(Levels { max, min: input.u32()? })),
        }
    }
}

/// This member's side of the handshake, against which a peer's hello is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Local<'a> {
    /// The name of the consensus protocol.
    pub protocol: &'a str,
    pub cluster: u64,
    pub node: NodeId,
    /// The member that was dialled; `None` on the accepting end, which accepts any member.
    pub dialled: Option<NodeId>,
}

/// Why a peer is refused. Reconnecting helps only after the cause is removed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HelloError {
    /// The sender's release is too old or too new.
    #[error(
        "the peer's release can do the levels {} to {}, this one {} to {}: no cluster can have both; upgrade from one release \
         to the next",
        theirs.min, theirs.max, Levels::OWN.min, Levels::OWN.max
    )]
    Levels { theirs: Levels },
    /// The peer runs another consensus protocol.
    #[error(
        "member {from:x} runs {theirs}, this node runs {ours}: start all members with the same --protocol"
    )]
    Protocol { from: u64, theirs: String, ours: String },
    /// The peer belongs to another cluster.
    #[error(
        "member {from:x} belongs to cluster {theirs:x}, this node to cluster {ours:x}: most likely \
         --initial-cluster, --initial-cluster-token or --write-quorum differs between the two, or one of them kept \
         the data directory of an earlier cluster"
    )]
    Cluster { from: u64, theirs: u64, ours: u64 },
    /// The address belongs to another member.
    #[error("this address belongs to member {actual:x}, not {meant:x}: check --initial-cluster")]
    WrongTarget {
        /// The intended receiver.
        meant: u64,
        actual: u64,
    },
    /// A member connected to itself, or two members have the same id.
    #[error(
        "member {0:x} is greeted by a member with its own id: a peer URL in --initial-cluster leads back to \
         it, or a copy of its data directory runs elsewhere"
    )]
    SameId(u64),
    /// According to the peer, this member was removed. It cannot rejoin under this id.
    #[error(
        "member {by:x} says that this member, {me:x}, has been removed from cluster {cluster:x}: to join again, \
         add it with `member add` and start it with an empty data directory and --initial-cluster-state=existing"
    )]
    Removed { by: u64, me: u64, cluster: u64 },
    /// The peer knows this member with another disk.
    #[error(
        "member {by:x} knows this member, {me:x}, with another disk, so this data directory lacks its votes. If \
         --data-dir is the wrong one, correct it; if the disk was lost, start once with --replace-lost-disk"
    )]
    OwnDisk { by: u64, me: u64 },
    /// The peer has another disk than the one with which it is known here.
    #[error(
        "member {0:x} has another disk than before, and is refused until it starts with --replace-lost-disk"
    )]
    PeerDisk(u64),
    /// Each knows the other with another disk, for example if the cluster was restored without one of them.
    /// Neither has the better claim, so neither stops.
    #[error(
        "member {0:x} and this member have met each other with other disks, so the two have different histories: \
         see \"A lost disk\" in the manual"
    )]
    BothDisks(u64),
    /// The peer knows a third member with another disk.
    #[error(
        "member {from:x} has met member {about:x} with another disk than this member has, so the two have different \
         histories: see \"A lost disk\" in the manual"
    )]
    ThirdDisk { from: u64, about: u64 },
    /// The peer knows of frames that this member's log has lost.
    #[error(
        "member {by:x} knows of later writes of this member, so this data directory is an older copy and lacks \
         their votes: start once with --replace-lost-disk"
    )]
    OwnRollback { by: u64 },
    /// The peer has written frames again that it is known to have written before.
    #[error(
        "member {0:x} runs on an older copy of its disk, and is refused until it starts with --replace-lost-disk"
    )]
    PeerRollback(u64),
    /// One of the two has worked with a third member before that was rolled back, and the other afterwards.
    #[error(
        "member {about:x} was rolled back to an older copy of its disk, so member {from:x} and this member have \
         different histories: see \"A lost disk\" in the manual"
    )]
    ThirdRollback { from: u64, about: u64 },
    /// The cluster's level demands a disk's id, and the peer has sent none.
    #[error("member {0:x} does not name its disk: it must run release 0.6 or a later one")]
    NoDisk(u64),
    /// The peer is not a member, and may only send the requests that a joining process needs.
    #[error("the peer is not a member (yet): it may only ask questions")]
    Stranger,
    #[error("the peer's greeting is {0}: it is not a Quorate node, or the stream was damaged")]
    Malformed(#[from] Malformed),
}

impl Hello {
    /// Returns the hello of a process that is not a member of any cluster.
    pub fn stranger(protocol: &str, incarnation: u64) -> Hello {
        Hello {
            levels: None,
            protocol: protocol.to_owned(),
            cluster: 0,
            from: NodeId(0),
            to: NodeId(0),
            incarnation,
            removed: false,
            disks: Disks::default(),
            spans: Spans::default(),
        }
    }

    pub fn is_stranger(&self) -> bool {
        self.from.0 == 0
    }

    /// Decodes a hello.
    ///
    /// # Errors
    /// Returns [`HelloError::Malformed`] if the payload is not a valid hello.
    pub fn decode(payload: Bytes) -> Result<Hello, HelloError> {
        let mut input = Reader::new(payload);
        let hello: Hello = Decode::decode(&mut input)?;
        if hello.is_stranger() && (hello.cluster != 0 || hello.to.0 != 0 || hello.removed) {
            return Err(Malformed("hello: a stranger knows the cluster").into());
        }
        match input.remaining() {
            _ if hello.levels.is_some() => Ok(hello),
            0 if hello.disks.is_empty() && hello.spans.is_empty() => Ok(hello),
            _ => Err(Malformed("hello: trailing bytes").into()),
        }
    }

    /// Checks that the sender is a valid peer.
    ///
    /// # Errors
    /// Returns the error of the first check that fails. Levels are checked first: without a common level,
    /// nothing else matters. The cluster id is checked before the receiver's id, because member ids of
    /// different clusters cannot be compared.
    pub fn check(&self, local: &Local<'_>) -> Result<(), HelloError> {
        let from = self.from.0;
        if let Some(theirs) = self.levels.filter(|theirs| !theirs.meet(Levels::OWN)) {
            return Err(HelloError::Levels { theirs });
        }
        if self.is_stranger() {
            return Err(HelloError::Stranger);
        }
        if self.cluster != local.cluster {
            return Err(HelloError::Cluster { from, theirs: self.cluster, ours: local.cluster });
        }
        if self.protocol != local.protocol {
            let (theirs, ours) = (self.protocol.clone(), local.protocol.to_owned());
            return Err(HelloError::Protocol { from, theirs, ours });
        }
        if self.from == local.node {
            return Err(HelloError::SameId(from));
        }
        match local.dialled {
            Some(meant) if meant != self.from => {
                Err(HelloError::WrongTarget { meant: meant.0, actual: from })
            }
            _ if self.to != local.node => {
                Err(HelloError::WrongTarget { meant: self.to.0, actual: local.node.0 })
            }
            _ if self.removed => {
                Err(HelloError::Removed { by: from, me: local.node.0, cluster: local.cluster })
            }
            _ => Ok(()),
        }
    }

    /// Checks that a valid peer agrees with this member about all disks. `level` is the cluster's.
    ///
    /// # Errors
    /// Fails if the two know a member with different disks, or if the peer must name its own and does not.
    pub fn check_disks(&self, known: &Disks, level: u32) -> Result<(), HelloError> {
        let from = self.from.0;
        let is_peer_new = known.of(self.from).is_some_and(|disk| self.disks.of(self.from) != Some(disk));
        match known.disputed(&self.disks) {
            Some(member) if member == self.to && is_peer_new => Err(HelloError::BothDisks(from)),
            Some(member) if member == self.to => Err(HelloError::OwnDisk { by: from, me: member.0 }),
            Some(member) if member == self.from => Err(HelloError::PeerDisk(from)),
            Some(member) => Err(HelloError::ThirdDisk { from, about: member.0 }),
            None if self.disks.of(self.from).is_none() && level >= quorate_kv::levels::DISK_IDENTITIES => {
                Err(HelloError::NoDisk(from))
            }
            None => Ok(()),
        }
    }

    /// Checks that a valid peer knows of no rollback that contradicts this member's `own` span, or those that
    /// it knows of others.
    ///
    /// # Errors
    /// Fails if some member's log has lost frames that were durable.
    pub fn check_spans(&self, own: &Span, known: &Spans) -> Result<(), HelloError> {
        let from = self.from.0;
        if self.spans.of(own.member).is_some_and(|heard| !own.continues(&heard)) {
            return Err(HelloError::OwnRollback { by: from });
        }
        match known.disputed(&self.spans) {
            Some(member) if member == self.from => Err(HelloError::PeerRollback(from)),
            Some(member) => Err(HelloError::ThirdRollback { from, about: member.0 }),
            None => Ok(()),
        }
    }
}
