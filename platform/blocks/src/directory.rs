//! Blocks on the file system, in a folder that is created only when the first file is written.
//!
//! The member locks the folder against other processes. Two things are checked before a file is created,
//! opened for writing or removed. The path must still lead to the locked folder. And the *label*, the file
//! that says to which member the folder belongs, must still be there. So a folder that is removed, emptied or
//! unmounted is not created again, and whatever has taken its place is not touched. A new pack file never
//! overwrites an existing file.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_wal::{Disk, DiskFile, RealDisk, WalError};

use crate::blocks::{Blocks, Options, lock};
use crate::direct::PackFile;
use crate::error::BlockError;
use crate::format::{PAGE_BYTES, PREFIX};
use crate::index::IndexOptions;
use crate::space::{Capacity, Space, has_room};

/// The file that says to which member the folder belongs. The caller defines its content.
const LABEL: &str = "label";

/// The file with which [`Directory::probe`] tests the disk.
const PROBE: &str = "probe";

pub type DiskBlocks = Blocks<Directory>;

impl DiskBlocks {
    /// Opens the block store in a folder. Locks the folder now if it exists, and otherwise at the first
    /// write. Writes fail with [`BlockError::Full`] while [`has_room`] returns false.
    pub fn open_directory(path: &Path, cluster: u64) -> Result<Self, BlockError> {
        let blocks = Self::unloaded_directory(path, cluster);
        blocks.load()?;
        Ok(blocks)
    }

    /// Like `open_directory`, but does not touch the disk: the block store is [unloaded](Blocks::unloaded)
    /// until `load` is called.
    pub fn unloaded_directory(path: &Path, cluster: u64) -> Self {
        let mut blocks = Blocks::unloaded(Directory::new(path), cluster, Options::default());
        let path = path.to_path_buf();
        blocks.has_room = Box::new(move || has_room(&path));
        blocks
    }

    /// Keeps the index in the folder `path`, which is created by the first checkpoint. The index does not use
    /// the [reserve](has_room) of that file system. See [`Blocks::set_index_disk`].
    pub fn set_index_directory(&self, path: PathBuf, nonce: u64) {
        let disk = Directory::new(&path);
        let has_room = move |bytes| Capacity::of(&path).is_none_or(|it| it.spare_bytes >= Some(bytes));
        self.set_index_disk(disk, IndexOptions::default(), nonce, has_room);
    }

    /// Finds packs whose files were deleted externally, and marks their blocks as
    /// [in doubt](crate#nothing-is-freed-on-a-guess). Returns the number of these blocks. Without this check,
    /// each such block would count as stored until it is read.
    pub fn doubt_vanished_packs(&self) -> Result<usize, BlockError> {
        // Get the packs from the index before listing the folder. In the other order, a pack created in
        // between would look deleted.
        let (packs, disk) = (self.index().packs(), self.disk());
        if packs.is_empty() {
            return Ok(0);
        }
        let files = disk.existing().and_then(|found| found.list()).map_err(|error| disk.error(error))?;
        let files = BTreeSet::from_iter(files);
        Ok(packs
            .iter()
            .map(|pack| self.index().set_vanished(pack.number, !files.contains(&pack.file())))
            .sum())
    }
}

/// A folder that is created and locked when its first file is written.
#[derive(Clone, Debug)]
pub struct Directory {
    path: PathBuf,
    disk: Arc<Mutex<Option<RealDisk>>>,
    has_label: Arc<AtomicBool>,
    space: Arc<Space>,
}

impl Directory {
    fn new(path: &Path) -> Self {
        Directory {
            path: path.into(),
            disk: Arc::default(),
            has_label: Arc::default(),
            space: Arc::default(),
        }
    }

    /// Returns the disk space that the pack files use. Never waits for the disk.
    pub fn used_bytes(&self) -> u64 {
        self.space.used_bytes()
    }

    pub fn has_packs(&self) -> Result<bool, BlockError> {
        Ok(self.list().map_err(|error| self.error(error))?.iter().any(|file| file.starts_with(PREFIX)))
    }

    /// Returns the folder's label, or `None` if there is no folder or no label.
    pub fn label(&self) -> Result<Option<Vec<u8>>, BlockError> {
        let label = self.found().and_then(|disk| disk.map_or(Ok(None), |disk| disk.read_whole(LABEL)));
        let label = label.map_err(|error| self.error(error))?;
        self.has_label.store(label.is_some(), Ordering::Relaxed);
        Ok(label)
    }

