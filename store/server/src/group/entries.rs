//! What committed entries say.
//!
//! An entry that this member cannot read is not left out: its data would differ from the others' from then on. So the member ends.
//! A client cannot bring that about, because whoever proposes encodes what it has understood.

use bytes::Bytes;
use quorate_commit::Record;
use quorate_keyspace::Codec;
use quorate_protocol::codec::{Malformed, Reader};
use quorate_protocol::{Entry, EntryKind, LogId, Membership};
use quorate_wire::{Request, decode_record, decode_request, level_of};

use super::state_machine::Encodings;

pub struct Decoded {
    pub id: LogId,
    pub content: Content,
}

pub enum Content {
    Noop,
    /// A membership of the core, kept with the state.
    Config(Bytes),
    /// With its bytes, for a command that has to wait.
    Request(Request, Bytes),
    /// Of a transaction across keyspaces.
    Record(Record),
}

/// A committed entry that this release does not know.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot carry out the committed entry {index} ({why}), which another release has written: start this member with the release that \
     the others run, or with a newer one; its data are intact"
)]
pub struct UnknownEntry {
    index: u64,
    why: Malformed,
}

/// `max_level`: the highest that this member can do.
///
/// # Errors
/// [`UnknownEntry`]: neither it nor a later entry may be applied.
pub fn decode(entry: Entry, max_level: u32) -> Result<Decoded, UnknownEntry> {
    let Entry { id, kind, data } = entry;
    let content = match kind {
        EntryKind::Noop => Ok(Content::Noop),
        EntryKind::Config => Membership::from_bytes(data.clone()).map(|_| Content::Config(data)),
        EntryKind::Command => decode_command(data, max_level),
    };
    let content = content.map_err(|why| UnknownEntry { index: id.index.0, why })?;
    Ok(Decoded { id, content })
}

fn decode_command(data: Bytes, max_level: u32) -> Result<Content, Malformed> {
    let Some(record) = decode_record(&data) else {
        let request = decode_request(data.clone())?;
        if level_of(&request.command) > max_level {
            return Err(Malformed("command: unknown kind"));
        }
        return Ok(Content::Request(request, data));
    };
    let record = Reader::whole(record)?;
    match &record {
        Record::Prepare { work, .. } | Record::Local { work, .. }
            if Encodings::decode_txn(&work.payload).is_none() =>
        {
            Err(Malformed("transaction across keyspaces: unknown operations"))
        }
        _ => Ok(Content::Record(record)),
    }
}
