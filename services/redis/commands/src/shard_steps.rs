//! What the cluster asks of a shard, in order to move slots and to share users and settings.
//!
//! A step is the argument of `SHARD STEP`, so it reaches the leader and waits for commits like any command.
//! The encodings need level 7.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_protocol::codec::{Reader, Writer};
use quorate_protocol::layout;
use quorate_resp::{Frame, encode_request};
use quorate_table::{Ownership, SlotSet};

/// A step with a `version` is refused by a shard that knows of a later one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShardStep {
    /// Asks for the [`ShardStatus`], with the size of these slots.
    Survey(SlotSet),
    /// Makes the shard serve exactly these slots, and delete the keys of all others.
    Assign {
        version: u64,
        slots: SlotSet,
    },
    BeginImport {
        version: u64,
        slots: SlotSet,
    },
    BeginExport {
        version: u64,
        slots: SlotSet,
        piece_bytes: u32,
    },
    /// Asks the source for the next [`Piece`]. With the last one, it freezes the slots.
    Pull {
        version: u64,
    },
    /// Gives the target a piece. With the last one, it owns the slots.
    Push {
        version: u64,
        piece: Piece,
    },
    /// Ends this version's import for good, unless it is complete, and asks for the status.
    Fence {
        version: u64,
    },
    /// Tells the first shard why resharding makes no progress. The text is empty if it does.
    NoteStall(String),
    /// Asks for the revision of the shared state that the shard is known to have.
    Revision,
    Inventory,
    /// Asks the first shard for the [`Update`] of a shard that has this inventory.
    Compare(Inventory),
    Adopt(Update),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShardReply {
    Done,
    Status(ShardStatus),
    Piece(Piece),
    Revision(Option<Revision>),
    Inventory(Inventory),
    Update(Update),
    /// The shard needs another update.
    Behind,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardStatus {
    /// Before its first assignment, a shard reports as served the slots in which it has keys.
    pub ownership: Ownership,
    /// The memory of the slots in question.
    pub bytes: u64,
    /// How much the shard can import, by eviction if its policy allows that.
    pub room_bytes: u64,
    pub used_bytes: u64,
    pub can_evict: bool,
    /// The shard still cleans up after a migration, or waits for the shared state.
    pub is_busy: bool,
    /// An operator's import or restore is unfinished.
    pub is_loading: bool,
}

/// Mutations on their way from one shard to another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Piece {
    pub number: u64,
    pub bytes: Bytes,
    /// The source's counter of Memcached's CAS numbers, which the target must not fall behind.
    pub cas_counter: Bytes,
    /// The bytes end within a batch.
    pub is_partial: bool,
    pub is_last: bool,
}

/// An epoch of a shard, and a number that grows within it.
pub type Revision = (u64, u64);

/// Names a part of the shared state: its key in the hidden database, and its field if that key is a hash.
pub type Item = (Bytes, Bytes);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    /// Changes with each update that the shard adopts.
    pub base: Revision,
    pub digests: BTreeMap<Item, Bytes>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Update {
    /// That of the inventory to which the changes apply.
    pub base: Revision,
    /// That of the first shard.
    pub revision: Revision,
    /// `None` removes an item.
    pub changes: Vec<(Item, Option<Bytes>)>,
    /// Some scripts were left for another update.
    pub is_partial: bool,
}

layout!(enum ShardStep "shard step" {
    0 => Survey(slots),
    1 => Assign { version, slots },
    2 => BeginImport { version, slots },
    3 => BeginExport { version, slots, piece_bytes },
    4 => Pull { version },
    5 => Push { version, piece },
    6 => Fence { version },
    7 => NoteStall(text),
    8 => Revision,
    9 => Inventory,
    10 => Compare(inventory),
    11 => Adopt(update),
});
layout!(enum ShardReply "shard reply" {
    0 => Done,
    1 => Status(status),
    2 => Piece(piece),
    3 => Revision(revision),
    4 => Inventory(inventory),
    5 => Update(update),
    6 => Behind,
});
layout!(struct ShardStatus {
    ownership, bytes, room_bytes, used_bytes; flags is_busy, is_loading, can_evict
});
layout!(struct Piece { number, bytes, cas_counter; flags is_partial, is_last });
layout!(struct Inventory { base, digests });
layout!(struct Update { base, revision, changes; flags is_partial });

impl ShardStep {
    /// Returns the request with which an operator takes this step.
    pub fn request(&self) -> Bytes {
        let mut request = Vec::new();
        encode_request(&[&b"SHARD"[..], &b"STEP"[..], &Writer::whole(self)[..]], &mut request);
        request.into()
    }
}

impl ShardReply {
    /// Parses the reply to a step.
    ///
    /// # Errors
    /// Returns the text of the shard's error.
    pub fn parse(reply: &[u8]) -> Result<ShardReply, String> {
        let parsed = match Frame::parse(reply) {
            Ok(Some((Frame::Bulk(bytes), _))) => Reader::whole(bytes.into()).ok(),
            Ok(Some((Frame::Error(text), _))) => {
                return Err(String::from_utf8_lossy(text.strip_prefix(b"ERR ").unwrap_or(&text)).into());
            }
            _ => None,
        };
        parsed.ok_or_else(|| "its reply is malformed".into())
    }
}
