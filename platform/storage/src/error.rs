//! Errors of the state on disk.
//!
//! A failure to open the state leaves the disk unchanged. A failure to write a checkpoint is fatal: the
//! process must exit. After a failed write, redb (the embedded database that holds the state) refuses every
//! operation. Besides, a failed fsync drops pages that cannot be written again. A restart is safe, because
//! the last durable checkpoint is intact.

use std::io;
use std::path::{Path, PathBuf};

use quorate_kv::{LeaseId, Revision};

use crate::image::ImageError;

#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The file system is full. No durable data is lost.
    #[error("no space left for {path}: free some on its file system, then start again")]
    Full { path: PathBuf },
    /// Another process has the file open.
    #[error("{path} is in use by another process: stop that one first, or use another data directory")]
    InUse { path: PathBuf },
    /// An error of the operating system.
    #[error("cannot {action} {path}: {source}: check its owner, its permissions and its disk")]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    /// The content is damaged.
    #[error(
        "{path} is damaged ({what}): do not edit or delete it piecemeal; what it held is to be fetched from the other \
         members, see docs/operate/troubleshooting.md, \"A lost disk\""
    )]
    Damaged { path: PathBuf, what: String },
    /// The file was written by another release.
    #[error(
        "{path} has state format {found}, this release reads format {expected}: run a release that reads it"
    )]
    Format {
        path: PathBuf,
        /// The format number in the file.
        found: u32,
        /// The format that this release reads.
        expected: u32,
    },
    /// The file `CURRENT` names a state file that does not exist.
    #[error("{current} names {path}, which is missing: restore it, or restore the directory from a backup")]
    Missing { current: PathBuf, path: PathBuf },
    /// There are several state files (generations), and the file `CURRENT`, which names the one to use, is
    /// missing.
    #[error("{current} is missing and the directory holds generations {found:?}: write the name of the one to \
             use, such as state-{}.redb, into it", found.last().copied().unwrap_or(1))]
    Ambiguous { current: PathBuf, found: Vec<u64> },
    #[error("the snapshot received for {path} is unusable: {source}: it will be asked for again")]
    Image {
        /// The state file that was being built from the received snapshot.
        path: PathBuf,
        source: ImageError,
    },
}

impl StorageError {
    /// Returns true if the data on disk is damaged, so that only another copy of the state helps. The caller
    /// should then [set the data aside](crate::set_aside) and fetch such a copy. After any other error, the
    /// operator can remove the cause and try again.
    pub fn is_damage(&self) -> bool {
        matches!(
            self,
            StorageError::Damaged { .. } | StorageError::Missing { .. } | StorageError::Ambiguous { .. }
        )
    }

    pub(crate) fn io(action: &'static str, path: &Path, source: io::Error) -> StorageError {
        let path = path.to_owned();
        match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => StorageError::Full { path },
            _ => StorageError::Io { action, path, source },
        }
    }

    pub(crate) fn engine(action: &'static str, path: &Path, error: impl Into<redb::Error>) -> StorageError {
        match error.into() {
            // The engine reports these errors if the file is not a redb database, or is truncated.
            redb::Error::Io(error)
                if matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof) =>
            {
                StorageError::damaged(path, error)
            }
            redb::Error::Io(error) => StorageError::io(action, path, error),
            error @ (redb::Error::PreviousIo | redb::Error::Backend(_) | redb::Error::Unsupported) => {
                StorageError::io(action, path, io::Error::other(error.to_string()))
            }
            redb::Error::DatabaseAlreadyOpen => StorageError::InUse { path: path.to_owned() },
            error => StorageError::damaged(path, error),
        }
    }

    pub(crate) fn damaged(path: &Path, what: impl ToString) -> StorageError {
        StorageError::Damaged { path: path.to_owned(), what: what.to_string() }
    }

    pub(crate) fn lease(path: &Path, id: LeaseId) -> StorageError {
        StorageError::damaged(path, format!("lease {id:x} fails its checksum"))
    }

    pub(crate) fn page(path: &Path, id: u64) -> StorageError {
        StorageError::damaged(path, format!("page {id} of its index is missing or fails its checksum"))
    }

    /// The error for an action that needs a whole state, while an incremental image is being applied.
    pub(crate) fn partial(action: &'static str, path: &Path) -> StorageError {
        StorageError::io(action, path, io::Error::other("a snapshot is only partly installed"))
    }

    pub(crate) fn record(path: &Path, revision: Revision) -> StorageError {
        let what = format!("the record of revision {}.{} fails its checksum", revision.main, revision.sub);
        StorageError::damaged(path, what)
    }
}
