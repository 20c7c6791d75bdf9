//! Answers requests from other members, and from this member itself.

use alloc::vec::Vec;

use bytes::Bytes;

use super::volumes::Volumes;
use crate::blob::BlockId;
use crate::error::Error;
use crate::host::FreeSpace;
use crate::message::{Request, Response};

/// The maximum number of blocks in an answer to [`Request::Blocks`].
const PAGE_BLOCKS: usize = 4096;

impl Volumes {
    /// Answers a request from a member.
    ///
    /// # Errors
    /// Returns [`Error::NotHere`] if this member lacks the replica or block that the request concerns. Also
    /// fails if an access to the directory or the disk fails.
    pub async fn serve(&self, request: Request) -> Result<Response, Error> {
        Ok(match request {
            Request::Clock => Response::Clock { wall_ms: self.wall_ms() },
            Request::Store { block, data } => self.store(block, data, false).await?,
            Request::StoreInReserve { block, data } => {
                self.store(block, data, self.will_free_space()).await?
            }
            Request::Compare { owner, volume } => {
                self.schedule(|stale| _ = stale.damaged.insert((owner, volume)));
                Response::Done
            }
            Request::Derive { block, block_bytes, source } => {
                let data = self.derive(block, block_bytes, source).await.ok_or(Error::NotHere)?;
                self.store(block, data, false).await?
            }
            Request::Read { block, offset, length } => self.serve_read(block, offset, length).await?,
            Request::Lacks(blocks) => Response::Blocks(self.verified_missing_of(blocks).await?),
            Request::Moved { joining, leaving } => Response::Volumes(self.moved(joining, leaving).await?),
            Request::Full { member, for_records, for_blocks } => {
                let said = (FreeSpace { for_records: !for_records, for_blocks: !for_blocks }, self.now_ms());
                self.state(|state| state.full.insert(member, said));
                Response::Done
            }
            Request::UploadWeights(weights) => {
                self.state(|state| state.upload_weights = weights.into());
                Response::Done
            }
            Request::Report => Response::Report(self.report()),
            Request::Status => Response::Health(self.status()),
            Request::Repair => {
                let report = self.report();
                self.schedule(|stale| stale.is_everything = true);
                Response::Report(report)
            }
            Request::Scrub => Response::Report(self.request_scrub(false)),
            Request::DeepScrub => Response::Report(self.request_scrub(true)),
            Request::Checksums(pieces) => Response::Checksums(self.checksums(pieces).await?),
            Request::Emptied(volumes) => Response::Volumes(self.emptied(volumes)),
            Request::Coding => Response::Coding(self.coding_report()),
            Request::Convert => Response::Coding(self.request_conversion()),
            Request::Heartbeat { missed } => {
                missed.into_iter().for_each(|owner| self.schedule(|stale| _ = stale.owners.insert(owner)));
                Response::Health(self.health())
            }
            Request::PrepareRemoval { attempt } => {
                self.prepare_removal(attempt).await.map(|()| Response::Done)?
            }
            Request::CancelRemoval { attempt } => {
                self.state(|state| state.removals.remove(&attempt));
                Response::Done
            }
            Request::Blocks(from) => Response::Blocks(self.page_of_owner(from)?),
            Request::Retain { owner, blobs } => {
                self.state(|state| state.retained.extend(blobs.into_iter().map(|blob| (owner, blob))));
                Response::Done
            }
        })
    }

    /// An empty page says that no block is left, so it is refused if the disk may have unlisted ones.
    fn page_of_owner(&self, from: BlockId) -> Result<Vec<BlockId>, Error> {
        let mut blocks = self.host.try_blocks(from, PAGE_BLOCKS)?;
        blocks.retain(|block| block.volume == from.volume && block.bucket == from.bucket);
        if blocks.is_empty() && self.host.disk().has_unlisted { Err(Error::Unavailable) } else { Ok(blocks) }
    }

    /// Returns true if this member has pieces that a conversion will remove.
    fn will_free_space(&self) -> bool {
        let directory = self.host.directory();
        self.stored_volumes().any(|volume| directory.is_outdated(volume))
    }

