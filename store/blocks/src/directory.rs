//! Blocks on the file system, in a folder that exists only from the first write on.
//!
//! The folder usually shares its disk with the store's log, which must never find it full. So blocks leave a reserve.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use quorate_wal::{Disk, RealDisk, WalError};

use crate::blocks::{Blocks, Options, lock};
use crate::direct::PackFile;
use crate::error::BlockError;
use crate::format::PREFIX;

pub type DiskBlocks = Blocks<Directory>;

impl DiskBlocks {
    /// Locks the folder if it exists, and otherwise at the first write. Writes fail with [`BlockError::Full`] unless
    /// [`has_room`].
    pub fn open_directory(path: &Path, cluster: u64) -> Result<Self, BlockError> {
        let failed = |error| BlockError::from_io(path.display().to_string(), error);
        let disk = path.try_exists().and_then(|exists| exists.then(|| open_locked(path)).transpose());
        let directory = Directory { path: path.into(), disk: Arc::new(Mutex::new(disk.map_err(failed)?)) };
        let mut blocks = Blocks::open(directory, cluster, Options::default())?;
        let path = path.to_path_buf();
        blocks.has_room = Box::new(move || has_room(&path));
        Ok(blocks)
    }
}

/// Returns false if the file system of `path`, or of its nearest ancestor that exists, has less free space than its reserve:
/// 5 %, but at least 16 MiB and at most 2 GiB. A file system that does not tell its size has room.
pub fn has_room(path: &Path) -> bool {
    let mut ancestors = path.ancestors().chain([Path::new(".")]);
    ancestors.find_map(|ancestor| rustix::fs::statvfs(ancestor).ok()).is_none_or(|space| {
        let bytes = |fragments: u64| fragments.saturating_mul(space.f_frsize);
        space.f_blocks == 0 || bytes(space.f_bavail) >= reserve_bytes(bytes(space.f_blocks))
    })
}

fn reserve_bytes(total_bytes: u64) -> u64 {
    (total_bytes / 20).clamp(16 << 20, 2 << 30)
}

/// A folder that is created and locked with its first file.
#[derive(Clone, Debug)]
pub struct Directory {
    path: PathBuf,
    disk: Arc<Mutex<Option<RealDisk>>>,
}

impl Directory {
    fn existing(&self) -> io::Result<RealDisk> {
        lock(&self.disk).clone().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn created(&self) -> io::Result<RealDisk> {
        let mut known = lock(&self.disk);
        if let Some(disk) = &*known {
            return Ok(disk.clone());
        }
        let disk = open_locked(&self.path)?;
        if disk.list()?.iter().any(|file| file.starts_with(PREFIX)) {
            // Another process has written here since this one found no folder.
            return Err(io::ErrorKind::ResourceBusy.into());
        }
        Ok(known.insert(disk).clone())
    }
}

fn open_locked(path: &Path) -> io::Result<RealDisk> {
    RealDisk::open(path).map_err(|error| match error {
        WalError::Locked { .. } => io::ErrorKind::ResourceBusy.into(),
        WalError::Directory { error, .. } => io::Error::new(error.kind(), error),
        other => io::Error::other(other),
    })
}

impl Disk for Directory {
    type File = PackFile;

    fn path(&self, file: &str) -> String {
        self.path.join(file).display().to_string()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.existing().map_or(Ok(Vec::new()), |disk| disk.list())
    }

    fn create(&self, file: &str) -> io::Result<PackFile> {
        Ok(PackFile::new(self.created()?.create(file)?, self.path.join(file)))
    }

    fn open(&self, file: &str) -> io::Result<PackFile> {
        Ok(PackFile::new(self.existing()?.open(file)?, self.path.join(file)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.existing()?.rename(from, to)
    }

    fn remove(&self, file: &str) -> io::Result<()> {
        self.existing()?.remove(file)
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.existing()?.sync_dir()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_is_a_twentieth_within_bounds() {
        assert_eq!([100 << 20, 20 << 30, 1 << 40].map(reserve_bytes), [16 << 20, 1 << 30, 2 << 30]);
    }

    #[test]
    fn without_room_only_new_blocks_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        let mut blocks = DiskBlocks::open_directory(folder.path(), 1).unwrap();
        blocks.write([1; 24], b"held").unwrap();
        blocks.has_room = Box::new(|| false);
        assert!(matches!(blocks.write([2; 24], b"new"), Err(BlockError::Full)));
        blocks.write([1; 24], b"held").unwrap();
        blocks.remove(&[[1; 24]]).unwrap();
    }
}
