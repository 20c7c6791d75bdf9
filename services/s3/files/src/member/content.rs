//! Uploads and downloads the bytes of an object. A small object is stored inline in its record, a larger one
//! in the volumes.

use core::ops::Range;

use bytes::Bytes;
use quorate_volumes::{Blob, MAX_WRITER_BLOCKS};

use super::buckets::Bucket;
use crate::error::Error;
use crate::object::Content;

/// Stores an object or a part of a multipart upload. If a writer is dropped, a later sweep removes the blocks
/// that it has stored.
pub struct Writer {
    blob: quorate_volumes::Writer<Bucket>,
    inline_bytes: usize,
}

/// Reads a range of an object.
pub struct Download {
    inline: Option<Bytes>,
    blobs: quorate_volumes::Download,
}

impl Bucket {
    /// Returns a writer for one blob. `expected` is the size if it is known, otherwise 0; it is only used to
    /// preallocate the buffer.
    pub fn writer(self, expected: u64) -> Writer {
        let inline_bytes = self.store.options.inline_bytes;
        Writer { blob: self.store.volumes.clone().writer(self, expected), inline_bytes }
    }

    /// Starts a download. `content` must belong to an object that was read through this bucket handle. The
    /// range is clamped to the object.
    pub fn download(&self, content: &Content, range: Range<u64>) -> Download {
        let end = range.end.min(content.size());
        let range = range.start.min(end)..end;
        let inline = match content {
            Content::Inline(bytes) => Some(bytes.slice(range.start as usize..end as usize)),
            _ => None,
        };
        Download {
            inline: inline.filter(|bytes| !bytes.is_empty()),
            blobs: self.store.volumes.download(self.id, content.blobs(), range),
        }
    }
}

impl Writer {
    /// The maximum number of blocks that a writer holds in memory.
    pub const MAX_BLOCKS: usize = MAX_WRITER_BLOCKS;

    /// Appends data. The caller must call this at intervals of at most a third of
    /// [`sweep_ms`](crate::Options::sweep_ms), or the upload may expire.
    ///
    /// # Errors
    /// Fails if the upload cannot continue, for example because it has expired or too few replicas have
    /// stored a block.
    pub async fn write(&mut self, data: &[u8]) -> Result<(), Error> {
        Ok(self.blob.write(data).await?)
    }

    /// Finishes the upload, and returns a bucket handle and the object's content. The caller must write the
    /// object's record through that handle. The blob belongs to the handle's bucket, and not to a later
    /// bucket of the same name.
    ///
    /// # Errors
    /// Fails if a block could not be stored on enough replicas.
    pub async fn finish(self) -> Result<(Bucket, Content), Error> {
        if self.blob.is_buffered_within(self.inline_bytes) {
            let (bucket, bytes) = self.blob.into_buffer();
            return Ok((bucket, Content::Inline(bytes)));
        }
        self.finish_part().await.map(|(bucket, blob)| (bucket, Content::Blob(blob)))
    }

    /// Like [`finish`](Self::finish), but for a part of a multipart upload. A part is always stored as a
    /// blob, however small it is.
    pub async fn finish_part(self) -> Result<(Bucket, Blob), Error> {
        let (mut bucket, blob, hints) = self.blob.finish().await?;
        bucket.hints = hints;
        Ok((bucket, blob))
    }
}

impl Download {
    /// Disables read-ahead, and reads at most `bytes` at a time.
    pub fn in_pieces(self, bytes: u32) -> Download {
        Download { blobs: self.blobs.in_pieces(bytes), ..self }
    }

    /// Returns the next bytes, which are never empty, or `None` at the end.
    ///
    /// # Errors
    /// Returns [`Error::Unreadable`] if no replica can deliver a block. The method must not be called again
    /// after that error.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        Ok(self.blobs.next().await?.or_else(|| self.inline.take()))
    }
}
