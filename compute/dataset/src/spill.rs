//! Temporary files for data that does not fit into memory.
//!
//! DataFusion's own spill files stay open until they are read. A shuffle writes one file for each record
//! batch (see [`configuration`](crate::engine::configuration)), so it could exceed the process's limit on
//! open files. This module therefore closes each file after writing it, and opens it again for reading.

use std::fs::{File, OpenOptions, metadata};
use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use bytes::Bytes;
use datafusion::error::Result;
use datafusion::execution::{SpillFile, SpillWriter, TempFileFactory};
use futures::{Stream, StreamExt, TryStreamExt};
use tempfile::{Builder, TempDir, TempPath};
use tokio_util::io::ReaderStream;

const READ_BYTES: usize = 128 << 10;

/// A temporary folder that exists only while it has files, so that a process leaves none behind if it exits
/// without dropping this value.
pub struct SpillFolder {
    parent: PathBuf,
    /// `None` until the first file is created.
    folder: Mutex<Option<Weak<TempDir>>>,
}

impl SpillFolder {
    /// Prepares a spill folder in `parent`, which must exist. Nothing is created on disk yet.
    pub fn new(parent: PathBuf) -> Self {
        SpillFolder { parent, folder: Mutex::default() }
    }

    pub fn has_been_used(&self) -> bool {
        self.folder.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    fn folder(&self) -> io::Result<Arc<TempDir>> {
        let mut folder = self.folder.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(folder) = folder.as_ref().and_then(Weak::upgrade) {
            return Ok(folder);
        }
        let new = Arc::new(Builder::new().prefix("quorate-spilled-").tempdir_in(&self.parent)?);
        *folder = Some(Arc::downgrade(&new));
        Ok(new)
    }
}

impl TempFileFactory for SpillFolder {
    fn create_temp_file(&self, _: &str) -> Result<Arc<dyn SpillFile>> {
        let folder = self.folder()?;
        let path = Builder::new().tempfile_in(folder.path())?.into_temp_path();
        Ok(Arc::new(Spilled { path, _folder: folder }))
    }
}

struct Spilled {
    /// Dropping this removes the file. It is declared first, so that the file is removed before its folder.
    path: TempPath,
    _folder: Arc<TempDir>,
}

impl SpillFile for Spilled {
    fn path(&self) -> Option<&Path> {
        Some(&self.path)
    }

    fn size(&self) -> Option<u64> {
        metadata(&self.path).ok().map(|file| file.len())
    }

    fn read_stream(&self) -> Result<Pin<Box<dyn Stream<Item = Result<Bytes>> + Send>>> {
        let opened = tokio::fs::File::open(self.path.to_path_buf());
        let chunks = futures::stream::once(opened)
            .map_ok(|file| ReaderStream::with_capacity(file, READ_BYTES))
            .try_flatten();
        Ok(chunks.map_err(Into::into).boxed())
    }

    fn open_writer(&self) -> Result<Box<dyn SpillWriter>> {
        Ok(Box::new(Writer(OpenOptions::new().append(true).open(&self.path)?)))
    }
}

struct Writer(File);

impl io::Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl SpillWriter for Writer {
    /// Does not sync, because the file does not outlive the process.
    fn finish(&mut self) -> Result<()> {
        Ok(())
    }
}
