//! An executor's folder for data between stages.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use tempfile::{Builder, TempDir};

const PREFIX: &str = "quorate-executor-";

/// The file that is locked while the executor runs.
const LOCK: &str = "lock";

/// The scratch folder. It is removed when this value is dropped. If the executor is killed, the folder is
/// removed by the next executor that starts with the same parent folder.
pub struct Scratch {
    folder: TempDir,
    _lock: File,
}

impl Scratch {
    pub fn new(parent: &Path) -> io::Result<Self> {
        remove_abandoned(parent)?;
        let folder = Builder::new().prefix(PREFIX).tempdir_in(parent)?;
        // Lock the file first, and only then give it its final name. Another executor that found an unlocked
        // lock file would take the folder for abandoned, and remove it.
        let unnamed = folder.path().join("new-lock");
        let lock = File::create(&unnamed)?;
        lock.lock()?;
        fs::rename(unnamed, folder.path().join(LOCK))?;
        Ok(Scratch { folder, _lock: lock })
    }

    pub fn path(&self) -> &Path {
        self.folder.path()
    }
}

fn remove_abandoned(parent: &Path) -> io::Result<()> {
    for entry in fs::read_dir(parent)? {
        let entry = entry?;
        if !entry.file_name().as_encoded_bytes().starts_with(PREFIX.as_bytes()) {
            continue;
        }
        // A folder without the lock file is being created, or belongs to another program.
        let is_abandoned = File::open(entry.path().join(LOCK)).is_ok_and(|lock| lock.try_lock().is_ok());
        if is_abandoned && fs::remove_dir_all(entry.path()).is_ok() {
            log::info!("removed {}, which a killed executor had left", entry.path().display());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn executors_that_start_together_keep_their_folders() {
        let parent = tempfile::tempdir().unwrap();
        let start_often = || {
            for _ in 0..2_000 {
                let scratch = Scratch::new(parent.path()).unwrap();
                assert!(scratch.path().join(LOCK).exists());
            }
        };
        std::thread::scope(|scope| (0..4).for_each(|_| _ = scope.spawn(start_often)));
    }
}
