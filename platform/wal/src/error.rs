//! The errors of the log. Each error message tells the operator what to do.
//!
//! Errors are cheap to clone because a failed log returns the same error from every later call. No error
//! affects writes that were already acknowledged. If `Wal::commit` fails with [`WalError::Write`],
//! [`WalError::Sync`] or [`WalError::NoSpace`], the host must end the process.

use std::io;
use std::sync::Arc;

use crate::GroupId;

#[derive(Clone, Debug, thiserror::Error)]
pub enum WalError {
    /// Another process holds the directory. Nothing was changed.
    #[error(
        "the data directory {dir} is in use by another node: stop that node first, or give this one a data \
         directory of its own"
    )]
    Locked { dir: String },
    /// The directory cannot be created, opened or read. Nothing was changed.
    #[error(
        "cannot use the data directory {dir}: {error}; check that it is a directory on a healthy disk and \
         that this user may read, write and enter it"
    )]
    Directory {
        dir: String,
        /// The system's error.
        error: Arc<io::Error>,
    },
    /// Something other than a write or a sync failed. If this happens at open, nothing is lost: try again
    /// once the cause is gone.
    #[error("cannot {action} {file}: {error}; check the disk and the permissions, then start the node again")]
    Io {
        action: &'static str,
        file: String,
        /// The system's error.
        error: Arc<io::Error>,
    },
    /// A write failed. Acknowledged operations are intact; those in this write were never acknowledged.
    #[error(
        "write failed on {file}: {error}; this node stops so that it never acknowledges what is not \
         durable; check the disk, then restart"
    )]
    Write {
        file: String,
        /// The system's error.
        error: Arc<io::Error>,
    },
    /// A sync failed. The kernel may have dropped the data and will not report it again, so retrying is
    /// useless.
    #[error(
        "fsync failed on {file}: {error}; the kernel may have dropped the data; this node stops so that it \
         never acknowledges what is not durable; check the disk, then restart"
    )]
    Sync {
        file: String,
        /// The system's error.
        error: Arc<io::Error>,
    },
    /// The disk is full. Acknowledged operations are intact.
    #[error(
        "no space left on the disk for {file}; everything acknowledged is safe; free some space on that \
         disk, then start the node again"
    )]
    NoSpace {
        /// The file that could not be created or extended.
        file: String,
    },
    /// Acknowledged data cannot be read, and the rest of the log is not enough to recover from that. Nothing
    /// was changed.
    #[error(
        "{file} is damaged at byte {offset} (frame {sequence}): {why}. What this member promised and stored \
         there cannot be told from the rest of the log, so the log is left as it is and this member does not \
         start. Keep a copy of the directory for examination, then let the peers restore it: start this \
         member with --replace-lost-disk (docs/operate/troubleshooting.md, \"A lost disk\")"
    )]
    Damaged {
        file: String,
        /// The offset in the file, in bytes.
        offset: u64,
        /// The sequence number of the frame that was expected at `offset`.
        sequence: u64,
        /// What is wrong with the frame, and why it cannot just be a last write torn by a crash.
        why: String,
    },
    /// Entries that no other member has are damaged, or the device fails to read them. Nothing was changed.
    #[error(
        "{file} is damaged or cannot be read at byte {offset}, and no other member has these entries. The \
         log is left as it is: check the disk, and start again. If the error stays, restore a backup, or \
         start once with --force-new-cluster, which gives up these entries and all later ones"
    )]
    Unreadable { file: String, offset: u64 },
    /// No copy of the superblock can be read, or both are missing although there is a log. Nothing was
    /// changed.
    #[error(
        "the superblock {file} cannot be trusted: {why}. This member does not start. Keep a copy of the \
         directory for examination, then let the peers restore it: start this member with \
         --replace-lost-disk (docs/operate/troubleshooting.md, \"A lost disk\")"
    )]
    Superblock { file: String, why: String },
    /// The log has a level that this release does not support. Nothing was changed.
    #[error(
        "{file} is of level {found}, this release can do level {known} and the one before: start the node with the release that \
         wrote it, or with the next one after that (docs/operate/upgrading.md)"
    )]
    Level {
        file: String,
        found: u32,
        /// The highest level that this release supports.
        known: u32,
    },
    /// The log is another member's, another cluster's or another protocol's. Nothing was changed.
    #[error(
        "{dir} holds the log of {what} {found}, but this node is configured as {what} {wanted}: use the \
         data directory that belongs to it, or correct the configuration"
    )]
    Foreign {
        dir: String,
        /// Which part of the log's identity differs: "cluster", "node" or "protocol".
        what: &'static str,
        /// The cluster, node or protocol that the log records.
        found: String,
        /// The cluster, node or protocol that this member is configured with.
        wanted: String,
    },
    /// The protocol's name is empty, or too long for the superblock. Nothing was changed.
    #[error("the protocol name {protocol:?} must have 1 to 64 bytes")]
    ProtocolName { protocol: String },
    /// The caller tried to append operations that recovery would be unable to read back. This is a bug of the
    /// caller. Nothing was buffered.
    #[error("group {group} asked to append {what}: refused, since the log could not be read back")]
    Refused { group: GroupId, what: String },
}

impl WalError {
    /// Converts the error of any operation other than a write to the log or a sync.
    pub(crate) fn io(action: &'static str, file: String, error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => WalError::NoSpace { file },
            _ => WalError::Io { action, file, error: Arc::new(error) },
        }
    }

    pub(crate) fn write(file: String, error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => WalError::NoSpace { file },
            _ => WalError::Write { file, error: Arc::new(error) },
        }
    }

    /// Converts the error of a sync. As for a write, a full disk becomes `NoSpace`: a file system with
    /// delayed allocation may report it only at the sync.
    pub(crate) fn sync(file: String, error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => WalError::NoSpace { file },
            _ => WalError::Sync { file, error: Arc::new(error) },
        }
    }
}
