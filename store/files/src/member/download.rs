//! Reads a range of an object: from this member's disk if it has the blocks, otherwise from a replica of their volume.
//!
//! A source that fails is replaced at the same offset. Blobs never change, so the bytes are those of one version wherever they come
//! from.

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
    /// Those that are not asked for completely. `range` counts from the beginning of the first.
    blobs: VecDeque<Blob>,
    range: Range<u64>,
    asked: VecDeque<(Section, u64, Call)>,
    /// Members that have not answered are asked last.
    silent: BTreeSet<u64>,
}

impl Bucket {
    /// `content`: of an object that was read through this handle. The range ends with the object at the latest.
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
            silent: BTreeSet::new(),
        }
    }
}

impl Download {
    /// The next bytes, never none of them; `None` at the end.
    ///
    /// # Errors
    /// [`Error::Unreadable`]. It must not be called again.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        while self.asked.len() < self.files.options.read_blocks
            && let Some(section) = self.next_section()
        {
            let source = self.files.sources(section.block, &self.silent).first().copied();
            let source = source.unwrap_or_else(|| self.files.host.member());
            self.asked.push_back((section, source, self.files.host.call(source, section.request())));
        }
        let Some((section, source, call)) = self.asked.pop_front() else { return Ok(self.inline.take()) };
        let data = match call.await {
            Ok(Response::Data(data)) => data,
            result => {
                self.silent.extend((result == Err(Error::OutcomeUnknown)).then_some(source));
                self.files.read_anywhere(section, &mut self.silent).await?
            }
        };
        if data.len() == section.length as usize { Ok(Some(data)) } else { Err(Error::Unreadable) }
    }

    fn next_section(&mut self) -> Option<Section> {
        while let Some(passed) = self.blobs.pop_front_if(|blob| blob.size <= self.range.start) {
            self.range = self.range.start - passed.size..self.range.end - passed.size;
        }
        let blob = self.blobs.front().filter(|_| !self.range.is_empty())?;
        let (at, block_bytes) = (self.range.start, u64::from(blob.block_bytes));
        let length = (block_bytes - at % block_bytes).min(self.range.end.min(blob.size) - at);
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
    /// The members that may have a block, the likeliest first. That is all of them: one may not have handed it over yet.
    fn sources(&self, block: BlockId, silent: &BTreeSet<u64>) -> Vec<u64> {
        let (own, volume) = (self.host.member(), self.volume(block.volume).unwrap_or_default());
        let is_candidate =
            |member: &u64| if *member == own { self.host.has_block(block) } else { self.is_up(*member) };
        let mut sources: Vec<u64> =
            self.host.members().iter().map(|member| member.id).filter(is_candidate).collect();
        sources.sort_unstable_by_key(|&member| {
            let turn = (member ^ block.nonce).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            (
                member != own,
                silent.contains(&member),
                !volume.is_held_by(member),
                volume.joining.contains(&member),
                turn,
            )
        });
        sources
    }

    async fn read_anywhere(&self, section: Section, silent: &mut BTreeSet<u64>) -> Result<Bytes, Error> {
        // Twice: the block may have moved from a member that is asked late to one that was asked early.
        for _ in 0..2 {
            for member in self.sources(section.block, silent) {
                match self.host.call(member, section.request()).await {
                    Ok(Response::Data(data)) => return Ok(data),
                    Err(Error::OutcomeUnknown) => _ = silent.insert(member),
                    _ => {}
                }
            }
        }
        Err(Error::Unreadable)
    }

    /// A whole block, from any member.
    pub(super) async fn fetch(&self, block: BlockId) -> Result<Bytes, Error> {
        self.read_anywhere(Section { block, offset: 0, length: u32::MAX }, &mut BTreeSet::new()).await
    }
}
