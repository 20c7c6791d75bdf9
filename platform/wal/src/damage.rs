//! Describes damage that does not prevent the log from being opened.

use std::fmt;

/// A place in the log's files that cannot be read any more.
///
/// Its content has been recovered as far as possible: from later frames or, if the place is in one of the two
/// copies of the superblock, from the other copy. Entries that are lost are listed by
/// [`Wal::missing`](crate::Wal::missing). The damage stays in the file, and is found at every start, until
/// its segment is no longer needed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    pub file: String,
    /// The offset in bytes.
    pub offset: u64,
    /// The sequence number of the first frame that cannot be read; 0 if it is unknown or the damage is not in
    /// a frame.
    pub sequence: u64,
    /// The number of unreadable frames; 0 if it is unknown or no frame is affected.
    pub frames: u64,
    pub why: String,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is damaged at byte {}", self.file, self.offset)?;
        match (self.sequence, self.frames) {
            (0, _) | (_, 0) => {}
            (first, 1) => write!(f, " (frame {first})")?,
            (first, frames) => write!(f, " (frames {first} to {})", first.saturating_add(frames - 1))?,
        }
        write!(f, ": {}", self.why)
    }
}
