//! Reads a byte range from a sequence of blobs: from this member's disk if it has the blocks, otherwise from
//! the members that have their copies or fragments.
//!
//! If a read from one member fails, the same bytes are requested from the others. Blobs never change, so
//! every member returns the same bytes. A slow download asks the members to keep the blobs that it reads, in
//! case the blobs' owner deletes them meanwhile.

use alloc::collections::VecDeque;
use core::ops::Range;

use bytes::Bytes;
use quorate_directory::levels;

use super::reading::{Attempt, Experience, Section, concatenated};
use super::volumes::Volumes;
use crate::blob::Blob;
use crate::error::Error;
use crate::message::Request;

/// The parts of a smaller section are concatenated, since a copy costs less than a write for each of them.
const MIN_PARTED_BYTES: u32 = 256 << 10;

/// A read of a byte range from a sequence of blobs. See the [module](self).
pub struct Download {
    volumes: Volumes,
    owner: u32,
    /// The blobs that have not been requested completely yet. `range` is relative to the start of the first
    /// of them.
    blobs: VecDeque<Blob>,
    range: Range<u64>,
    asked: VecDeque<(Section, Attempt)>,
    /// The remaining parts of the section that was read last.
    parts: VecDeque<Bytes>,
    max_asked: usize,
    max_section_bytes: u32,
    seen: Experience,
    /// When the download began, or when it last asked the members not to sweep the blobs that it reads.
    retained_ms: u64,
}

impl Volumes {
    /// Starts a download of a byte range of the concatenated `blobs`. The range is clamped to their total
    /// size.
    pub fn download(&self, owner: u32, blobs: &[Blob], range: Range<u64>) -> Download {
        Download {
            volumes: self.clone(),
            owner,
            blobs: blobs.iter().copied().collect(),
            range: range.start.min(range.end)..range.end,
            asked: VecDeque::new(),
            parts: VecDeque::new(),
            max_asked: self.options.read_blocks,
            max_section_bytes: u32::MAX,
            seen: Experience::default(),
            retained_ms: self.now_ms(),
        }
    }
}

impl Download {
    /// Disables read-ahead, and reads at most `bytes` at a time.
    pub fn in_pieces(self, bytes: u32) -> Download {
        Download { max_asked: 1, max_section_bytes: bytes.max(1), ..self }
    }

    /// Returns the next bytes, which are never empty, or `None` at the end.
    ///
    /// # Errors
    /// Returns [`Error::Unreadable`] if a block cannot be read from any member. The method must not be called
    /// again after that.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        self.retain_blobs();
        if let Some(part) = self.parts.pop_front() {
            return Ok(Some(part));
        }
        while self.asked.len() < self.max_asked
            && let Some(section) = self.next_section()
        {
            self.asked.push_back((section, self.volumes.start_attempt(section, &self.seen)));
        }
        let Some((section, attempt)) = self.asked.pop_front() else { return Ok(None) };
        let parts = match self.volumes.finish_attempt(attempt, &mut self.seen).await {
            Some(parts) if section.length >= MIN_PARTED_BYTES => parts,
            Some(parts) => [concatenated(parts)].into(),
            None => [self.read_again(section).await?].into(),
        };
        if parts.iter().map(Bytes::len).sum::<usize>() != section.length as usize {
            return Err(Error::Unreadable);
        }
        self.parts = parts.into();
        Ok(self.parts.pop_front())
    }

    async fn read_again(&mut self, section: Section) -> Result<Bytes, Error> {
        let code = self.seen.code;
        let data = self.volumes.read_currently(section, &mut self.seen).await?;
        if self.seen.code != code {
            // The blocks that are read ahead probably have that form, too.
            for (section, attempt) in &mut self.asked {
                *attempt = self.volumes.start_attempt(*section, &self.seen);
            }
        }
        Ok(data)
    }

    fn retain_blobs(&mut self) {
        let (volumes, now) = (&self.volumes, self.volumes.now_ms());
        if now >= self.retained_ms + volumes.options.sweep_ms / 3
            && volumes.host.level() >= levels::BLOB_RETENTION
        {
            self.retained_ms = now;
            let blobs = self.blobs.iter().map(|blob| blob.id).collect();
            let request = Request::Retain { owner: self.owner, blobs };
            for member in volumes.host.members().iter().filter(|member| volumes.is_alive(member.id)) {
                drop(volumes.host.call(member.id, request.clone()));
            }
        }
    }

    fn next_section(&mut self) -> Option<Section> {
        while let Some(passed) = self.blobs.pop_front_if(|blob| blob.size <= self.range.start) {
            self.range = self.range.start - passed.size..self.range.end - passed.size;
        }
        let blob = self.blobs.front().filter(|_| !self.range.is_empty())?;
        let (at, block_bytes) = (self.range.start, u64::from(blob.block_bytes));
        let length = (block_bytes - at % block_bytes).min(self.range.end.min(blob.size) - at);
        let most = u64::from(self.max_section_bytes);
        let length = length.min(most - at % block_bytes % most);
        self.range.start += length;
        let block = blob.id.block(self.owner, (at / block_bytes) as u32);
        let offset = at % block_bytes;
        let block_bytes = block_bytes.min(blob.size - (at - offset)) as u32;
        Some(Section { block, offset: offset as u32, length: length as u32, block_bytes })
    }
}
