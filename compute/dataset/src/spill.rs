//! Temporary files for data that does not fit into memory.
//!
//! DataFusion's own spill files stay open until they are read. A shuffle writes one file for each record
//! batch (see [`configuration`](crate::engine::configuration)), so it could exceed the process's limit on
//! open files. This module therefore closes each file after writing it, and opens it again for reading.

use std::fs::{File, OpenOptions, metadata};
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use datafusion::error::Result;
use datafusion::execution::{SpillFile, SpillWriter, TempFileFactory};
use futures::{Stream, StreamExt, TryStreamExt};
use quorate_filesystem::{Temporary, TemporaryFolder};
use tempfile::{NamedTempFile, TempPath};
use tokio_util::io::ReaderStream;

const READ_BYTES: usize = 128 << 10;

/// Creates DataFusion's spill files in a folder.
pub struct SpillFiles(pub Arc<TemporaryFolder>);

impl TempFileFactory for SpillFiles {
    fn create_temp_file(&self, _: &str) -> Result<Arc<dyn SpillFile>> {
        Ok(Arc::new(Spilled(self.0.create(|folder| Ok(NamedTempFile::new_in(folder)?.into_temp_path()))?)))
    }
}

struct Spilled(Temporary<TempPath>);

impl SpillFile for Spilled {
    fn path(&self) -> Option<&Path> {
        Some(self.0.as_ref())
    }

    fn size(&self) -> Option<u64> {
        metadata(&self.0).ok().map(|file| file.len())
    }

    fn read_stream(&self) -> Result<Pin<Box<dyn Stream<Item = Result<Bytes>> + Send>>> {
        let opened = tokio::fs::File::open(self.0.as_ref().to_owned());
        let chunks = futures::stream::once(opened)
            .map_ok(|file| ReaderStream::with_capacity(file, READ_BYTES))
            .try_flatten();
        Ok(chunks.map_err(Into::into).boxed())
    }

    fn open_writer(&self) -> Result<Box<dyn SpillWriter>> {
        Ok(Box::new(Writer(OpenOptions::new().append(true).open(&self.0)?)))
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
