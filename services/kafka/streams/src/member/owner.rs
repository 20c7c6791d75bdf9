//! Implements [`Owner`] for a shard, through which the volumes learn which blobs are segments.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_volumes::{BlobId, ChangePage, ChangesSince, Error as VolumesError, Owner, Task};

use super::Streams;
use super::routing::Shard;
use crate::error::Error;
use crate::query::{Answer, Query};

impl Streams {
    /// Returns the shard with this name and id as an `Owner`, for [`quorate_volumes::Host::owner`].
    pub fn owner(&self, name: &str, id: u32) -> Box<dyn Owner> {
        Box::new(self.bound(name, id))
    }
}

/// Maps every error to `Unavailable`. A failed query never proves that the shard is deleted, so it must not
/// allow blocks to be removed.
fn unavailable(_: Error) -> VolumesError {
    VolumesError::Unavailable
}

impl Owner for Shard {
    fn id(&self) -> u32 {
        self.id
    }

    fn epoch(&mut self) -> Task<'_, Result<u32, VolumesError>> {
        Box::pin(async {
            // A stale epoch is safe for a new blob: at worst, the blob is fenced sooner.
            match self.streams.host.query_local(self.id, &Query::Summary) {
                Ok(Answer::Summary { epoch, .. }) => Ok(epoch),
                _ => Ok(self.changes().await?.1),
            }
        })
    }

    /// Always fails. Writing a segment is quick, so an upload that takes long enough to need a reservation is
    /// given up, and the segment is written again.
    fn reserve(&mut self, _: BlobId) -> Task<'_, Result<(), VolumesError>> {
        Box::pin(async { Err(VolumesError::UploadExpired) })
    }

    fn changes(&mut self) -> Task<'_, Result<(u64, u32), VolumesError>> {
        Box::pin(async {
            ask!(self, Query::Summary, Answer::Summary { changes, epoch, .. } => (changes, epoch))
                .map_err(unavailable)
        })
    }

    fn changes_since(&mut self, asked: ChangesSince) -> Task<'_, Result<ChangePage, VolumesError>> {
        Box::pin(async {
            ask!(self, Query::BlobChanges(asked), Answer::BlobChanges(page) => page).map_err(unavailable)
        })
    }

    fn local_changes(&self) -> Option<u64> {
        match self.streams.host.query_local(self.id, &Query::Summary) {
            Ok(Answer::Summary { changes, .. }) => Some(changes),
            _ => None,
        }
    }

    fn blobs(
        &mut self,
        volumes: Vec<u32>,
        after: Option<BlobId>,
    ) -> Task<'_, Result<Vec<(BlobId, u32)>, VolumesError>> {
        Box::pin(async move {
            ask!(self, Query::Blobs { volumes, after }, Answer::Blobs(blobs) => blobs).map_err(unavailable)
        })
    }

    fn derive(&mut self, source: Bytes) -> Task<'_, Option<Bytes>> {
        Box::pin(self.derive_segment(source))
    }

    fn unlisted(&mut self, blobs: Vec<BlobId>) -> Task<'_, Result<(Vec<BlobId>, u32), VolumesError>> {
        Box::pin(async {
            ask!(self, Query::Unlisted(blobs), Answer::Unlisted { blobs, epoch } => (blobs, epoch))
                .map_err(unavailable)
        })
    }
}
