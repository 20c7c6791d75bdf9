//! Takes the bytes of an object or a part, and stores them as a blob.
//!
//! Each block goes to all replicas of the blob's volume at once, and counts once a majority has it on disk.
//! The others get a moment more, so that a slower disk slows the upload down instead of falling ever further
//! behind. A replica that misses this grace period is left out for the rest of the blob, and by all uploads
//! for as long as it is [slow](super::heartbeat). A replica that was left out gets a hint after the commit,
//! and fetches the blocks that it lacks.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::future::poll_fn;
use core::task::Poll;

use bytes::{Bytes, BytesMut};
use quorate_kv::{GroupKind, Keyspace};

use super::buckets::Bucket;
use super::files::Files;
use crate::blob::{Blob, BlobId, BlockId};
use crate::command::Command;
use crate::error::Error;
use crate::host::Call;
use crate::message::Request;
use crate::object::Content;

/// The number of blocks of one upload that are in flight at a time.
const WINDOW: usize = 4;

/// A block that too few replicas have accepted is resent once, or up to this many times if its volume keeps
/// moving.
const MAX_RESENDS: u32 = 8;

/// How long replicas may take after a majority has a block.
pub(super) const GRACE_MS: u64 = 1_000;

/// Stores one blob; see the [module](self). If a writer is dropped, the blocks that it has stored are swept.
pub struct Writer {
    bucket: Bucket,
    /// The announced size; 0 if unknown.
    expected: u64,
    size: u64,
    buffer: BytesMut,
    /// The blob's id, set when the first block is sent.
    id: Option<BlobId>,
    /// The volume's generation when the first block was sent.
    first_generation: u64,
    next_index: u32,
    sent: VecDeque<Sent>,
    /// Members that are sent no more blocks while the others suffice.
    left_out: BTreeSet<u64>,
    /// Members that may lack a block.
    lacking: BTreeSet<u64>,
    /// When the bucket's epoch was read, or the blob was last reserved.
    fenced_since_ms: u64,
}

/// A block in flight.
struct Sent {
    block: BlockId,
    data: Bytes,
    calls: Vec<(u64, Call)>,
    majority: usize,
    /// The volume's generation when its replicas were looked up.
    generation: u64,
}

impl Bucket {
    /// Returns a writer for one blob. `expected` is the size if it is known, otherwise 0; it only saves
    /// copies.
    pub fn writer(self, expected: u64) -> Writer {
        Writer {
            bucket: self,
            expected,
            size: 0,
            buffer: BytesMut::new(),
            id: None,
            first_generation: 0,
            next_index: 0,
            sent: VecDeque::new(),
            left_out: BTreeSet::new(),
            lacking: BTreeSet::new(),
            fenced_since_ms: 0,
        }
    }
}

fn majority(volume: &Keyspace) -> usize {
    volume.replicas.len() / 2 + 1
}

impl Writer {
    /// The maximum number of blocks that a writer holds in memory.
    pub const MAX_BLOCKS: usize = WINDOW + 1;

    /// Appends data. Must be called at least every [`sweep_ms`](crate::Options::sweep_ms) / 3, or the upload
    /// may expire.
    ///
    /// # Errors
    /// The upload cannot go on.
    pub async fn write(&mut self, mut data: &[u8]) -> Result<(), Error> {
        let block_bytes = self.files().options.block_bytes as usize;
        while !data.is_empty() {
            if self.buffer.is_empty() {
                self.buffer.reserve(self.expected.saturating_sub(self.size).min(block_bytes as u64) as usize);
            }
            let (taken, rest) = data.split_at(data.len().min(block_bytes - self.buffer.len()));
            self.buffer.extend_from_slice(taken);
            (data, self.size) = (rest, self.size + taken.len() as u64);
            if self.buffer.len() == block_bytes {
                self.send_buffer().await?;
            }
        }
        self.keep_reserved().await
    }

    /// Finishes the upload, and returns the object's content. That must be committed through the returned
    /// handle, since its blob belongs to that very bucket.
    ///
    /// # Errors
    /// Too few replicas have taken a block.
    pub async fn finish(self) -> Result<(Bucket, Content), Error> {
        if self.id.is_none() && self.buffer.len() <= self.files().options.inline_bytes {
            return Ok((self.bucket, Content::Inline(self.buffer.freeze())));
        }
        self.finish_part().await.map(|(bucket, blob)| (bucket, Content::Blob(blob)))
    }

    /// Like [`finish`](Self::finish), for a part, which is a blob however small it is.
    pub async fn finish_part(mut self) -> Result<(Bucket, Blob), Error> {
        if !self.buffer.is_empty() {
            self.send_buffer().await?;
        }
        while !self.sent.is_empty() {
            self.finish_oldest().await?;
        }
        let block_bytes = self.files().options.block_bytes;
        let volume = self.id.and_then(|id| self.files().volume(id.volume)).unwrap_or_default();
        self.bucket.left_out = volume.replicas.into_iter().filter(|id| self.lacking.contains(id)).collect();
        self.bucket.placed = self.id.map(|id| (id.volume, self.first_generation));
        Ok((self.bucket, Blob { id: self.id.unwrap_or_default(), size: self.size, block_bytes }))
    }

    fn files(&self) -> &Files {
        &self.bucket.files
    }

    async fn keep_reserved(&mut self) -> Result<(), Error> {
        let now = self.files().now_ms();
        if let Some(id) = self.id.filter(|_| now >= self.fenced_since_ms + self.files().options.sweep_ms / 3)
        {
            match self.bucket.execute(Command::Reserve(id)).await {
                Ok(_) => self.fenced_since_ms = now,
                Err(error @ (Error::UploadExpired | Error::NoSuchBucket)) => return Err(error),
                // There is time for another attempt.
                Err(_) => self.fenced_since_ms += self.files().options.sweep_ms / 30,
            }
        }
        Ok(())
    }

