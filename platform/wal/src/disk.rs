//! The log's interface to the disk: a flat directory of files, with blocking operations and explicit syncs.
//!
//! The trait is as small as possible, because every operation is a place where a fault can be injected and an
//! error branch must be tested. There are two implementations: [`RealDisk`](crate::RealDisk) and
//! [`MemoryDisk`](crate::MemoryDisk).
//!
//! Durability is that of POSIX: bytes are durable after [`DiskFile::sync`]; the *name* of a file (its
//! creation, renaming or removal) is durable after [`Disk::sync_dir`]; until then, a crash may keep or undo
//! each change separately. A rename is atomic.

use bytes::Bytes;
use std::io;
use std::ops::Range;

/// A flat directory of files. Clones share it; a background thread may hold one.
pub trait Disk: Clone + Send + Sync + 'static {
    type File: DiskFile;

    /// Returns the name to use for `file` in messages (a path, on a real disk).
    fn path(&self, file: &str) -> String;

    /// Returns the names of all files, in ascending order.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Creates an empty file, replacing any file of that name, and opens it for reading and writing.
    fn create(&self, file: &str) -> io::Result<Self::File>;

    /// Opens an existing file for reading and writing.
    fn open(&self, file: &str) -> io::Result<Self::File>;

    /// Opens an existing file for reading, which also works on a read-only file system.
    fn open_read_only(&self, file: &str) -> io::Result<Self::File> {
        self.open(file)
    }

    /// Renames a file, replacing any file of the new name.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    fn remove(&self, file: &str) -> io::Result<()>;

    /// Makes all creations, renamings and removals so far durable.
    fn sync_dir(&self) -> io::Result<()>;
}

/// An open file. Dropping it closes the file, but does not sync it.
pub trait DiskFile: Send + Sync + 'static {
    /// Returns the file's length in bytes.
    fn size(&self) -> io::Result<u64>;

    /// Fills `buffer` from `offset` on; an end of file before it is full is an error.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;

    /// Like `read_at`, but goes through the page cache even where `read_at` bypasses it.
    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.read_at(buffer, offset)
    }

    /// Writes all `parts`, one after the other, from `offset` on.
    fn write_at(&self, parts: &[Bytes], offset: u64) -> io::Result<()>;

    /// Extends the file to `size` bytes: allocates the space, and writes zeros over the new part.
    fn allocate(&self, size: u64) -> io::Result<()>;

    /// Frees the space of a range, which then reads as zeros; the length stays. Does nothing on a file system
    /// that cannot punch holes.
    fn punch(&self, offsets: Range<u64>) -> io::Result<()>;

    /// Makes the content and the length durable (fdatasync).
    fn sync(&self) -> io::Result<()>;
}
