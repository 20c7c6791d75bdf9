//! What the volumes ask of a group that keeps blobs in them.

use alloc::vec::Vec;

use crate::blob::BlobId;
use crate::error::Error;
use crate::host::Task;

/// A handle to a group that owns blobs.
///
/// The group lists a blob from its commit until its deletion, and refuses to commit or reserve a blob that is
/// [fenced](BlobId::is_fenced) and not listed. It raises its epoch once per
/// [`sweep_ms`](crate::Options::sweep_ms).
///
/// Every `Task` that a method returns is linearizable and ends in bounded time. It fails with
/// [`Error::NoSuchOwner`] only if the group has been deleted.
pub trait Owner: Send + Sync {
    /// Returns the group's id in the directory. The id must not change once the group has answered a
    /// request of this handle.
    fn id(&self) -> u32;

    fn epoch(&mut self) -> Task<'_, Result<u32, Error>>;

    /// Makes the group list a blob that is still being uploaded, for [`FENCE_EPOCHS`](crate::FENCE_EPOCHS)
    /// epochs. Fails with [`Error::UploadExpired`] if it is too late for that.
    fn reserve(&mut self, blob: BlobId) -> Task<'_, Result<(), Error>>;

    /// Returns the group's count of changes, and its epoch. Raising the epoch does not count as a change.
    /// This method is called only from level 6 on.
    fn changes(&mut self) -> Task<'_, Result<(u64, u32), Error>>;

    /// Returns the counter of changes from this member's replica, which can be stale, or `None` without a
    /// replica. The group is neither asked nor woken.
    fn local_changes(&self) -> Option<u64>;

    /// Returns the next page of the committed blobs in these volumes, each with its number of blocks. Volumes
    /// and blobs are in ascending order. The page after the last is empty.
    fn blobs(
        &mut self,
        volumes: Vec<u32>,
        after: Option<BlobId>,
    ) -> Task<'_, Result<Vec<(BlobId, u32)>, Error>>;

    /// Returns those of the blobs that are neither committed nor reserved, in the same order, and the group's
    /// epoch as of the same read.
    fn unlisted(&mut self, blobs: Vec<BlobId>) -> Task<'_, Result<(Vec<BlobId>, u32), Error>>;
}
