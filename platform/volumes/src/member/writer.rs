//! Stores the bytes of an upload as a blob.
//!
//! Each block goes to all replicas of the blob's volume at once, and counts as stored once a majority has it
//! on disk. The upload still waits a grace period for the other replicas, so that a slower disk slows the
//! upload down instead of falling ever further behind. A replica that does not finish within the grace period
//! is left out for the rest of the blob. Other uploads leave it out too, for as long as it is marked as
//! [slow](super::heartbeat). A replica that was left out gets a hint after the blob is committed to its
//! owner, and then fetches the blocks that it lacks.

use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::future::poll_fn;
use core::task::Poll;

use bytes::{Bytes, BytesMut};
use quorate_directory::DirectoryEntry;

use super::volumes::Volumes;
use crate::blob::{Blob, BlobId, BlockId};
use crate::error::Error;
use crate::host::Call;
use crate::message::Request;
use crate::owner::Owner;

/// The number of blocks of one upload that are in flight at a time.
const WINDOW: usize = 4;

/// The maximum number of blocks that a writer holds in memory.
pub const MAX_WRITER_BLOCKS: usize = WINDOW + 1;

/// The maximum number of resends of a block that too few replicas have accepted. More than one resend happens
/// only if the block's volume keeps moving.
const MAX_RESENDS: u32 = 8;

/// How long an upload waits for the remaining replicas once a majority has stored a block.
pub(super) const GRACE_MS: u64 = 1_000;

/// Stores one blob; see the [module](self). If a writer is dropped, the blocks that it has stored are later
/// removed as garbage.
pub struct Writer<O> {
    volumes: Volumes,
    owner: O,
    /// The size of the upload in bytes, as announced in advance; 0 if unknown.
    expected: u64,
    size: u64,
    buffer: BytesMut,
    /// The blob's id, set when the first block is sent.
    id: Option<BlobId>,
    /// The volume's generation when the first block was sent.
    first_generation: u64,
    next_index: u32,
    sent: VecDeque<Sent>,
    /// Replicas that have failed or been too slow. They get no more blocks as long as the
    /// others form a majority.
    left_out: BTreeSet<u64>,
    /// The members that may not have stored every block of this upload.
    lacking: BTreeSet<u64>,
    /// The time at which the upload read the owner's epoch, or last reserved its blob. After a third of
    /// `sweep_ms`, the writer reserves the blob (again), so that the upload does not expire.
    fenced_since_ms: u64,
    /// The description from which the members in `holders` can build the blocks: see
    /// [`derive_from`](Self::derive_from).
    source: Bytes,
    holders: Vec<u64>,
}

/// A block that has been sent to the volume's replicas, with the calls that await their answers.
struct Sent {
    block: BlockId,
    data: Bytes,
    calls: Vec<(u64, Call)>,
    majority: usize,
    /// The volume's generation when its replicas were looked up.
    generation: u64,
}

/// How long a blob's commit with an unknown outcome is expected to stay in flight. If it takes effect even
/// later, the periodic repair finds the missing blocks.
const IN_DOUBT_MS: u64 = 10_000;

/// The data needed to send hints after a blob has been committed: see [`Volumes::send_hints`].
#[derive(Clone, Debug, Default)]
pub struct Hints {
    /// Members that lack blocks of the blob.
    left_out: Vec<u64>,
    /// The blob's volume, and its generation when the upload began.
    placed: Option<(u32, u64)>,
}

impl Volumes {
    /// Returns a writer for one blob. `expected` is the size if it is known, otherwise 0; it is only used to
    /// preallocate the buffer.
    pub fn writer<O: Owner>(&self, owner: O, expected: u64) -> Writer<O> {
        Writer {
            volumes: self.clone(),
            owner,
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
            source: Bytes::new(),
            holders: Vec::new(),
        }
    }

    /// Tells the replicas that lack blocks of a blob to fetch them. Call this after each attempt to commit
    /// the blob, and not before: a replica fetches only the blocks of blobs that the owner lists.
    ///
    /// Set `is_in_doubt` if the outcome of the attempt is unknown. The commit may then take effect after the
    /// replicas have acted on the hint, so they get a second hint later.
    pub fn send_hints(&self, owner: u32, hints: &Hints, is_in_doubt: bool) {
        let later = is_in_doubt.then(|| (owner, self.now_ms() + IN_DOUBT_MS));
        // If the volume has moved since the upload began, its new replicas may lack blocks too. So all
        // replicas get a hint.
        let moved = hints.placed.and_then(|(id, began)| self.volume(id).filter(|it| it.generation != began));
        for member in hints.left_out.iter().chain(moved.iter().flat_map(|volume| &volume.replicas)) {
            self.with_peer(*member, |peer| {
                peer.hints.insert(owner);
                peer.hints_due.extend(later);
            });
        }
    }
}

pub(super) fn majority(volume: &DirectoryEntry) -> usize {
    volume.replicas.len() / 2 + 1
}

impl<O: Owner> Writer<O> {
    /// Avoids sending blocks to the members in `holders`, whose replicas of the owner probably have the
    /// blob's bytes already. These members get only `source`, and [derive](Owner::derive) each block from it.
    /// If a member fails to derive a block, the block is sent as usual. Needs cluster level 6.
    pub fn derive_from(&mut self, source: Bytes, holders: Vec<u64>) {
        self.source = source;
        self.holders = holders;
    }

