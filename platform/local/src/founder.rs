//! Remembers that this member has founded a large cluster, with a release that knows observers.
//!
//! Such a cluster chooses five voters by itself, whereas an upgraded
//! one keeps all. The replicated state cannot record the difference: it stays at the lowest level until all
//! members have answered, and the founders may restart before that.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// The name of the marker file in the data directory. Only its existence matters.
const FILE: &str = "founder";

const EXPLANATION: &str = "This member has founded a large cluster that chooses its voters by itself.\n";

/// An I/O error counts as false. All members then keep voting, and the status asks the operator to choose.
pub fn is_recorded(data_dir: &Path) -> bool {
    data_dir.join(FILE).exists()
}

/// Creates the marker file.
///
/// # Errors
/// Fails if the file cannot be written durably.
pub fn record(data_dir: &Path) -> io::Result<()> {
    let path = data_dir.join(FILE);
    let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    file.write_all(EXPLANATION.as_bytes())?;
    file.sync_all()?;
    File::open(data_dir)?.sync_all()
}

/// Deletes the marker file, when a new member reuses a data directory.
///
/// # Errors
/// Fails if the file exists and cannot be deleted durably.
pub fn forget(data_dir: &Path) -> io::Result<()> {
    match fs::remove_file(data_dir.join(FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| File::open(data_dir)?.sync_all()),
    }
}
