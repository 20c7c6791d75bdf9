//! The errors of the block store. Their messages give the path and the remedy.

use std::io;
use std::sync::Arc;

/// An error of the block store. None of these errors destroys a block's bytes. A read that fails leaves its
/// block [in doubt](crate#nothing-is-freed-on-a-guess): the bytes are kept, since they may be readable later.
#[derive(Clone, Debug, thiserror::Error)]
pub enum BlockError {
    #[error("the disk is too full for more objects: delete some, enlarge the disk or add a member")]
    Full,
    #[error(
        "a block in {path} fails its checksum; it is kept until a sound copy replaces it. If this happens again, replace the disk"
    )]
    Damaged { path: String },
    #[error(
        "{path} belongs to cluster {found:x}, not to cluster {expected:x}: use another data directory, or move this one away"
    )]
    Foreign { path: String, found: u64, expected: u64 },
    #[error("{path} is in a format that this version cannot read: run the version that wrote it")]
    Format { path: String },
    #[error("{path} is in use by another process: stop it, or use another data directory")]
    Locked { path: String },
    #[error("a block has 1 byte to 1 MiB, not {bytes} bytes")]
    Length { bytes: usize },
    #[error("cannot use {path}: {error}; check the disk and the permissions")]
    Io { path: String, error: Arc<io::Error> },
}

impl BlockError {
    /// Converts an I/O error, distinguishing a full disk and a held lock from other errors.
    pub fn from_io(path: String, error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => BlockError::Full,
            io::ErrorKind::ResourceBusy => BlockError::Locked { path },
            _ => BlockError::Io { path, error: Arc::new(error) },
        }
    }

    /// Returns true if the process lacks descriptors or memory, which says nothing about the disk.
    pub fn is_exhaustion(&self) -> bool {
        matches!(self, BlockError::Io { error, .. } if is_exhaustion(error))
    }
}

/// Returns true if the data that was read is invalid, or the file is too short.
pub(crate) fn is_damage(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
}

pub(crate) fn is_exhaustion(error: &io::Error) -> bool {
    use io::ErrorKind::{Interrupted, OutOfMemory, WouldBlock};
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
        || matches!(error.kind(), Interrupted | OutOfMemory | WouldBlock)
}
