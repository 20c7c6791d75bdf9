//! Remembers that this member has been removed from its cluster.
//!
//! If an operator has declared a member lost, that member does not find its removal in its own log; it learns
//! of it from a peer. Several such members could still form a majority of the old membership, which their
//! logs show as current. So a member accepts no writes once it knows of its removal, and a file in its data
//! directory keeps it from serving after a restart.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

/// The name of the marker file which records that this member has been removed. Only its existence matters.
const FILE: &str = "removed";

const EXPLANATION: &str =
    "This member has been removed from its cluster. While this file exists, it serves no client.\n";

#[derive(Debug)]
pub struct Removal {
    data_dir: PathBuf,
    is_known: AtomicBool,
}

impl Removal {
    /// Checks whether the data directory has the file that records a removal.
    ///
    /// # Errors
    /// Fails if the file system cannot tell whether the file exists.
    pub fn read(data_dir: &Path) -> io::Result<Self> {
        Ok(Removal { data_dir: data_dir.to_owned(), is_known: data_dir.join(FILE).try_exists()?.into() })
    }

    /// Returns true if this member knows that it has been removed.
    pub fn is_known(&self) -> bool {
        self.is_known.load(Ordering::SeqCst)
    }

    /// Records the removal. If the file cannot be written, the removal is remembered only until the process
    /// exits.
    pub fn record(&self) {
        if !self.is_known.swap(true, Ordering::SeqCst)
            && let Err(error) = self.write()
        {
            tracing::warn!("cannot record the removal in {}: {error}", self.data_dir.display());
        }
    }

    fn write(&self) -> io::Result<()> {
        let path = self.data_dir.join(FILE);
        let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
        file.write_all(EXPLANATION.as_bytes())?;
        file.sync_all()?;
        File::open(&self.data_dir)?.sync_all()
    }

    /// Deletes the file that records this member's removal from its cluster. Called when a new member reuses
    /// an old data directory, or when the removed member founds a new cluster.
    ///
    /// # Errors
    /// Fails if the file exists and cannot be deleted durably.
    pub fn forget(data_dir: &Path) -> io::Result<()> {
        match fs::remove_file(data_dir.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| File::open(data_dir)?.sync_all()),
        }
    }
}