    /// Replaces the label, atomically and durably. The caller must know that the folder belongs to this
    /// member.
    pub fn set_label(&self, label: &[u8]) -> Result<(), BlockError> {
        self.created()
            .and_then(|disk| disk.replace_whole(LABEL, label))
            .map_err(|error| self.error(error))?;
        self.has_label.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Fails if the folder was removed, emptied or replaced since it was locked.
    pub fn check_in_place(&self) -> Result<(), BlockError> {
        let is_locked = lock(&self.disk).is_some();
        if is_locked { self.in_place().map(drop).map_err(|error| self.error(error)) } else { Ok(()) }
    }

    /// Asks the operating system whether files may be created in the folder, without creating one.
    pub fn check_writable(&self) -> Result<(), BlockError> {
        match rustix::fs::access(&self.path, rustix::fs::Access::WRITE_OK) {
            Ok(()) | Err(rustix::io::Errno::NOENT) => Ok(()),
            Err(error) => Err(self.error(error.into())),
        }
    }

    /// Tests the disk: writes, syncs and removes a small file. Creates the folder if it has never existed.
    /// Returns true if the file system can punch holes in files.
    pub fn probe(&self) -> Result<bool, BlockError> {
        let probe = |disk: RealDisk| {
            let (file, mut first) = (disk.create(PROBE)?, [1]);
            let tried = file
                .write_at(&[Bytes::from(vec![1; 2 * PAGE_BYTES as usize])], 0)
                .and_then(|()| file.sync())
                .and_then(|()| file.punch(0..PAGE_BYTES.into()))
                .and_then(|()| file.read_at(&mut first, 0));
            tried.and(disk.remove(PROBE)).map(|()| first == [0])
        };
        self.created().and_then(probe).map_err(|error| self.error(error))
    }

    /// Returns a handle to the folder, or `None` if the folder does not exist. The folder is locked against
    /// other processes when it is first found.
    fn found(&self) -> io::Result<Option<RealDisk>> {
        let mut known = lock(&self.disk);
        if known.is_none() && self.path.try_exists()? {
            *known = Some(open_locked(&self.path)?);
        }
        Ok(known.clone())
    }

    fn existing(&self) -> io::Result<RealDisk> {
        lock(&self.disk).clone().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn in_place(&self) -> io::Result<RealDisk> {
        let disk = self.existing()?;
        let needs_label = self.has_label.load(Ordering::Relaxed);
        match disk.is_in_place()? && (!needs_label || self.path.join(LABEL).try_exists()?) {
            true => Ok(disk),
            false => Err(io::Error::other("the folder was removed, emptied, unmounted or replaced")),
        }
    }

    fn created(&self) -> io::Result<RealDisk> {
        let mut known = lock(&self.disk);
        if known.is_none() {
            let disk = open_locked(&self.path)?;
            if disk.list()?.iter().any(|file| file.starts_with(PREFIX) || file == LABEL) {
                // The folder was absent earlier, but another process has since written here, or a disk was
                // mounted.
                return Err(io::ErrorKind::ResourceBusy.into());
            }
            *known = Some(disk);
        }
        drop(known);
        self.in_place()
    }

    fn error(&self, error: io::Error) -> BlockError {
        BlockError::from_io(self.path.display().to_string(), error)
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
        let Some(disk) = self.found()? else { return Ok(Vec::new()) };
        let files = disk.list()?;
        for pack in files.iter().filter(|file| file.starts_with(PREFIX)).map(|file| self.path.join(file)) {
            self.space.set(&pack, pack.metadata().map_or(0, |found| found.blocks() * 512));
        }
        Ok(files)
    }

    fn create(&self, file: &str) -> io::Result<PackFile> {
        let (disk, path) = (self.created()?, self.path.join(file));
        if path.try_exists()? {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        Ok(PackFile::new(disk.create(file)?, path, Some(Arc::clone(&self.space))))
    }

    fn open(&self, file: &str) -> io::Result<PackFile> {
        Ok(PackFile::new(self.in_place()?.open(file)?, self.path.join(file), Some(Arc::clone(&self.space))))
    }

    fn open_read_only(&self, file: &str) -> io::Result<PackFile> {
        Ok(PackFile::new(self.existing()?.open_read_only(file)?, self.path.join(file), None))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.in_place()?.rename(from, to)
    }

    fn remove(&self, file: &str) -> io::Result<()> {
        let removed = self.in_place()?.remove(file);
        if removed.as_ref().err().is_none_or(|error| error.kind() == io::ErrorKind::NotFound) {
            self.space.remove(&self.path.join(file));
        }
        removed
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.existing()?.sync_dir()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
