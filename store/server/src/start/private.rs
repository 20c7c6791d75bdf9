//! Only the operating system user that runs the member may read the data that clients store.
//!
//! Files and directories are created with permissions for that user only, whatever the umask. A directory may
//! still be open to other users, if an operator created it or an earlier release relied on the umask. So each
//! start also restricts such directories. A directory that is shared with other programs is left alone.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

/// The permission bits of a file's Unix group and of all other users.
const OTHERS: u32 = 0o077;

/// The sticky bit, which marks a directory that is shared, such as `/tmp`.
const STICKY: u32 = 0o1000;

/// Creates a private directory, with its parents.
pub fn create(directory: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)
}

/// Makes the directories of the log and of the groups' states accessible to their Unix owner only. This
/// includes a log in `--wal-dir`.
pub fn close_data(data_dir: &Path) {
    close(&data_dir.join("wal"));
    if data_dir.metadata().is_ok_and(|found| found.permissions().mode() & OTHERS != 0) {
        let entries = fs::read_dir(data_dir).into_iter().flatten().flatten();
        entries
            .filter(|entry| entry.file_name().as_encoded_bytes().starts_with(b"state"))
            .for_each(|state| close(&state.path()));
    }
}

/// Makes a directory of plain files accessible to its owner only, or logs a warning if it cannot. A missing
/// directory is skipped, because the code that opens it reports the error.
pub fn close(directory: &Path) {
    let Some(found) = directory.metadata().ok().filter(fs::Metadata::is_dir) else { return };
    let (mode, path) = (found.permissions().mode(), directory.display());
    if mode & OTHERS == 0 {
        return;
    }
    let closed = is_shared(directory, mode).and_then(|is_shared| match is_shared {
        true => Err(io::Error::other("it seems to be shared with other programs")),
        false => fs::set_permissions(directory, Permissions::from_mode(mode & !OTHERS)),
    });
    match closed {
        Ok(()) => tracing::info!("{path} was open to other users, and is closed now"),
        Err(error) => tracing::warn!(
            "other users may read the data in {path}, which stays open: {error}; give it mode 0700"
        ),
    }
}

fn is_shared(directory: &Path, mode: u32) -> io::Result<bool> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() && entry.file_name() != "lost+found" {
            return Ok(true);
        }
    }
    Ok(mode & STICKY != 0)
}
