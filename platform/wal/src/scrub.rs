//! Reads written frames again, to find damage while the peers still have copies of the entries.
//!
//! [`Wal::scrub`] checks the durable frames in turn, a few per call. It checks what recovery would check:
//! that each frame has the expected offset and sequence number, and that its checksums match. It changes
//! nothing. The next start skips the damage and fetches the lost entries; see the crate's documentation.
//!
//! Recent frames are usually read from the page cache. So a scrub mainly tests the parts of the disk that
//! hold old segments.

use crate::damage::Damage;
use crate::disk::{Disk, DiskFile};
use crate::error::WalError;
use crate::frame::{FrameAddress, HEADER_BYTES, Header, Kind, SECTOR};
use crate::segment::{WINDOW_BYTES, Window, file_name};
use crate::wal::Wal;

/// Where the next scrub continues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    segment: u64,
    offset: u64,
    /// The sequence number that the next frame should have; 0 if unknown.
    sequence: u64,
    /// The segment and offset at which the expected frame should have been, if it was not found there.
    gap: Option<(u64, u64)>,
}

struct Bad {
    segment: u64,
    offset: u64,
    sequence: u64,
    frames: u64,
}

/// A frame with a valid header.
struct Verified {
    header: Header,
    /// Its summary and its payload match their checksums.
    is_intact: bool,
}

/// Verifies the frame at `place`. Returns `None` if there is no valid header. A frame can have many
/// megabytes, so it is never in memory as a whole.
fn verify<F: DiskFile>(window: &mut Window<F>, place: FrameAddress) -> Result<Option<Verified>, WalError> {
    let Some(bytes) = window.get(place.offset, HEADER_BYTES as u64)? else { return Ok(None) };
    let Some((header, _)) = Header::decode(bytes, place) else { return Ok(None) };
    let summary_at = place.offset + HEADER_BYTES as u64;
    let payload_at = summary_at + u64::from(header.summary_length);
    let is_intact = window.checksum(summary_at..payload_at)? == Some(header.summary)
        && window.checksum(payload_at..payload_at + u64::from(header.length))? == Some(header.payload);
    Ok(Some(Verified { header, is_intact }))
}

impl Cursor {
    /// Advances past the frame at the cursor. Returns the frames that turn out to be missing before it, and
    /// the frame itself if it is damaged.
    fn step(&mut self, seen: Option<Verified>) -> [Option<Bad>; 2] {
        let here = (self.segment, self.offset);
        let Some(Verified { header, is_intact }) = seen.filter(|seen| seen.header.kind != Kind::Seal) else {
            self.gap.get_or_insert(here);
            self.offset += SECTOR;
            return [None, None];
        };
        let missing = self.missing(header.sequence);
        self.offset += header.span();
        self.sequence = header.sequence + 1;
        self.gap = None;
        let this = Bad { segment: here.0, offset: here.1, sequence: header.sequence, frames: 1 };
        [missing, (!is_intact).then_some(this)]
    }

    /// Returns the frames that are missing just before the frame with the number `sequence`, if any.
    fn missing(&self, sequence: u64) -> Option<Bad> {
        let (segment, offset) = self.gap?;
        match self.sequence {
            // The lost frames begin at the oldest segment's start frame, whose sequence number is unknown.
            0 => Some(Bad { segment, offset, sequence: 0, frames: 0 }),
            expected => {
                let frames = sequence.checked_sub(expected).filter(|frames| *frames > 0)?;
                Some(Bad { segment, offset, sequence: expected, frames })
            }
        }
    }
}

impl<D: Disk> Wal<D> {
    /// Verifies about `bytes` bytes of the log, in whole frames. It continues where the last call stopped,
    /// and wraps around to the oldest segment. Returns newly found damage. A restart recovers from that
    /// damage, provided that the peers are running and can supply the lost entries. Reads synchronously, so
    /// call it regularly with small sizes.
    pub fn scrub(&mut self, bytes: u64) -> Result<Vec<Damage>, WalError> {
        self.check_failure()?;
        let mut cursor = self.scrub_cursor();
        let tip = self.position();
        let file = file_name(cursor.segment);
        let path = self.disk.path(&file);
        let handle = self.disk.open(&file).map_err(|error| WalError::io("open", path.clone(), error))?;
        let mut window = Window::new(handle, path, bytes.clamp(SECTOR, WINDOW_BYTES))?;
        let end = if cursor.segment == tip.segment { tip.offset } else { window.size() };
        let stop = end.min(cursor.offset.saturating_add(bytes));
        let begin = cursor.offset;
        let mut found = Vec::new();
        while cursor.offset < stop {
            let place = FrameAddress { salt: self.salt, segment: cursor.segment, offset: cursor.offset };
            found.extend(cursor.step(verify(&mut window, place)?).into_iter().flatten());
        }
        self.metrics.scrubbed_bytes += cursor.offset - begin;
        if cursor.offset >= end {
            let done = cursor.segment == tip.segment;
            found.extend(cursor.missing(tip.sequence).filter(|_| done));
            let next = Cursor { segment: cursor.segment + 1, offset: 0, ..cursor };
            self.metrics.scrub_rounds += u64::from(done);
            cursor = if done { Cursor::default() } else { next };
        }
        self.cursor = cursor;
        let new = found.into_iter().filter_map(|Bad { segment, offset, sequence, frames }| {
            let why = "it cannot be read, or does not match its checksums".to_owned();
            let file = self.disk.path(&file_name(segment));
            self.remember(Damage { file, offset, sequence, frames, why })
        });
        Ok(new.collect())
    }

    /// Returns the scrub cursor. If its segment is no longer in use, the cursor is moved to the start of a
    /// segment that is.
    fn scrub_cursor(&self) -> Cursor {
        let mut numbers = self.segments.iter().map(|segment| segment.number);
        let segment =
            numbers.clone().find(|number| *number >= self.cursor.segment).or_else(|| numbers.next());
        match segment.unwrap_or(self.tip.segment) {
            segment if segment == self.cursor.segment => self.cursor,
            segment => Cursor { segment, ..Cursor::default() },
        }
    }

    /// Records `damage` and returns it, or returns `None` if it is known already.
    fn remember(&mut self, damage: Damage) -> Option<Damage> {
        let is_known = |known: &Damage| {
            let frames = known.sequence..known.sequence + known.frames;
            frames.contains(&damage.sequence) || (&known.file, known.offset) == (&damage.file, damage.offset)
        };
        if self.damage.iter().any(is_known) {
            return None;
        }
        self.damage.push(damage.clone());
        Some(damage)
    }
}
