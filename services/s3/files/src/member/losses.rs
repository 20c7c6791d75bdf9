//! Lists the objects that cannot be read because no member has their bytes. The cluster must be at level 6 or
//! higher.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::buckets::Bucket;
use crate::backup::Saved;
use crate::error::Error;
use crate::message::{Request, Response};
use crate::object::{Object, Summary};
use crate::query::{Answer, Query};

/// The unreadable object versions found in one page of a bucket's records.
#[derive(Debug)]
pub struct Losses {
    /// The versions, each with its key.
    pub versions: Vec<(String, Summary)>,
    /// Where the next page begins, if there is one.
    pub next: Option<Bytes>,
}

impl Bucket {
    /// Finds the unreadable versions of objects in one page of the bucket's records. The page begins at
    /// `from`; pass an empty `from` for the first page. If `replica` names a member, the records are read
    /// from that member's replica. They may then be stale, but the bucket needs no majority. Blocks that only
    /// the members in `given_up` may have count as lost.
    ///
    /// # Errors
    /// Fails if the records cannot be read, or if a member cannot tell yet whether it has a block.
    pub async fn losses(
        &mut self,
        from: Bytes,
        replica: Option<u64>,
        given_up: &[u64],
    ) -> Result<Losses, Error> {
        let query = Query::WithBlobs { from, may_be_stale: replica.is_some() };
        let request = |query| Request::Query { bucket: self.id, query };
        let response = match replica {
            None => Response::Answer(self.query(query).await?),
            Some(member) if member == self.store.host().member() => self.store.serve(request(query)).await?,
            Some(member) => self.store.replicas.call(member, request(query)).await?,
        };
        let Response::Answer(Answer::Export { items, next }) = response else {
            return Err(Error::UnexpectedResponse);
        };
        let mut objects = Vec::new();
        let mut blobs = Vec::new();
        for item in items {
            if let Saved::Version { key, object, .. } = item {
                blobs.extend_from_slice(object.content.blobs());
                objects.push((key, object));
            }
        }
        let unreadable = self.store.volumes.unreadable(self.id, blobs.into_iter(), given_up).await?;
        let is_lost = |object: &Object| object.content.blobs().iter().any(|it| unreadable.contains(&it.id));
        let lost = objects.into_iter().filter(|(_, object)| is_lost(object));
        Ok(Losses { versions: lost.map(|(key, object)| (key, object.summary)).collect(), next })
    }
}
