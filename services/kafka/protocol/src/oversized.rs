//! Shrinks a `Produce` request that exceeds [`MAX_REQUEST_BYTES`] while it is read.
//!
//! If the connection were closed instead, the producer would repeat the request until its timeout, and never
//! learn why. So each batch that does not fit is replaced by a placeholder, which is refused as too large.

use std::io;

use quorate_streams::limits::MAX_BATCH_BYTES;
use quorate_streams::record::take_varint;

use crate::MAX_REQUEST_BYTES;
use crate::messages::{Request as _, produce};

/// Kafka's default of `socket.request.max.bytes`. Beyond it, the connection is closed, as it is there.
pub(crate) const MAX_OVERSIZED_BYTES: usize = 100 << 20;

/// The placeholder. It is too short to be a batch.
pub(crate) const DISCARDED: &[u8] = b"discarded";

/// The room that batches leave for the other fields.
const RESERVED_BYTES: usize = 1 << 20;

const CHUNK_BYTES: usize = 64 << 10;

/// From this version on, `Produce` names topics by their ids.
const TOPIC_ID_VERSION: i16 = 13;

/// The bytes of a connection.
pub trait Source {
    fn fill(&mut self, buffer: &mut [u8]) -> impl Future<Output = io::Result<()>>;
}

impl Source for &[u8] {
    async fn fill(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        io::Read::read_exact(self, buffer)
    }
}

pub(crate) fn too_large() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "a request exceeds 16 MiB")
}

/// Reads the `left` bytes that follow the key of a `Produce` request. Returns the request with its key.
///
/// # Errors
/// Fails if the source does, or if the request is malformed or too large even without its batches.
pub async fn shrink(source: impl Source, left: usize) -> io::Result<Vec<u8>> {
    let api = produce::Request::API;
    let mut it =
        Shrinker { source, left, out: Vec::with_capacity(MAX_REQUEST_BYTES.min(left)), is_flexible: false };
    it.out.extend(api.key.to_be_bytes());
    // The version and the correlation id, and then the client's id.
    let version = it.copy(6).await.map(|bytes| i16::from_be_bytes([bytes[0], bytes[1]]))?;
    it.string().await?;
    it.is_flexible = version >= api.first_flexible;
    it.tagged_fields().await?;
    // The transactional id, and then `acks` and the timeout.
    it.string().await?;
    it.copy(6).await?;
    for _ in 0..it.length(4).await? {
        let name_bytes = if version >= TOPIC_ID_VERSION { 16 } else { it.length(2).await? };
        it.copy(name_bytes).await?;
        for _ in 0..it.length(4).await? {
            it.copy(4).await?;
            it.batch().await?;
            it.tagged_fields().await?;
        }
        it.tagged_fields().await?;
    }
    it.copy(it.left).await?;
    Ok(it.out)
}

struct Shrinker<S> {
    source: S,
    left: usize,
    out: Vec<u8>,
    is_flexible: bool,
}

impl<S: Source> Shrinker<S> {
    async fn copy(&mut self, bytes: usize) -> io::Result<&[u8]> {
        let start = self.out.len();
        if bytes > self.left || start + bytes > MAX_REQUEST_BYTES {
            return Err(too_large());
        }
        self.left -= bytes;
        self.out.resize(start + bytes, 0);
        self.source.fill(&mut self.out[start..]).await?;
        Ok(&self.out[start..])
    }

    async fn varint(&mut self) -> io::Result<usize> {
        let start = self.out.len();
        while self.copy(1).await?[0] >= 0x80 && self.out.len() < start + 5 {}
        take_varint(&mut &self.out[start..]).and_then(|it| usize::try_from(it).ok()).ok_or_else(too_large)
    }

    /// Copies a length, which takes `width` bytes unless the version is flexible. Null counts as 0.
    async fn length(&mut self, width: usize) -> io::Result<usize> {
        if self.is_flexible {
            return Ok(self.varint().await?.saturating_sub(1));
        }
        let bytes = self.copy(width).await?;
        Ok(if bytes[0] < 0x80 { bytes.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte)) } else { 0 })
    }

    async fn string(&mut self) -> io::Result<()> {
        let bytes = self.length(2).await?;
        self.copy(bytes).await.map(|_| ())
    }

    async fn tagged_fields(&mut self) -> io::Result<()> {
        for _ in 0..if self.is_flexible { self.varint().await? } else { 0 } {
            self.varint().await?;
            let bytes = self.varint().await?;
            self.copy(bytes).await?;
        }
        Ok(())
    }

    async fn batch(&mut self) -> io::Result<()> {
        let start = self.out.len();
        let mut bytes = self.length(4).await?;
        if bytes <= MAX_BATCH_BYTES && start + bytes <= MAX_REQUEST_BYTES - RESERVED_BYTES {
            return self.copy(bytes).await.map(|_| ());
        }
        self.out.truncate(start);
        while bytes > 0 {
            bytes -= self.copy(bytes.min(CHUNK_BYTES)).await?.len();
            self.out.truncate(start);
        }
        match self.is_flexible {
            true => self.out.push(DISCARDED.len() as u8 + 1),
            false => self.out.extend((DISCARDED.len() as u32).to_be_bytes()),
        }
        self.out.extend(DISCARDED);
        Ok(())
    }
}
