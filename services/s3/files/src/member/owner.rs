//! Implements [`Owner`] for a bucket. The code that manages the volumes sends requests to a blob's owner
//! through this trait. Each such request becomes one query or command of the bucket.

use alloc::boxed::Box;
use alloc::vec::Vec;

use quorate_volumes::{BlobId, ChangePage, ChangesSince, Error, Owner, Task};

use super::buckets::Bucket;
use super::store::ObjectStore;
use crate::command::Command;
use crate::query::{Answer, Query};

impl ObjectStore {
    /// Returns the bucket with this name and id as an `Owner`, for [`quorate_volumes::Host::owner`].
    pub fn owner(&self, name: &str, id: u32) -> Box<dyn Owner> {
        Box::new(self.bound_bucket(name, id))
    }
}

impl Owner for Bucket {
    fn id(&self) -> u32 {
        self.id
    }

    fn epoch(&mut self) -> Task<'_, Result<u32, Error>> {
        Box::pin(async { Ok(self.info().await?.epoch) })
    }

    fn reserve(&mut self, blob: BlobId) -> Task<'_, Result<(), Error>> {
        Box::pin(async move { Ok(self.execute(Command::Reserve(blob)).await.map(drop)?) })
    }

    fn changes(&mut self) -> Task<'_, Result<(u64, u32), Error>> {
        Box::pin(async {
            match self.query(Query::Changes).await? {
                Answer::Changes { changes, epoch } => Ok((changes, epoch)),
                _ => Err(Error::UnexpectedResponse),
            }
        })
    }

    fn changes_since(&mut self, asked: ChangesSince) -> Task<'_, Result<ChangePage, Error>> {
        Box::pin(async {
            match self.query(Query::BlobChanges(asked)).await? {
                Answer::BlobChanges(page) => Ok(page),
                _ => Err(Error::UnexpectedResponse),
            }
        })
    }

    fn uncommitted(&mut self, blobs: Vec<BlobId>) -> Task<'_, Result<Vec<BlobId>, Error>> {
        Box::pin(async {
            match self.query(Query::Uncommitted(blobs)).await? {
                Answer::Uncommitted(blobs) => Ok(blobs),
                _ => Err(Error::UnexpectedResponse),
            }
        })
    }

    fn local_changes(&self) -> Option<u64> {
        self.store.replicas.local_changes(self.id)
    }

    fn blobs(
        &mut self,
        volumes: Vec<u32>,
        after: Option<BlobId>,
    ) -> Task<'_, Result<Vec<(BlobId, u32)>, Error>> {
        Box::pin(async move {
            match self.query(Query::Blobs { volumes, after }).await? {
                Answer::Blobs(blobs) => Ok(blobs),
                _ => Err(Error::UnexpectedResponse),
            }
        })
    }

    fn unlisted(&mut self, blobs: Vec<BlobId>) -> Task<'_, Result<(Vec<BlobId>, u32), Error>> {
        Box::pin(async {
            match self.query(Query::Unlisted(blobs)).await? {
                Answer::Unlisted { blobs, epoch } => Ok((blobs, epoch)),
                _ => Err(Error::UnexpectedResponse),
            }
        })
    }
}