    async fn send_buffer(&mut self) -> Result<(), Error> {
        let id = match self.id {
            Some(id) => id,
            None => self.begin().await?,
        };
        if self.sent.len() >= WINDOW {
            self.finish_oldest().await?;
        }
        let (block, data) =
            (id.block(self.bucket.id, self.next_index), core::mem::take(&mut self.buffer).freeze());
        self.next_index = self.next_index.checked_add(1).ok_or(Error::TooLarge)?;
        let sent = self.send(block, data, false)?;
        if block.index == 0 {
            self.first_generation = sent.generation;
        }
        self.sent.push_back(sent);
        Ok(())
    }

    async fn begin(&mut self) -> Result<BlobId, Error> {
        self.fenced_since_ms = self.files().now_ms();
        let epoch = self.bucket.info().await?.epoch;
        let nonce = self.files().host.nonce();
        Ok(*self.id.insert(BlobId { volume: self.files().choose_volume(nonce)?, epoch, nonce }))
    }

    /// Sends a block to its volume's replicas. `is_repeated` means that the healthy replicas did not suffice.
    fn send(&mut self, block: BlockId, data: Bytes, is_repeated: bool) -> Result<Sent, Error> {
        let files = &self.bucket.files;
        let volume = files.volume(block.volume).ok_or(Error::Unavailable)?;
        let up = || volume.replicas.iter().filter(|member| files.is_up(**member));
        let mut replicas: Vec<&u64> =
            up().filter(|member| !self.left_out.contains(member) && !files.is_slow(**member)).collect();
        if is_repeated || replicas.len() < majority(&volume) {
            replicas = up().collect();
        }
        self.lacking.extend(volume.replicas.iter().filter(|member| !replicas.contains(member)));
        let store = |&member| (member, files.host.call(member, Request::Store { block, data: data.clone() }));
        Ok(Sent {
            calls: replicas.into_iter().map(store).collect(),
            block,
            data,
            majority: majority(&volume),
            generation: volume.generation,
        })
    }

    async fn finish_oldest(&mut self) -> Result<(), Error> {
        let Some(mut sent) = self.sent.pop_front() else { return Ok(()) };
        let mut result = self.wait_for(&mut sent).await;
        for attempt in 0..MAX_RESENDS {
            if result.is_ok() {
                break;
            }
            // The volume may have moved, and the replicas that were left out may be needed now.
            self.files().host.confirm_directory().await?;
            let generation = self.files().volume(sent.block.volume).map(|volume| volume.generation);
            if attempt > 0 && generation == Some(sent.generation) {
                break;
            }
            self.left_out.clear();
            sent = self.send(sent.block, sent.data, true)?;
            result = self.wait_for(&mut sent).await;
        }
        result
    }

    async fn wait_for(&mut self, sent: &mut Sent) -> Result<(), Error> {
        let (mut stored, mut error, mut grace) = (0, Error::Unavailable, None);
        let (files, left_out, lacking) = (&self.bucket.files, &mut self.left_out, &mut self.lacking);
        poll_fn(|context| {
            sent.calls.retain_mut(|(member, call)| {
                let Poll::Ready(result) = call.as_mut().poll(context) else { return true };
                match result {
                    Ok(_) => stored += 1,
                    Err(reason) => {
                        left_out.insert(*member);
                        lacking.insert(*member);
                        error = if reason == Error::Full { reason } else { error };
                    }
                }
                false
            });
            let is_awaited =
                |(member, _): &(u64, Call)| !left_out.contains(member) && !files.is_slow(*member);
            match stored >= sent.majority {
                true if sent.calls.iter().any(is_awaited) => {
                    grace.get_or_insert_with(|| files.host.sleep(GRACE_MS)).as_mut().poll(context)
                }
                false if !sent.calls.is_empty() => Poll::Pending,
                _ => Poll::Ready(()),
            }
        })
        .await;
        for (member, _) in &sent.calls {
            lacking.insert(*member);
            if left_out.insert(*member) {
                files.with_peer(*member, |peer| peer.is_slow = true);
            }
        }
        if stored >= sent.majority { Ok(()) } else { Err(error) }
    }
}

impl Files {
    /// Chooses one of the volumes with the fewest replicas that are down, full or slow. So such a member
    /// costs nothing while enough others are healthy.
    fn choose_volume(&self, draw: u64) -> Result<u32, Error> {
        let (directory, members) = (self.host.directory(), self.host.members());
        let is_full = |member: &u64| !self.room_of(*member).for_blocks;
        let usable: Vec<u64> =
            members.voters().filter(|member| self.is_up(*member) && !is_full(member)).collect();
        let slow: Vec<u64> = usable.iter().copied().filter(|member| self.is_slow(*member)).collect();
        let volumes = directory.of_kind(GroupKind::Volume).filter_map(|(_, volume)| {
            let among = |some: &[u64]| volume.replicas.iter().filter(|member| some.contains(member)).count();
            let count = among(&usable);
            (count >= majority(volume)).then(|| (volume.replicas.len() - count + among(&slow), volume.id))
        });
        let mut best: Vec<(usize, u32)> = volumes.collect();
        match best.iter().map(|(unusable, _)| *unusable).min() {
            Some(fewest) => best.retain(|(unusable, _)| *unusable == fewest),
            None if members.voters().any(|member| is_full(&member)) => return Err(Error::Full),
            None => return Err(Error::Unavailable),
        }
        Ok(best[(draw % best.len() as u64) as usize].1)
    }
}
