//! The interface that the volumes need from an owner: a group that stores its blobs in volumes.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::blob::BlobId;
use crate::changes::{ChangePage, ChangesSince};
use crate::error::Error;
use crate::host::Task;

/// A handle to a group that owns blobs.
///
/// The group *lists* a blob as in use from the blob's commit until its deletion. If a blob is
/// [fenced](BlobId::is_fenced) (its upload began too many epochs ago) and is not listed, the group refuses to
/// commit or reserve it. The group raises its epoch once per [`sweep_ms`](crate::Options::sweep_ms).
///
/// Every `Task` ends in bounded time. Every method that returns a `Task` is linearizable, except `derive`. A
/// task fails with [`Error::NoSuchOwner`] only if the group has been deleted.
pub trait Owner: Send + Sync {
    /// Returns the group's id in the directory. The id must not change once the group has answered a request
    /// made through this handle.
    fn id(&self) -> u32;

    fn epoch(&mut self) -> Task<'_, Result<u32, Error>>;

    /// Reserves a blob that is still being uploaded: the group treats the blob as in use for
    /// [`FENCE_EPOCHS`](crate::FENCE_EPOCHS) epochs. Fails with [`Error::UploadExpired`] if the upload is
    /// already too old.
    fn reserve(&mut self, blob: BlobId) -> Task<'_, Result<(), Error>>;

    /// Returns the group's count of changes, and its epoch. Raising the epoch does not count as a change.
    /// This method is called only if the cluster's level is at least 6.
    fn changes(&mut self) -> Task<'_, Result<(u64, u32), Error>>;

    /// Returns the group's count of changes as this member's replica knows it, which can be stale. Returns
    /// `None` if this member has no replica. The call sends no request to the group, and does not wake it
    /// from quiescence.
    fn local_changes(&self) -> Option<u64>;

    /// Returns the next page of the committed blobs in these volumes, each with its number of blocks. Volumes
    /// and blobs are in ascending order. An empty page means that there are no more blobs.
    fn blobs(
        &mut self,
        volumes: Vec<u32>,
        after: Option<BlobId>,
    ) -> Task<'_, Result<Vec<(BlobId, u32)>, Error>>;

    /// Returns the `blobs` that are neither committed nor reserved, in their original order. Also returns the
    /// group's epoch, which is read at the same moment.
    fn unlisted(&mut self, blobs: Vec<BlobId>) -> Task<'_, Result<(Vec<BlobId>, u32), Error>>;

    /// Returns a page of the blobs that were committed or deleted since a position. This method is called
    /// only if the cluster's level is at least 7. If it fails with [`Error::NotAllUpgraded`], repair compares
    /// whole lists instead.
    fn changes_since(&mut self, _asked: ChangesSince) -> Task<'_, Result<ChangePage, Error>> {
        Box::pin(async { Err(Error::NotAllUpgraded) })
    }

    /// Returns the `blobs` that are not committed, in their original order. Unlike `unlisted`, this includes
    /// reserved blobs, which can become garbage without a [change](Self::changes_since). It is called only
    /// after `changes_since` has succeeded. The default suits a group that reserves nothing.
    fn uncommitted(&mut self, blobs: Vec<BlobId>) -> Task<'_, Result<Vec<BlobId>, Error>> {
        Box::pin(async { Ok(self.unlisted(blobs).await?.0) })
    }

    /// Returns the bytes of a whole blob from this member's replica of the group. Returns `None` if the
    /// replica cannot reproduce the bytes exactly. `source` is the value that the uploader passed to
    /// [`Writer::derive_from`](crate::Writer::derive_from).
    fn derive(&mut self, _source: Bytes) -> Task<'_, Option<Bytes>> {
        Box::pin(async { None })
    }
}
