//! A pack (a file that holds many blocks) on the real file system. Large blocks are written and read with
//! direct I/O, which bypasses the page cache, unless a reader asks for the cache.
//!
//! If uploads went through the cache, they would evict the state files of all groups from it. One fdatasync
//! would then also write many megabytes at once, while the log waits for the same disk. And if a scrub read
//! through the cache, it would verify memory instead of the disk. Where the file system refuses direct I/O,
//! the cache is used.
//!
//! A sync fails if the file has been unlinked, because data written to it would be lost when the process
//! ends.

use std::fs::{File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use quorate_wal::{DiskFile, RealFile};

use crate::buffer::{ALIGN_BYTES, Buffer, MIN_DIRECT_BYTES};
use crate::space::Space;

#[cfg(target_os = "linux")]
const DIRECT: i32 = rustix::fs::OFlags::DIRECT.bits().cast_signed();
#[cfg(not(target_os = "linux"))]
const DIRECT: i32 = 0;

#[derive(Debug)]
pub struct PackFile {
    cached: RealFile,
    path: PathBuf,
    /// The table of used disk space, in which each sync records this file's size; `None` if the file is open
    /// for reading only.
    space: Option<Arc<Space>>,
    /// The descriptor for direct I/O, opened on first use.
    direct: OnceLock<Option<File>>,
}

impl PackFile {
    pub(crate) fn new(cached: RealFile, path: PathBuf, space: Option<Arc<Space>>) -> Self {
        PackFile { cached, path, space, direct: OnceLock::new() }
    }

    /// Runs a read or write with direct I/O. Returns `None` if it must go through the page cache.
    fn directly(
        &self,
        offset: u64,
        length: usize,
        transfer: impl FnOnce(&File) -> io::Result<()>,
    ) -> Option<io::Result<()>> {
        if length < MIN_DIRECT_BYTES || !(offset | length as u64).is_multiple_of(ALIGN_BYTES as u64) {
            return None;
        }
        let open = || {
            let mut options = OpenOptions::new();
            let file = options.read(true).write(self.space.is_some()).custom_flags(DIRECT).open(&self.path);
            // The path may lead to another file by now. So a descriptor for writing is kept only if the path
            // still leads to the file that `cached` has open.
            file.ok().filter(|_| self.space.is_none() || self.cached.is_at(&self.path).unwrap_or(false))
        };
        let result = transfer(self.direct.get_or_init(open).as_ref()?);
        // `InvalidInput` means that the buffer is not aligned, or that the device needs a larger alignment.
        // Fall back to the page cache then.
        Some(result)
            .filter(|result| !matches!(result, Err(error) if error.kind() == io::ErrorKind::InvalidInput))
    }
}

impl DiskFile for PackFile {
    fn size(&self) -> io::Result<u64> {
        self.cached.size()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let padded_length = buffer.len().next_multiple_of(ALIGN_BYTES);
        let read = self.directly(offset, padded_length, |file| {
            if padded_length == buffer.len() {
                return file.read_exact_at(buffer, offset);
            }
            // The last block of a pack may lack its padding, so the read may be short.
            let mut aligned = Buffer::new(padded_length);
            let length = file.read_at(aligned.as_mut(), offset)?.min(buffer.len());
            let (read, rest) = buffer.split_at_mut(length);
            read.copy_from_slice(&aligned.as_ref()[..length]);
            self.cached.read_at(rest, offset + length as u64)
        });
        read.unwrap_or_else(|| self.cached.read_at(buffer, offset))
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.cached.read_at(buffer, offset)
    }

    fn write_at(&self, parts: &[Bytes], offset: u64) -> io::Result<()> {
        let [data] = parts else { return self.cached.write_at(parts, offset) };
        // The padding is part of the block's extent, so no other block is there.
        let padded_length = data.len().next_multiple_of(ALIGN_BYTES);
        let written = self.directly(offset, padded_length, |file| {
            let mut aligned = Buffer::new(padded_length);
            let (content, padding) = aligned.as_mut().split_at_mut(data.len());
            content.copy_from_slice(data);
            padding.fill(0);
            file.write_all_at(aligned.as_ref(), offset)
        });
        written.unwrap_or_else(|| self.cached.write_at(parts, offset))
    }

    fn allocate(&self, size: u64) -> io::Result<()> {
        self.cached.allocate(size)
    }

    fn punch(&self, offsets: Range<u64>) -> io::Result<()> {
        self.cached.punch(offsets)
    }

    /// Syncs the file, including direct writes: both descriptors refer to the same file.
    fn sync(&self) -> io::Result<()> {
        self.cached.sync()?;
        if !self.cached.is_at(&self.path)? {
            return Err(io::Error::new(io::ErrorKind::NotFound, "the file was removed or replaced"));
        }
        if let Some(space) = &self.space {
            space.set(&self.path, self.cached.used_bytes()?);
        }
        Ok(())
    }
}
