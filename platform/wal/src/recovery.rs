//! Reads the log back: finds its end, distinguishes torn frames from damaged ones, and rebuilds every group.
//!
//! The crate's documentation gives the rule for this distinction, and its subtle cases. Nothing is written
//! until everything has been read and checked ([`Walk`], [`Replay`](crate::replay::Replay)), so the log is
//! unchanged if recovery rejects it. Then [`make_durable`] syncs what was read, removes unused segments, and
//! writes a seal at the end. If the segment has enough room, the seal includes a summary of each group's
//! recovered state.
//!
//! Recovery overwrites the tail of the log only after it has read the tail and found it torn. It removes only
//! segments that are newer than the one named in the superblock (the file that records the log's newest
//! segment). Recovery goes on without unreadable entries only if other members can send them again: see
//! [`RecoveredLog::refuse_losses`].

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_protocol::{LogId, Recovered};

use crate::GroupId;
use crate::damage::Damage;
use crate::disk::{Disk, DiskFile};
use crate::error::WalError;
use crate::frame::{FrameAddress, Header, Kind, Tip, padding, payload_checksum, span};
use crate::groups::{GroupLogs, Summary};
use crate::replay::Missing;
use crate::segment::{self, Extent, NEXT, Segment, file_name, number_of};
use crate::superblock;
use crate::walk::{UNREADABLE, Walk};

/// A log as recovery has read it back.
pub struct RecoveredLog<D: Disk> {
    pub tip: Tip,
    pub segments: VecDeque<Segment>,
    pub file: D::File,
    /// The offset of the last frame in its segment. If that frame is lost, this equals `tip.offset`.
    pub last: u64,
    pub logs: GroupLogs,
    pub recovered: BTreeMap<GroupId, Recovered>,
    pub damage: Vec<Damage>,
    pub missing: Vec<Missing>,
}

impl<D: Disk> RecoveredLog<D> {
    /// Fails if entries were lost to damage. Call it if no other member has a copy of the log. Opening the
    /// log anyway would leave the replica waiting for the entries forever. Besides, a read error may be
    /// transient, and the seal that recovery writes next would make the loss permanent.
    pub fn refuse_losses(&self) -> Result<(), WalError> {
        match self.damage.iter().find(|damage| damage.why.contains(UNREADABLE)).or(self.damage.first()) {
            Some(Damage { file, offset, .. }) if !self.missing.is_empty() => {
                Err(WalError::Unreadable { file: file.clone(), offset: *offset })
            }
            _ => Ok(()),
        }
    }
}

/// Reads the log. `newest` is the newest segment in use. `doubtful` means that a copy of the superblock is
/// lost, so there may be an even newer segment. `applied` gives the last entry that each group's state
/// machine has applied. Returns `None` if the creation of the log never finished.
pub fn recover<D: Disk>(
    disk: &D,
    salt: u32,
    newest: u64,
    doubtful: bool,
    applied: &BTreeMap<GroupId, LogId>,
) -> Result<Option<RecoveredLog<D>>, WalError> {
    let extent = Extent { numbers: list(disk)?, newest, doubtful };
    if newest == 0 {
        return Ok(None);
    }
    let mut walk = Walk::new(disk, salt, &extent)?;
    walk.run()?;
    let (mut logs, mut recovered, mut missing) = (GroupLogs::new(), BTreeMap::new(), Vec::new());
    for (group, replay) in std::mem::take(&mut walk.replays) {
        let applied = applied.get(&group).copied().unwrap_or_default();
        let (log, found, lost) = replay.finish(group, applied, walk.last_gap(), walk.tip.sequence);
        logs.insert(group, log);
        recovered.insert(group, found);
        missing.extend(lost);
    }
    let (tip, last) = (walk.tip, walk.last);
    let (segments, damage) = (std::mem::take(&mut walk.segments), std::mem::take(&mut walk.damage));
    let file = walk.into_file();
    Ok(Some(RecoveredLog { tip, segments, file, last, logs, recovered, damage, missing }))
}

