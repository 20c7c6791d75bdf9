//! Implements the `Disk` trait on a real file system.
//!
//! Opening a [`RealDisk`] takes an exclusive `flock` on the directory itself, so there is no lock file that
//! could be left behind. The kernel releases the lock when the process ends, however it ends. The lock also
//! excludes a second member in the same process.
//!
//! Extending a file allocates its blocks and then writes zeros over them. Allocation alone would leave
//! extents that the file system marks as "unwritten". The first write to such an extent changes that mark, so
//! each fdatasync would also have to journal metadata. The zeros are synced piece by piece, because one sync
//! of a whole segment would delay commits on the same disk.
//!
//! Files and directories are created with permissions for their owner alone, whatever the umask. This module
//! removes a file, replaces it or punches holes in it only when the caller asks: the caller must know that
//! the data is no longer needed.

use std::fs::{DirBuilder, File, Metadata, OpenOptions};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use rustix::fs::{FlockOperation, flock};

use crate::disk::{Disk, DiskFile};
use crate::error::WalError;

/// The zeros that `allocate` writes, one buffer at a time, to fill the new part of a file.
static ZEROS: [u8; 1 << 18] = [0; 1 << 18];

/// While `allocate` fills a file with zeros, it syncs each time it has written this many bytes.
const SYNC_EVERY_BYTES: u64 = 4 << 20;

/// The kernel refuses more slices than this in one call (IOV_MAX).
const SLICES_PER_CALL: usize = 1024;

/// A locked directory. The lock lasts until all clones and every [`Preparer`](crate::Preparer) have been
/// dropped.
#[derive(Clone, Debug)]
pub struct RealDisk {
    path: Arc<PathBuf>,
    directory: Arc<File>,
    /// Whether files are synced at all; see [`RealDisk::without_sync`].
    synced: bool,
}

#[derive(Debug)]
pub struct RealFile {
    file: File,
    synced: bool,
}

impl RealDisk {
    /// Opens and locks `directory`, which is created (with its parents) if it does not exist.
    pub fn open(directory: impl AsRef<Path>) -> Result<Self, WalError> {
        let path = directory.as_ref();
        let dir = path.display().to_string();
        let refuse = |error: io::Error| WalError::Directory { dir: dir.clone(), error: Arc::new(error) };
        if !path.try_exists().map_err(refuse)? {
            DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(refuse)?;
            // Sync the parent, so that the entry for the new directory is durable too.
            let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
            let parent = File::open(parent.unwrap_or(Path::new("."))).map_err(refuse)?;
            parent.sync_all().map_err(refuse)?;
        }
        let handle = File::open(path).map_err(refuse)?;
        std::fs::read_dir(path).map_err(refuse)?;
        let lock = || flock(&handle, FlockOperation::NonBlockingLockExclusive);
        // On a network file system, a signal may interrupt the call.
        match rustix::io::retry_on_intr(lock) {
            Ok(()) => {
                Ok(RealDisk { path: Arc::new(path.to_path_buf()), directory: Arc::new(handle), synced: true })
            }
            Err(rustix::io::Errno::WOULDBLOCK) => Err(WalError::Locked { dir }),
            Err(error) => Err(refuse(error.into())),
        }
    }

    /// Opens an existing directory without locking it, for a caller that holds another lock.
    pub fn unlocked(directory: &Path) -> io::Result<Self> {
        Ok(RealDisk {
            path: Arc::new(directory.into()),
            directory: Arc::new(File::open(directory)?),
            synced: true,
        })
    }

    /// Disables syncs, so acknowledged data may be lost at a power failure. For tests only.
    pub fn without_sync(self) -> Self {
        RealDisk { synced: false, ..self }
    }

    /// Returns false if the path no longer leads to the directory that was locked: it was removed, moved or
    /// unmounted.
    pub fn is_in_place(&self) -> io::Result<bool> {
        leads_to(&self.path, &self.directory.metadata()?)
    }

    /// Returns the content of a small file, or `None` if the file does not exist.
    pub fn read_whole(&self, file: &str) -> io::Result<Option<Vec<u8>>> {
        match std::fs::read(self.join(file)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.map(Some),
        }
    }

    /// Creates or replaces a small file, atomically and durably.
    pub fn replace_whole(&self, file: &str, content: &[u8]) -> io::Result<()> {
        let temporary = format!("{file}.new");
        let new = self.create(&temporary)?;
        new.write_at(&[Bytes::copy_from_slice(content)], 0)?;
        new.sync()?;
        self.rename(&temporary, file)?;
        self.sync_dir()
    }

    fn join(&self, file: &str) -> PathBuf {
        self.path.join(file)
    }
}

impl RealFile {
    /// Returns the disk space that the file uses, without its holes.
    pub fn used_bytes(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.blocks() * 512)
    }

    /// Returns false if `path` leads to another file, or to none.
    pub fn is_at(&self, path: &Path) -> io::Result<bool> {
        leads_to(path, &self.file.metadata()?)
    }
}

