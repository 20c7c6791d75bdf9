//! Makes appends wait until their shard has room for them, in memory and on the disks of all its replicas.
//!
//! Each member announces an [allowance](crate::ShardHost::allowance), and keeps the disk space for it free. A
//! shard goes by the least allowance of its replicas, because a replica cannot refuse what a majority has
//! committed. A replica that is short of space withdraws if the others are a quorum, and then does not count.
//! Only batches wait here: commits of offsets, markers and upkeep do not.

use core::future::ready;
use core::sync::atomic::{AtomicUsize, Ordering};

use quorate_kv::DirectoryEntry;

use super::Streams;
use super::routing::Shard;
use crate::error::Error;
use crate::limits::MAX_BATCH_BYTES;
use crate::query::{Answer, Query};

/// How long an append waits if its shard has no room for more batches. It checks again every `RETRY_MS`.
const TIMEOUT_MS: u64 = 5_000;
const RETRY_MS: u64 = 10;

/// The minimum allowance assumed for a member that is down. It is enough for batches of the default size, so
/// such a member never blocks producers that use the default.
const MIN_ABSENT_ALLOWANCE: u64 = 2 << 20;

/// Returns the total size above which a shard's tails are offloaded, however short each tail is.
pub(super) fn kept_bytes(allowance: u64) -> u64 {
    allowance.saturating_sub(MAX_BATCH_BYTES as u64).clamp(allowance / 4, allowance / 2)
}

/// Returns the size of the largest append that is sure to fit within `allowance` once tails are offloaded.
pub(super) fn max_command_bytes(allowance: u64) -> u64 {
    allowance - kept_bytes(allowance)
}

/// A guard that adds an amount to a shared counter, and subtracts it again when it is dropped.
pub struct Counted<'s> {
    sum: &'s AtomicUsize,
    amount: usize,
    /// The sum just after the amount was added.
    total: usize,
}

impl<'s> Counted<'s> {
    pub(super) fn new(sum: &'s AtomicUsize, amount: usize) -> Self {
        Counted { sum, amount, total: sum.fetch_add(amount, Ordering::SeqCst) + amount }
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.sum.fetch_sub(self.amount, Ordering::SeqCst);
    }
}

impl Streams {
    /// Returns the number of appends that wait at this member because their shard has no room or a backlog.
    pub fn waiting_appends(&self) -> usize {
        self.waiting_appends.load(Ordering::Relaxed)
    }

    /// Returns the smallest allowance among a shard's replicas, or `None` if a live replica has not announced
    /// its allowance. A member that is down may come back, so it counts too, with at least
    /// `MIN_ABSENT_ALLOWANCE`. It is ignored if its allowance is 0 or unknown.
    pub fn allowance(&self, shard: &DirectoryEntry) -> Option<u64> {
        let mut replicas = shard.replicas.iter().filter(|it| !self.host.has_withdrawn(**it, shard.id));
        replicas.try_fold(u64::MAX, |least, &member| match self.host.allowance(member) {
            None | Some(0) if !self.is_alive(member) => Some(least),
            Some(bytes) if !self.is_alive(member) => Some(bytes.max(MIN_ABSENT_ALLOWANCE).min(least)),
            allowance => allowance.map(|bytes| bytes.min(least)),
        })
    }

    /// Waits until a shard with a local replica has room for `bytes` of batches. The returned guard reserves
    /// the room, and must be kept until the batches are applied.
    pub(super) async fn admit(&self, id: u32, bytes: usize) -> Result<Counted<'_>, Error> {
        let number = self.number_of(id)?;
        self.upgrade(id).await?;
        self.wait_for_room(number, bytes, || ready(self.host.query_local(id, &Query::Summary))).await
    }

    /// Returns the id of a shard's group, once the shard has room for the records of a [transaction with
    /// keys](crate::outbox). Call this before the transaction begins, because a shard cannot refuse a decided
    /// transaction. The second value reserves the room, and must be kept until the transaction has ended.
    ///
    /// # Errors
    /// Fails if the shard has no majority, if its disks are full, or if its tails stay too large.
    pub async fn admit_part(&self, number: u8, bytes: usize) -> Result<(u32, Counted<'_>), Error> {
        let shard = self.shard(number).ok().filter(Shard::has_majority).ok_or(Error::Unavailable)?;
        if shard.entry().is_some_and(|entry| !self.volumes.has_space_in(&entry)) {
            return Err(Error::Full);
        }
        if self.dates_losses() {
            shard.query(Query::LastLoss, false).await?;
        }
        let room = self.wait_for_room(number, bytes, || shard.query(Query::Summary, false)).await?;
        Ok((shard.id, room))
    }

    async fn wait_for_room<F>(
        &self,
        number: u8,
        bytes: usize,
        summary: impl Fn() -> F,
    ) -> Result<Counted<'_>, Error>
    where
        F: Future<Output = Result<Answer, Error>>,
    {
        let shard = self.shard(number)?;
        let sum = self.admitted_bytes.get(usize::from(number)).ok_or(Error::NotHere)?;
        let deadline_ms = self.volumes.now_ms() + TIMEOUT_MS;
        loop {
            if let Some(allowance) = shard.allowance() {
                if bytes as u64 > max_command_bytes(allowance) {
                    return Err(Error::Full);
                }
                // Read the admitted bytes before the size of the tails, so that a batch that is applied in
                // between is not missed.
                let admitted = Counted::new(sum, bytes);
                let Answer::Summary { tail_bytes, .. } = summary().await? else {
                    return Err(Error::Internal);
                };
                let fits = |used: u64| used.saturating_add(admitted.total as u64) <= allowance;
                let is_log_short = fits(self.host.unsaved_log_bytes(shard.id));
                if is_log_short && fits(tail_bytes) && tail_bytes < 2 * self.options.tails_bytes {
                    return Ok(admitted);
                }
                if !fits(tail_bytes) && !self.can_offload() {
                    return Err(Error::Full);
                }
            }
            if self.volumes.now_ms() >= deadline_ms {
                return Err(Error::Overloaded);
            }
            let _waiting = Counted::new(&self.waiting_appends, 1);
            self.sleep(RETRY_MS).await;
        }
    }

    /// Returns false if so few members have room for blocks that no volume can write to a majority.
    fn can_offload(&self) -> bool {
        let members = self.volumes.host().members();
        let with_room =
            members.full_members().filter(|member| self.volumes.free_space_of(*member).for_blocks);
        with_room.count() >= members.full_members().count().min(2)
    }
}

impl Shard {
    pub(super) fn allowance(&self) -> Option<u64> {
        let directory = self.streams.volumes.host().directory();
        self.streams.allowance(directory.get(&self.name)?)
    }
}
