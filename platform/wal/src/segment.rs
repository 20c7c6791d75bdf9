//! Names the segment files, tracks which groups need each segment, and reads segments.

use std::collections::BTreeMap;
use std::ops::Range;

use quorate_protocol::{Index, LogId};

use crate::GroupId;
use crate::disk::{Disk, DiskFile};
use crate::error::WalError;
use crate::frame::SECTOR;
use crate::group_log::Change;
use crate::groups::GroupLogs;

/// The temporary file name of a segment while it is being created.
pub const NEXT: &str = "wal-next.tmp";

/// Returns the file name of segment `number`.
pub fn file_name(number: u64) -> String {
    format!("wal-{number:016x}.log")
}

/// Returns the segment number in a file name.
pub fn number_of(file: &str) -> Option<u64> {
    let digits = file.strip_prefix("wal-")?.strip_suffix(".log")?;
    let number = u64::from_str_radix(digits, 16).ok()?;
    (file_name(number) == file).then_some(number)
}

/// A segment in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Segment {
    pub number: u64,
    /// The segment's length in bytes.
    pub size: u64,
    /// True if the summary in this segment's first frame cannot be read. That summary gives the state of all
    /// groups at the segment's beginning. Without it, recovery needs the previous segment, which must be
    /// kept.
    pub needs_previous: bool,
    /// The highest index that the segment contains for each group, including entries that were replaced
    /// later.
    highest: BTreeMap<GroupId, u64>,
}

impl Segment {
    /// Creates a segment without entries.
    pub fn new(number: u64, size: u64) -> Self {
        Segment { number, size, needs_previous: false, highest: BTreeMap::new() }
    }

    /// Returns the groups that need this segment, because it has entries that they have not purged yet.
    pub fn needed_by(&self, groups: &GroupLogs) -> impl Iterator<Item = GroupId> {
        let base = |group| groups.get(group).map_or(0, |log| log.base.index.0);
        self.highest.iter().filter(move |(group, highest)| **highest > base(*group)).map(|(group, _)| *group)
    }

    /// Records that the segment may hold entries of `group` up to `index`.
    pub fn record_entry(&mut self, group: GroupId, index: Index) {
        let highest = self.highest.entry(group).or_default();
        *highest = (*highest).max(index.0);
    }

    /// Updates the record of which `segments` a group needs, after `change` was written to the last segment.
    pub fn record_change<'a>(
        segments: impl DoubleEndedIterator<Item = &'a mut Segment>,
        group: GroupId,
        change: Change,
    ) {
        let mut newest_first = segments.rev();
        match change {
            Change::Append { last, .. } | Change::Put { held: LogId { index: last, .. }, .. } => {
                if let Some(active) = newest_first.next() {
                    active.record_entry(group, last);
                }
            }
            // The change removes or rewrites all of the group's entries, so the group needs no segment's old
            // entries.
            Change::Reset(_) | Change::Rewrite => newest_first.for_each(|segment| {
                segment.highest.remove(&group);
            }),
            Change::Promise { .. } | Change::Truncate { .. } | Change::Purge(_) => {}
        }
    }
}

/// Which segments the log consists of, as far as is known before any of them has been read.
pub struct Extent {
    /// The numbers of the existing segments, in ascending order.
    pub numbers: Vec<u64>,
    /// The newest segment in use according to the superblock.
    pub newest: u64,
    /// True if one copy of the superblock is lost, so that a segment newer than `newest` may be in use.
    pub doubtful: bool,
}

impl Extent {
    /// Returns the oldest existing segment, at which reading begins. Fails if no segment has a number up to
    /// `newest`. If a superblock copy is lost, `newest + 1` is accepted too, because the lost copy may have
    /// named that segment.
    pub fn oldest<D: Disk>(&self, disk: &D) -> Result<u64, WalError> {
        let newest = self.newest.saturating_add(u64::from(self.doubtful));
        let oldest = self.numbers.first().copied().filter(|oldest| *oldest <= newest);
        oldest.ok_or_else(|| self.nothing_in(disk, self.newest, 0))
    }

    /// Returns true if the segment may contain more than the start frame with which every segment begins.
    pub fn may_be_begun(&self, number: u64) -> bool {
        number <= self.newest || self.doubtful
    }

    /// Returns the numbers of the existing segments after `segment` in which the log may continue.
    pub fn after(&self, segment: u64) -> impl Iterator<Item = &u64> {
        let reach = if self.doubtful { u64::MAX } else { self.newest.saturating_add(1) };
        self.numbers.iter().filter(move |number| **number > segment && **number <= reach)
    }

