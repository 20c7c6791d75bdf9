//! Temporary folders that another process removes if their own process is killed.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tempfile::{Builder, TempDir};

/// The file that is locked while its folder is in use.
const LOCK: &str = "lock";

/// The subfolder for the files. It is removed before the lock file, so that a removal that is interrupted
/// leaves a folder that is still recognised as abandoned.
const FILES: &str = "files";

/// A temporary folder on a disk, which only its owner can read. It is removed when this value is dropped, or
/// else by [`Scratch::remove_abandoned`].
pub struct Scratch {
    files: TempDir,
    /// This is closed before its folder is removed, because NFS keeps the name of an open file.
    _lock: File,
    _folder: TempDir,
}

impl Scratch {
    /// Returns a prefix with this host's name, for a parent that several hosts may share. Some shared file
    /// systems do not show a lock to other hosts, which would take the folder for abandoned.
    pub fn prefix_of_host(name: &str) -> String {
        let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        format!("{name}-{}+", host.trim().replace('/', "-"))
    }

    /// Creates a folder in `parent` whose name begins with `prefix`.
    pub fn new(parent: &Path, prefix: &str) -> io::Result<Self> {
        let private = Permissions::from_mode(crate::PRIVATE);
        let folder = Builder::new().prefix(prefix).permissions(private).tempdir_in(parent)?;
        // Lock the file first, and only then give it its final name. Another process that found an unlocked
        // lock file would take the folder for abandoned, and remove it. On a file system without locks the
        // file never gets that name, so no other process ever removes the folder.
        let unnamed = folder.path().join("new-lock");
        let lock = File::create(&unnamed)?;
        if lock.lock().is_ok() {
            fs::rename(unnamed, folder.path().join(LOCK))?;
        }
        let files = Builder::new().prefix(FILES).rand_bytes(0).tempdir_in(&folder)?;
        Ok(Scratch { files, _lock: lock, _folder: folder })
    }

    /// Returns the folder in which to create files.
    pub fn path(&self) -> &Path {
        self.files.path()
    }

    /// Removes the folders with this prefix that killed processes have left in `parent`, and returns their
    /// paths. It skips what it cannot read or remove, such as the folders of other users.
    pub fn remove_abandoned(parent: &Path, prefix: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(parent).into_iter().flatten().flatten();
        entries
            .filter(|entry| entry.file_name().as_encoded_bytes().starts_with(prefix.as_bytes()))
            .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
            .map(|entry| entry.path())
            .filter(|folder| is_abandoned(folder) && remove(folder).is_ok())
            .collect()
    }
}

/// A folder without the lock file is being created, or belongs to another program.
fn is_abandoned(folder: &Path) -> bool {
    let lock = folder.join(LOCK);
    // On NFS, an exclusive lock needs a file that is open for writing.
    lock.is_file() && File::options().write(true).open(lock).is_ok_and(|lock| lock.try_lock().is_ok())
}

fn remove(folder: &Path) -> io::Result<()> {
    // If this fails, the subfolder is missing, or the next step fails too.
    let _ = fs::remove_dir_all(folder.join(FILES));
    fs::remove_dir_all(folder)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processes_that_start_together_keep_their_folders() {
        let parent = tempfile::tempdir().unwrap();
        let start_often = || {
            for _ in 0..2_000 {
                Scratch::remove_abandoned(parent.path(), "scratch-");
                let scratch = Scratch::new(parent.path(), "scratch-").unwrap();
                assert!(scratch.path().with_file_name(LOCK).exists());
            }
        };
        std::thread::scope(|scope| (0..4).for_each(|_| _ = scope.spawn(start_often)));
    }

    #[test]
    fn only_a_folder_with_the_prefix_and_an_unlocked_lock_file_is_abandoned() {
        let parent = tempfile::tempdir().unwrap();
        let in_use = Scratch::new(parent.path(), "scratch-").unwrap();
        let paths = ["scratch-abandoned/lock", "scratch-foreign/notes", "other/lock"];
        let [abandoned, foreign, other] = paths.map(|path| parent.path().join(path));
        for file in [&abandoned, &foreign, &other] {
            fs::create_dir(file.parent().unwrap()).unwrap();
            File::create(file).unwrap();
        }
        assert_eq!(Scratch::remove_abandoned(parent.path(), "scratch-"), [abandoned.parent().unwrap()]);
        assert!(!abandoned.exists() && foreign.exists() && other.exists() && in_use.path().exists());
    }
}