    /// Appends data. The caller must call this at intervals of at most a third of
    /// [`sweep_ms`](crate::Options::sweep_ms), or the upload may expire.
    ///
    /// # Errors
    /// Fails if the upload cannot continue, for example because it has expired or too few replicas have
    /// stored a block.
    pub async fn write(&mut self, mut data: &[u8]) -> Result<(), Error> {
        let block_bytes = self.volumes.options.block_bytes as usize;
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

    /// Returns true if no block has been sent, and at most `bytes` have been written.
    pub fn is_buffered_within(&self, bytes: usize) -> bool {
        self.id.is_none() && self.buffer.len() <= bytes
    }

    /// Abandons the upload. Returns the handle of the blob's owner, and the bytes that have not been sent.
    pub fn into_buffer(self) -> (O, Bytes) {
        (self.owner, self.buffer.freeze())
    }

    /// Finishes the upload. The caller must commit the blob to the owner that this method returns, because
    /// the blocks are stored under that owner's id.
    ///
    /// # Errors
    /// Fails if too few replicas have stored a block.
    pub async fn finish(mut self) -> Result<(O, Blob, Hints), Error> {
        if !self.buffer.is_empty() {
            self.send_buffer().await?;
        }
        while !self.sent.is_empty() {
            self.finish_oldest().await?;
        }
        let block_bytes = self.volumes.options.block_bytes;
        let volume = self.id.and_then(|id| self.volumes.volume(id.volume)).unwrap_or_default();
        let hints = Hints {
            left_out: volume.replicas.into_iter().filter(|id| self.lacking.contains(id)).collect(),
            placed: self.id.map(|id| (id.volume, self.first_generation)),
        };
        Ok((self.owner, Blob { id: self.id.unwrap_or_default(), size: self.size, block_bytes }, hints))
    }

    async fn keep_reserved(&mut self) -> Result<(), Error> {
        let now = self.volumes.now_ms();
        if let Some(id) = self.id.filter(|_| now >= self.fenced_since_ms + self.volumes.options.sweep_ms / 3)
        {
            match self.owner.reserve(id).await {
                Ok(()) => self.fenced_since_ms = now,
                Err(error @ (Error::UploadExpired | Error::NoSuchOwner)) => return Err(error),
                // The upload may still be valid, so reserve again after a tenth of the usual interval.
                Err(_) => self.fenced_since_ms += self.volumes.options.sweep_ms / 30,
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
            (id.block(self.owner.id(), self.next_index), core::mem::take(&mut self.buffer).freeze());
        self.next_index = self.next_index.checked_add(1).ok_or(Error::TooLarge)?;
        let sent = self.send(block, data, false)?;
        if block.index == 0 {
            self.first_generation = sent.generation;
        }
        self.sent.push_back(sent);
        Ok(())
    }

    async fn begin(&mut self) -> Result<BlobId, Error> {
        self.fenced_since_ms = self.volumes.now_ms();
        let epoch = self.owner.epoch().await?;
        let nonce = self.volumes.host.nonce();
        Ok(*self.id.insert(BlobId { volume: self.volumes.choose_volume(nonce)?, epoch, nonce }))
    }

    /// Sends a block to its volume's replicas. A resend (`is_repeated`) also goes to the replicas that are
    /// slow or were left out.
    fn send(&mut self, block: BlockId, data: Bytes, is_repeated: bool) -> Result<Sent, Error> {
        let volumes = &self.volumes;
        let volume = volumes.volume(block.volume).ok_or(Error::Unavailable)?;
        let up = || volume.replicas.iter().filter(|member| volumes.is_up(**member));
        let mut replicas: Vec<&u64> =
            up().filter(|member| !self.left_out.contains(member) && !volumes.is_slow(**member)).collect();
        if is_repeated || replicas.len() < majority(&volume) {
            replicas = up().collect();
        }
        self.lacking.extend(volume.replicas.iter().filter(|member| !replicas.contains(member)));
        let store = |&member| (member, self.store_at(member, block, data.clone()));
        Ok(Sent {
            calls: replicas.into_iter().map(store).collect(),
            block,
            data,
            majority: majority(&volume),
            generation: volume.generation,
        })
    }

    fn store_at(&self, member: u64, block: BlockId, data: Bytes) -> Call {
        self.volumes.note_request(member);
        let Volumes { host, options } = self.volumes.clone();
        let store = Request::Store { block, data };
        if member == host.member() || !self.holders.contains(&member) {
            return host.call(member, store);
        }
        let source = self.source.clone();
        let derived = host.call(member, Request::Derive { block, block_bytes: options.block_bytes, source });
        Box::pin(async move {
            match derived.await {
                Err(Error::NotHere) => host.call(member, store).await,
                result => result,
            }
        })
    }

    async fn finish_oldest(&mut self) -> Result<(), Error> {
        let Some(mut sent) = self.sent.pop_front() else { return Ok(()) };
        let mut result = self.wait_for(&mut sent).await;
        for attempt in 0..MAX_RESENDS {
            if result.is_ok() {
                break;
            }
            // Too few replicas have stored the block. The volume may have moved, so bring the directory up to
            // date. Then send the block again, also to the replicas that were left out.
            self.volumes.host.confirm_directory().await?;
            let generation = self.volumes.volume(sent.block.volume).map(|volume| volume.generation);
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
        let (volumes, left_out, lacking) = (&self.volumes, &mut self.left_out, &mut self.lacking);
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
                |(member, _): &(u64, Call)| !left_out.contains(member) && !volumes.is_slow(*member);
            match stored >= sent.majority {
                true if sent.calls.iter().any(is_awaited) => {
                    grace.get_or_insert_with(|| volumes.host.sleep(GRACE_MS)).as_mut().poll(context)
                }
                false if !sent.calls.is_empty() => Poll::Pending,
                _ => Poll::Ready(()),
            }
        })
        .await;
        for (member, _) in &sent.calls {
            lacking.insert(*member);
            if left_out.insert(*member) {
                volumes.with_peer(*member, |peer| peer.is_slow = true);
            }
        }
        if stored >= sent.majority { Ok(()) } else { Err(error) }
    }
}