fn leads_to(path: &Path, open: &Metadata) -> io::Result<bool> {
    match path.metadata() {
        Ok(found) => Ok((found.dev(), found.ino()) == (open.dev(), open.ino())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

impl Disk for RealDisk {
    type File = RealFile;

    fn path(&self, file: &str) -> String {
        self.join(file).display().to_string()
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for item in std::fs::read_dir(&*self.path)? {
            // Skip names that are not UTF-8: the log never creates such files.
            names.extend(item?.file_name().into_string().ok());
        }
        names.sort_unstable();
        Ok(names)
    }

    fn create(&self, file: &str) -> io::Result<RealFile> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(true).mode(0o600);
        Ok(RealFile { file: options.open(self.join(file))?, synced: self.synced })
    }

    fn open(&self, file: &str) -> io::Result<RealFile> {
        let file = OpenOptions::new().read(true).write(true).open(self.join(file))?;
        Ok(RealFile { file, synced: self.synced })
    }

    fn open_read_only(&self, file: &str) -> io::Result<RealFile> {
        Ok(RealFile { file: File::open(self.join(file))?, synced: self.synced })
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.join(from), self.join(to))
    }

    fn remove(&self, file: &str) -> io::Result<()> {
        std::fs::remove_file(self.join(file))
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.directory.sync_all()
    }
}

impl DiskFile for RealFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)
    }

    fn write_at(&self, parts: &[Bytes], mut offset: u64) -> io::Result<()> {
        for parts in parts.chunks(SLICES_PER_CALL) {
            let mut slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
            let mut rest = &mut slices[..];
            // Skip empty slices at the front: a write of 0 bytes would be taken for an error.
            IoSlice::advance_slices(&mut rest, 0);
            while !rest.is_empty() {
                match write_vectored(&self.file, rest, offset) {
                    Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                    Ok(written) => {
                        offset += written as u64;
                        IoSlice::advance_slices(&mut rest, written);
                    }
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    fn allocate(&self, size: u64) -> io::Result<()> {
        let start = self.size()?;
        reserve(&self.file, start, size.saturating_sub(start))?;
        let mut offset = start;
        while offset < size {
            let piece = (size - offset).min(ZEROS.len() as u64);
            self.file.write_all_at(&ZEROS[..piece as usize], offset)?;
            offset += piece;
            if (offset - start).is_multiple_of(SYNC_EVERY_BYTES) {
                self.sync()?;
            }
        }
        Ok(())
    }

    fn punch(&self, offsets: Range<u64>) -> io::Result<()> {
        if offsets.is_empty() { Ok(()) } else { punch_hole(&self.file, offsets) }
    }

    fn sync(&self) -> io::Result<()> {
        if self.synced { self.file.sync_data() } else { Ok(()) }
    }
}

#[cfg(any(target_os = "linux", target_os = "android", target_os = "freebsd"))]
fn write_vectored(file: &File, slices: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
    Ok(rustix::io::pwritev(file, slices, offset)?)
}

#[cfg(not(any(target_os = "linux", target_os = "android", target_os = "freebsd")))]
fn write_vectored(file: &File, slices: &[IoSlice<'_>], offset: u64) -> io::Result<usize> {
    file.write_at(&slices[0], offset)
}

/// Allocates the space, so that a full disk is noticed here and not during a commit.
#[cfg(any(target_os = "linux", target_os = "android"))]
fn reserve(file: &File, start: u64, len: u64) -> io::Result<()> {
    match len {
        0 => Ok(()),
        _ => reserved(rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), start, len)),
    }
}

/// Ignores the harmless errors of `fallocate`: some file systems do not support it, and a signal may
/// interrupt it (in some environments on every attempt). In these cases the zeros that are written afterwards
/// allocate the space.
#[cfg(any(target_os = "linux", target_os = "android"))]
fn reserved(allocated: rustix::io::Result<()>) -> io::Result<()> {
    use rustix::io::Errno;
    match allocated {
        Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INTR) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

#[cfg(not(any(target_os = "linux", target_os = "android")))]
fn reserve(_: &File, _: u64, _: u64) -> io::Result<()> {
    Ok(())
}

#[cfg(any(target_os = "linux", target_os = "android"))]
fn punch_hole(file: &File, offsets: Range<u64>) -> io::Result<()> {
    use rustix::fs::FallocateFlags;
    let mode = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    reserved(rustix::fs::fallocate(file, mode, offsets.start, offsets.end - offsets.start))
}

#[cfg(not(any(target_os = "linux", target_os = "android")))]
fn punch_hole(_: &File, _: Range<u64>) -> io::Result<()> {
    Ok(())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use rustix::io::Errno;

    use super::*;

    #[test]
    fn only_a_disk_that_fails_fails() {
        for harmless in [Errno::INTR, Errno::OPNOTSUPP, Errno::NOSYS] {
            reserved(Err(harmless)).unwrap_or_else(|error| panic!("{harmless:?}: {error}"));
        }
        let full = reserved(Err(Errno::NOSPC)).expect_err("there is no space");
        assert_eq!(full.kind(), io::ErrorKind::StorageFull);
    }
}
