//! Caches the segments that this member has most recently written or read. The cache is needed because large
//! blocks bypass the operating system's page cache, and a consumer often fetches one segment in several
//! steps.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_volumes::{Blob, BlobId};

use super::Streams;
use crate::error::Error;

/// The id of a shard's group, and a blob of that shard.
type Key = (u32, BlobId);

/// The cached segments of a member. The oldest is evicted first. Blobs never change, so none is ever stale.
#[derive(Debug, Default)]
pub struct SegmentCache {
    segments: BTreeMap<Key, Bytes>,
    order: VecDeque<Key>,
    bytes: usize,
}

impl SegmentCache {
    fn insert(&mut self, key: Key, data: &Bytes, max_bytes: usize) {
        if self.segments.insert(key, data.clone()).is_none() {
            self.order.push_back(key);
            self.bytes += data.len();
        }
        while self.bytes > max_bytes {
            let Some(oldest) = self.order.pop_front() else { return };
            self.bytes -= self.segments.remove(&oldest).map_or(0, |data| data.len());
        }
    }
}

impl Streams {
    pub(super) fn cache(&self, shard: u32, blob: BlobId, data: &Bytes) {
        self.host.with_cache(&mut |cache| cache.insert((shard, blob), data, self.options.cache_bytes));
    }

    /// Returns the batches of a segment.
    pub(super) async fn read_segment(&self, shard: u32, blob: Blob) -> Result<Bytes, Error> {
        let mut cached = None;
        self.host.with_cache(&mut |cache| cached = cache.segments.get(&(shard, blob.id)).cloned());
        if let Some(data) = cached {
            return Ok(data);
        }
        let data = self.download_segment(shard, blob).await?;
        self.cache(shard, blob.id, &data);
        Ok(data)
    }

    /// Like `read_segment`, but does not add the segment to the cache, which is meant for consumers.
    pub(super) async fn download_segment(&self, shard: u32, blob: Blob) -> Result<Bytes, Error> {
        let mut download = self.volumes.download(shard, &[blob], 0..blob.size);
        let mut pieces = Vec::new();
        while let Some(piece) = download.next().await? {
            pieces.push(piece);
        }
        Ok(if pieces.len() == 1 { pieces.remove(0) } else { pieces.concat().into() })
    }
}