    /// Returns the error for a segment that is in use but has nothing readable.
    pub fn nothing_in<D: Disk>(&self, disk: &D, number: u64, sequence: u64) -> WalError {
        let why = match self.numbers.binary_search(&number) {
            Ok(_) => format!("nothing in it can be read, although the log reaches to segment {number}"),
            Err(_) => format!("the file is missing, although the log reaches to segment {number}"),
        };
        WalError::Damaged { file: disk.path(&file_name(number)), offset: 0, sequence, why }
    }
}

/// Reads a segment sequentially in large pieces.
///
/// Sectors that the device cannot read are returned as zeros, so that their frames fail their
/// checksums like other damaged ones. Their offsets are recorded, so that these zeros are not
/// mistaken for the end of the log.
pub struct Window<F> {
    file: F,
    path: String,
    size: u64,
    /// How many bytes are read at a time.
    ahead: u64,
    start: u64,
    bytes: Vec<u8>,
    /// Offsets of the sectors that cannot be read.
    unreadable: Vec<u64>,
}

/// How many bytes to read at a time when a whole segment is read.
pub const WINDOW_BYTES: u64 = 1 << 20;

/// Reading fails if one segment has more than this many unreadable sectors.
const UNREADABLE_SECTORS: usize = 256;

impl<F: DiskFile> Window<F> {
    /// Creates a window over all of `file`. `path` is the file's name in error messages. The window reads at
    /// least `ahead` bytes at a time.
    pub fn new(file: F, path: String, ahead: u64) -> Result<Self, WalError> {
        let size = file.size().map_err(|error| WalError::io("read the size of", path.clone(), error))?;
        Ok(Window { file, path, size, ahead, start: 0, bytes: Vec::new(), unreadable: Vec::new() })
    }

    /// Returns the file's length in bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    pub fn into_file(self) -> F {
        self.file
    }

    /// Returns true if any of `len` bytes from `offset` on could not be read.
    pub fn is_unreadable(&self, offset: u64, len: u64) -> bool {
        self.unreadable.iter().any(|sector| sector + SECTOR > offset && *sector < offset.saturating_add(len))
    }

    /// Returns `len` bytes from `offset` on, or `None` beyond the end of the file.
    pub fn get(&mut self, offset: u64, len: u64) -> Result<Option<&[u8]>, WalError> {
        let Some(end) = offset.checked_add(len).filter(|end| *end <= self.size) else { return Ok(None) };
        if offset < self.start || end > self.start + self.bytes.len() as u64 {
            let take = len.max(self.ahead).min(self.size - offset);
            self.bytes.resize(take as usize, 0);
            self.start = offset;
            match self.file.read_at(&mut self.bytes, offset) {
                Err(error) if is_unreadable(&error) => self.by_sectors()?,
                other => other.map_err(|error| WalError::io("read", self.path.clone(), error))?,
            }
        }
        let from = (offset - self.start) as usize;
        Ok(self.bytes.get(from..from + len as usize))
    }

    /// Returns the checksum of a range, or `None` if it ends beyond the file. The range is read in pieces.
    pub fn checksum(&mut self, range: Range<u64>) -> Result<Option<u32>, WalError> {
        let mut sum = 0;
        for offset in range.clone().step_by(self.ahead as usize) {
            let Some(piece) = self.get(offset, self.ahead.min(range.end - offset))? else { return Ok(None) };
            sum = quorate_crc::crc32c_append(sum, piece);
        }
        Ok(Some(sum))
    }

    /// Reads the buffered range of the segment again after a read error, sector by sector, to find the
    /// unreadable sectors.
    fn by_sectors(&mut self) -> Result<(), WalError> {
        let mut at = 0;
        while at < self.bytes.len() {
            let offset = self.start + at as u64;
            let len = ((SECTOR - offset % SECTOR) as usize).min(self.bytes.len() - at);
            let piece = &mut self.bytes[at..at + len];
            if let Err(error) = self.file.read_at(piece, offset) {
                piece.fill(0);
                if !is_unreadable(&error) || self.unreadable.len() >= UNREADABLE_SECTORS {
                    return Err(WalError::io("read", self.path.clone(), error));
                }
                let sector = offset - offset % SECTOR;
                if !self.unreadable.contains(&sector) {
                    self.unreadable.push(sector);
                }
            }
            at += len;
        }
        Ok(())
    }
}

/// Returns true if the error concerns single sectors and not the whole device.
pub fn is_unreadable(error: &std::io::Error) -> bool {
    error.raw_os_error() == Some(crate::memory::EIO)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_are_parsed_strictly() {
        assert_eq!(file_name(0x1f), "wal-000000000000001f.log");
        assert_eq!(number_of("wal-000000000000001f.log"), Some(0x1f));
        for other in
            ["wal-000000000000001F.log", "wal-1f.log", "wal-next.tmp", "wal-+00000000000001f.log", ""]
        {
            assert_eq!(number_of(other), None, "{other}");
        }
    }
}
