//! Reads a range of an object: from this member's disk if it has the blocks, otherwise from a replica of
//! their volume.
//!
//! A source that fails is replaced at the same offset. Blobs never change, so the bytes are those of one
//! version wherever they come from. A download that takes long asks the members to keep its blobs, in case
//! its object is deleted or replaced meanwhile.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use super::buckets::Bucket;
use super::files::Files;
use crate::blob::{Blob, BlockId};
use crate::error::Error;
use crate::host::Call;
use crate::message::{Request, Response};
use crate::object::Content;

/// A part of a block.
#[derive(Clone, Copy)]
struct Section {
    block: BlockId,
    offset: u32,
    length: u32,
}

/// See the [module](self).
pub struct Download {
    files: Files,
    bucket: u32,
    inline: Option<Bytes>,
    /// The blobs that have not been requested completely yet. `range` counts from the beginning of the first.
    blobs: VecDeque<Blob>,
    range: Range<u64>,
    asked: VecDeque<(Section, u64, Call)>,
    max_asked: usize,
    max_section_bytes: u32,
    /// Members that have not answered are asked last.
    silent: BTreeSet<u64>,
    /// When the download began, or last asked for its blobs to be kept.
    retained_ms: u64,
}

impl Bucket {
    /// Starts a download. `content` must belong to an object that was read through this handle. The range is
    /// clamped to the object.
    pub fn download(&self, content: &Content, range: Range<u64>) -> Download {
        let end = range.end.min(content.size());
        let range = range.start.min(end)..end;
        let inline = match content {
            Content::Inline(bytes) => Some(bytes.slice(range.start as usize..end as usize)),
            _ => None,
        };
        Download {
            files: self.files.clone(),
            bucket: self.id,
            inline: inline.filter(|bytes| !bytes.is_empty()),
            blobs: content.blobs().iter().copied().collect(),
            range,
            asked: VecDeque::new(),
            max_asked: self.files.options.read_blocks,
            max_section_bytes: u32::MAX,
            silent: BTreeSet::new(),
            retained_ms: self.files.now_ms(),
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
    /// [`Error::Unreadable`]. The method must not be called again after that.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        self.retain_blobs();
        while self.asked.len() < self.max_asked
            && let Some(section) = self.next_section()
        {
            let source = self.files.sources(section.block, &self.silent).first().copied();
            let source = source.unwrap_or_else(|| self.files.host.member());
            self.asked.push_back((section, source, self.files.host.call(source, section.request())));
        }
        let Some((section, source, call)) = self.asked.pop_front() else { return Ok(self.inline.take()) };
        let data = match self.files.unless_suspected(source, call).await {
            Ok(Response::Data(data)) => data,
            result => {
                self.silent.extend((result == Err(Error::OutcomeUnknown)).then_some(source));
                self.files.read_anywhere(section, &mut self.silent).await?
            }
        };
        if data.len() == section.length as usize { Ok(Some(data)) } else { Err(Error::Unreadable) }
    }

    fn retain_blobs(&mut self) {
        let (files, now) = (&self.files, self.files.now_ms());
        if now >= self.retained_ms + files.options.sweep_ms / 3 && files.host.level() >= 6 {
            self.retained_ms = now;
            let blobs = self.blobs.iter().map(|blob| blob.id).collect();
            let request = Request::Retain { bucket: self.bucket, blobs };
            for member in files.host.members().iter().filter(|member| files.is_alive(member.id)) {
                drop(files.host.call(member.id, request.clone()));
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
        let block = blob.id.block(self.bucket, (at / block_bytes) as u32);
        Some(Section { block, offset: (at % block_bytes) as u32, length: length as u32 })
    }
}

impl Section {
    fn request(self) -> Request {
        Request::Read { block: self.block, offset: self.offset, length: self.length }
    }
}

impl Files {
    /// Returns the members that may have a block, the likeliest first. All members are included: one may not
    /// have handed the block over yet.
    fn sources(&self, block: BlockId, silent: &BTreeSet<u64>) -> Vec<u64> {
        let (own, volume) = (self.host.member(), self.volume(block.volume).unwrap_or_default());
        let (members, has_own) = (self.host.members(), self.host.has_block(block));
        let mut sources: Vec<u64> =
            members.iter().map(|member| member.id).filter(|member| self.is_up(*member)).collect();
        sources.sort_by_cached_key(|&member| {
            let turn = (member ^ block.nonce).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            (
                member != own || !has_own,
                silent.contains(&member) || self.is_suspected(member),
                // A block that is in doubt here may be the last copy, and readable again.
                member == own,
                !volume.is_held_by(member),
                volume.joining.contains(&member),
                turn,
            )
        });
        sources
    }

    async fn read_anywhere(&self, section: Section, silent: &mut BTreeSet<u64>) -> Result<Bytes, Error> {
        // Two passes: the block may have moved from a member that is asked late to one that was asked early.
        // The second time every member is waited for.
        for is_last_pass in [false, true] {
            for member in self.sources(section.block, silent) {
                let call = self.host.call(member, section.request());
                match if is_last_pass { call.await } else { self.unless_suspected(member, call).await } {
                    Ok(Response::Data(data)) => return Ok(data),
                    Err(Error::OutcomeUnknown) => _ = silent.insert(member),
                    _ => {}
                }
            }
        }
        Err(Error::Unreadable)
    }

    /// Fetches a whole block from any member.
    pub(super) async fn fetch(&self, block: BlockId) -> Result<Bytes, Error> {
        self.read_anywhere(Section { block, offset: 0, length: u32::MAX }, &mut BTreeSet::new()).await
    }
}