/// Removes leftover files, makes the recovered log durable, and seals the log.
pub fn make_durable<D: Disk>(disk: &D, salt: u32, found: &RecoveredLog<D>) -> Result<(), WalError> {
    remove_unwanted(disk, |number| number > found.tip.segment)?;
    let path = || disk.path(&file_name(found.tip.segment));
    let write = |parts: &[Bytes], offset| {
        found.file.write_at(parts, offset).map_err(|error| WalError::write(path(), error))
    };
    let sync = || found.file.sync().map_err(|error| WalError::sync(path(), error));
    // The last frame may be in the page cache only. If its fsync failed, the kernel has marked its pages
    // clean, and another sync would skip them. So write the same bytes again. Earlier frames are durable.
    let mut last = vec![0; (found.tip.offset - found.last) as usize];
    found.file.read_at(&mut last, found.last).map_err(|error| WalError::io("read", path(), error))?;
    write(&[last.into()], found.last)?;
    // Sync before sealing: a seal asserts that the frame before it is durable.
    sync()?;
    let mut summary = Summary::all(&found.logs);
    let size = found.segments.back().map_or(0, |segment| segment.size);
    if found.tip.offset + span(summary.to_bytes().len() as u64) > size {
        // The summary of all groups does not fit into the rest of the segment, so write an empty summary.
        summary = Summary { since: found.tip.sequence, logs: GroupLogs::new() };
    }
    write(&seal(salt, found.tip, &summary), found.tip.offset)?;
    sync()
}

/// Encodes a seal to be written at `tip`, the end of the log. Returns its header, summary and padding.
pub fn seal(salt: u32, tip: Tip, summary: &Summary) -> [Bytes; 3] {
    let place = FrameAddress { salt, segment: tip.segment, offset: tip.offset };
    let (header, summary, _) = frame(place, Kind::Seal, tip, summary, &[]);
    let padding = padding(summary.len() as u64);
    [header, summary, padding]
}

/// Builds the beginning of a frame. Returns the encoded header, the encoded summary, and the `Header` value
/// together with its checksum.
pub fn frame(
    place: FrameAddress,
    kind: Kind,
    tip: Tip,
    summary: &Summary,
    payload: &[Bytes],
) -> (Bytes, Bytes, (Header, u32)) {
    let summary = summary.to_bytes();
    let header = Header {
        kind,
        sequence: tip.sequence,
        previous: tip.previous,
        length: payload.iter().map(Bytes::len).sum::<usize>() as u32,
        payload: payload_checksum(payload),
        summary_length: summary.len() as u32,
        summary: payload_checksum(std::slice::from_ref(&summary)),
    };
    let (bytes, sum) = header.encode(place);
    (Bytes::copy_from_slice(&bytes), summary, (header, sum))
}

/// Removes files under construction and all segments that `unwanted` selects.
pub fn remove_unwanted<D: Disk>(disk: &D, unwanted: impl Fn(u64) -> bool) -> Result<(), WalError> {
    let files = disk.list().map_err(|error| WalError::io("list", disk.path(""), error))?;
    for file in files {
        if file == NEXT || file == superblock::NEXT || number_of(&file).is_some_and(&unwanted) {
            disk.remove(&file).map_err(|error| WalError::io("remove", disk.path(&file), error))?;
        }
    }
    disk.sync_dir().map_err(|error| WalError::sync(disk.path(""), error))
}

fn list<D: Disk>(disk: &D) -> Result<Vec<u64>, WalError> {
    let files = disk.list().map_err(|error| WalError::io("list", disk.path(""), error))?;
    let mut numbers: Vec<u64> = files.iter().filter_map(|file| segment::number_of(file)).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

#[cfg(test)]
#[path = "recovery_tests.rs"]
mod tests;