    async fn derive(&self, block: BlockId, block_bytes: u32, source: Bytes) -> Option<Bytes> {
        let blob = self.owner(block.bucket)?.derive(source).await?;
        let data = blob.chunks(block_bytes.max(1) as usize).nth(block.index as usize)?;
        Some(blob.slice_ref(data))
    }

    async fn store(&self, block: BlockId, data: Bytes, may_use_reserve: bool) -> Result<Response, Error> {
        if !self.is_keeping(block) {
            // The sender may know of a move before this member does.
            self.host.confirm_directory().await?;
        }
        if self.is_keeping(block) {
            self.write(block, data, may_use_reserve).await?;
        }
        // Check again, since the volume may have moved away during the write. Once this member has reported
        // that it holds nothing of the volume, it must not acknowledge another block of it.
        if self.missing_of([block].into())?.is_empty() { Ok(Response::Done) } else { Err(Error::NotHere) }
    }

    /// Writes a block to the local disk. The future must be polled to completion. If the future is dropped,
    /// the write counts as pending for ever, and the disk is reported as stalled.
    pub(super) async fn write(
        &self,
        block: BlockId,
        data: Bytes,
        may_use_reserve: bool,
    ) -> Result<(), Error> {
        let now = self.now_ms();
        self.state(|state| {
            state.writes.progress_ms = if state.writes.count == 0 { now } else { state.writes.progress_ms };
            state.writes.count += 1;
        });
        let written = match may_use_reserve {
            true => self.host.write_block_into_reserve(block, data).await,
            false => self.host.write_block(block, data).await,
        };
        if !self.is_holder(block) {
            self.state(|state| state.searched.remove(&block.volume));
        }
        let now = self.now_ms();
        self.state(|state| {
            (state.writes.count, state.writes.progress_ms) = (state.writes.count - 1, now);
            state.written.extend(written.is_ok().then_some((block.bucket, block.blob())));
        });
        written
    }

    async fn serve_read(&self, block: BlockId, offset: u32, length: u32) -> Result<Response, Error> {
        match self.read(block, offset, length).await {
            // A damaged page can also keep a start from loading packs, so it can hide any block.
            Err(_) if self.host.is_index_damaged() => Err(Error::IndexDamaged),
            data => data.map(Response::Data),
        }
    }

    pub(super) async fn read(&self, block: BlockId, offset: u32, length: u32) -> Result<Bytes, Error> {
        let was_trusted = self.host.has_block(block);
        let data = self.host.read_block(block, offset, length).await;
        match data {
            Ok(_) | Err(Error::NotHere) => return data,
            Err(Error::Damaged) => self.state(|state| state.report.damaged += u64::from(was_trusted)),
            Err(_) => self.state(|state| state.unreadable += 1),
        }
        if was_trusted && !self.host.has_block(block) {
            self.schedule(|stale| _ = stale.damaged.insert((block.bucket, block.volume)));
        }
        data
    }

    async fn moved(&self, mut joining: Vec<u32>, mut leaving: Vec<u32>) -> Result<Vec<u32>, Error> {
        self.host.confirm_directory().await?;
        let own = self.own_volumes();
        self.state(|state| {
            joining.retain(|volume| own.contains_key(volume) && own.get(volume) == state.complete.get(volume))
        });
        leaving.retain(|volume| !own.contains_key(volume) && self.has_no_block_of(*volume));
        Ok([joining, leaving].concat())
    }

    /// Returns false at a damaged page of the index. Blocks in unreadable slots of packs do not count.
    pub(super) fn has_no_block_of(&self, volume: u32) -> bool {
        let first = self.host.try_blocks(BlockId::first_of(volume), 1);
        first.is_ok_and(|blocks| blocks.iter().all(|block| block.volume != volume))
    }

    /// Returns the local blocks of `from`'s volume, starting at `from`.
    pub(super) fn blocks_of(&self, from: BlockId, limit: usize) -> Vec<BlockId> {
        let mut blocks = self.host.blocks(from, limit);
        blocks.retain(|block| block.volume == from.volume);
        blocks
    }
}
