//! Reads a byte range from a sequence of blobs: from this member's disk if it has the blocks, otherwise from
//! a replica of their volume.
//!
//! If a read from one member fails, the same bytes are requested from the others. Blobs never change, so
//! every member returns the same bytes. A slow download asks the members to keep the blobs that it reads, in
//! case the blobs' owner deletes them meanwhile.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use quorate_directory::levels;

use super::volumes::Volumes;
use crate::blob::{Blob, BlockId};
use crate::error::Error;
use crate::host::Call;
use crate::message::{Request, Response};

/// A part of a block.
#[derive(Clone, Copy)]
struct Section {
    block: BlockId,
    offset: u32,
    length: u32,
}

/// A read of a byte range from a sequence of blobs. See the [module](self).
pub struct Download {
    volumes: Volumes,
    owner: u32,
    /// The blobs that have not been requested completely yet. `range` is relative to the start of the first
    /// of them.
    blobs: VecDeque<Blob>,
    range: Range<u64>,
    asked: VecDeque<(Section, u64, Call)>,
    max_asked: usize,
    max_section_bytes: u32,
    /// Members that have left a read of this download unanswered. They are asked last.
    silent: BTreeSet<u64>,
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
            max_asked: self.options.read_blocks,
            max_section_bytes: u32::MAX,
            silent: BTreeSet::new(),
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
        while self.asked.len() < self.max_asked
            && let Some(section) = self.next_section()
        {
            let source = self.volumes.sources(section.block, &self.silent).first().copied();
            let source = source.unwrap_or_else(|| self.volumes.host.member());
            self.volumes.note_request(source);
            self.asked.push_back((section, source, self.volumes.host.call(source, section.request())));
        }
        let Some((section, source, call)) = self.asked.pop_front() else { return Ok(None) };
        let data = match self.volumes.unless_suspected(source, call).await {
            Ok(Response::Data(data)) => data,
            result => {
                self.silent.extend((result == Err(Error::OutcomeUnknown)).then_some(source));
                self.volumes.read_anywhere(section, &mut self.silent).await?
            }
        };
        if data.len() == section.length as usize { Ok(Some(data)) } else { Err(Error::Unreadable) }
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
        Some(Section { block, offset: (at % block_bytes) as u32, length: length as u32 })
    }
}

impl Section {
    fn request(self) -> Request {
        Request::Read { block: self.block, offset: self.offset, length: self.length }
    }
}

impl Volumes {
    /// Returns the members that may have a block, the likeliest first. All connected members are included,
    /// since a former replica may not have handed the block over yet.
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
                // If this member has no known good copy, it comes after the other responsive members. It is
                // still asked: it may have a copy that once failed to be read, and that may be the last copy.
                member == own,
                !volume.is_held_by(member),
                volume.joining.contains(&member),
                turn,
            )
        });
        sources
    }

    async fn read_anywhere(&self, section: Section, silent: &mut BTreeSet<u64>) -> Result<Bytes, Error> {
        // Ask all members twice. During the first pass, the block may move to a member that has been asked
        // already. The second pass waits even for members that are suspected to hang.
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
