//! The interface to a state's disk. It is this crate's own, so that it stays the same when redb's changes.

use std::fmt::Debug;
use std::io;

/// A file of bytes that holds a state. A simulated or faulty disk implements this, and so does every backend
/// of redb.
#[allow(clippy::len_without_is_empty)]
pub trait StorageBackend: 'static + Debug + Send + Sync {
    fn len(&self) -> io::Result<u64>;

    /// Fills `out`, or fails if the file ends before.
    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()>;

    /// New bytes are zero.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Makes all earlier changes durable.
    fn sync_data(&self) -> io::Result<()>;

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()>;

    /// Releases the file. This is the last call.
    fn close(&self) -> io::Result<()> {
        Ok(())
    }
}

impl<B: redb::StorageBackend> StorageBackend for B {
    fn len(&self) -> io::Result<u64> {
        Ok(redb::StorageBackend::len(self)?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        Ok(redb::StorageBackend::read(self, offset, out)?)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        Ok(redb::StorageBackend::set_len(self, len)?)
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(redb::StorageBackend::sync_data(self)?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        Ok(redb::StorageBackend::write(self, offset, data)?)
    }

    fn close(&self) -> io::Result<()> {
        Ok(redb::StorageBackend::close(self)?)
    }
}
