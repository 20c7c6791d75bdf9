//! What can fail, with the path and the remedy.

use std::io;
use std::sync::Arc;

/// After any of these, the blocks that were held still are, except the one that is reported as damaged.
#[derive(Clone, Debug, thiserror::Error)]
pub enum BlockError {
    #[error("the disk is too full for more objects: delete some, enlarge the disk or add a member")]
    Full,
    /// The block is no longer held.
    #[error("a block in {path} is damaged and was dropped; if this happens again, replace the disk")]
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
    pub(crate) fn from_io(path: String, error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => BlockError::Full,
            io::ErrorKind::ResourceBusy => BlockError::Locked { path },
            _ => BlockError::Io { path, error: Arc::new(error) },
        }
    }
}

/// Returns true if a failed read means that the bytes are lost, not that the process lacks a resource or a permission.
pub(crate) fn is_damage(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
    const EIO: i32 = 5;
    error.raw_os_error() == Some(EIO) || matches!(error.kind(), InvalidData | NotFound | UnexpectedEof)
}
