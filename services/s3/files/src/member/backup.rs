//! The requests that back up and restore a bucket. They all need cluster level 6.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_volumes::BlobId;

use super::buckets::Bucket;
use crate::backup::{Import, Imported, Saved};
use crate::command::{Command, Outcome};
use crate::error::Error;
use crate::query::{Answer, Query};

/// Each method sends one [`Query`] or [`Command`], and is documented at that variant.
impl Bucket {
    pub async fn hold(&mut self) -> Result<i64, Error> {
        match self.execute(Command::Hold).await? {
            Outcome::Held(revision) => Ok(revision),
            _ => Err(Error::UnexpectedResponse),
        }
    }

    pub async fn export(&mut self, revision: i64, from: Bytes) -> Result<(Vec<Saved>, Option<Bytes>), Error> {
        match self.query(Query::Export { revision, from }).await? {
            Answer::Export { items, next } => Ok((items, next)),
            _ => Err(Error::UnexpectedResponse),
        }
    }

    pub async fn import(&mut self, origin: Bytes, step: Import) -> Result<Imported, Error> {
        match self.execute(Command::Import { origin, step }).await? {
            Outcome::Imported(imported) => Ok(imported),
            _ => Err(Error::UnexpectedResponse),
        }
    }

    pub async fn unrestored(&mut self, blobs: Vec<BlobId>) -> Result<Vec<BlobId>, Error> {
        match self.query(Query::Unrestored(blobs)).await? {
            Answer::Unrestored(blobs) => Ok(blobs),
            _ => Err(Error::UnexpectedResponse),
        }
    }
}
