//! Lets a follower build a new segment from its own tail, so that records cross the network only once.

use bytes::Bytes;
use quorate_protocol::codec::{Reader, Writer};
use quorate_protocol::layout;
use quorate_volumes::tasks::within;

use super::routing::Shard;
use crate::batch::HEADER_BYTES;
use crate::query::{Answer, Data, Query, Read, Tail};
use crate::topic::PartitionId;

/// How long a follower waits for the segment's batches to be applied locally. Usually it has the entries, and
/// lacks only the new commit index. After this time the leader sends it the segment.
const CATCH_UP_MS: u64 = 200;

/// Tells a follower which consecutive batches of its own tail make up a new segment.
struct Source {
    partition: PartitionId,
    base_offset: i64,
    end_offset: i64,
    bytes: u32,
    checksum: u32,
}

layout!(struct Source { partition, base_offset, end_offset, bytes, checksum });

/// Returns a checksum of the batches' headers. Each header has the batch's offset, size and own checksum.
fn checksum(batches: &[Bytes]) -> u32 {
    let of_header = |batch: &Bytes| quorate_kv::crc32c(&batch[..HEADER_BYTES]);
    batches.iter().map(of_header).fold(0, u32::wrapping_add)
}

pub(super) fn source_of(tail: &Tail) -> Bytes {
    let &Tail { partition, base_offset, end_offset, ref batches } = tail;
    let bytes = batches.iter().map(Bytes::len).sum::<usize>() as u32;
    Writer::whole(&Source { partition, base_offset, end_offset, bytes, checksum: checksum(batches) })
}

/// Concatenates batches. A single one is not copied, because it may be large.
pub(super) fn concat(batches: &[Bytes]) -> Bytes {
    match batches {
        [only] => only.clone(),
        _ => batches.concat().into(),
    }
}

impl Shard {
    /// Builds a new segment from the local replica's tail. `source` is an encoded `Source`, which names the
    /// batches. Returns `None` if the tail lacks them.
    pub(super) async fn derive_segment(&self, source: Bytes) -> Option<Bytes> {
        let source: Source = Reader::whole(source).ok()?;
        within(self.catch_up(&source), self.streams.sleep(CATCH_UP_MS)).await??;
        let Source { partition, base_offset: offset, bytes: max_bytes, .. } = source;
        let reads = [Read { partition, offset, max_bytes, is_committed: false }].into();
        let query = Query::Read { reads, max_bytes, has_minimum: false };
        let Ok(Answer::Data(mut found)) = self.streams.host.query_local(self.id, &query) else { return None };
        let Data::Batches(batches) = found.pop()?.ok()?.data else { return None };
        let segment = concat(&batches);
        (segment.len() == max_bytes as usize && checksum(&batches) == source.checksum).then_some(segment)
    }

    async fn catch_up(&self, source: &Source) -> Option<()> {
        let host = &self.streams.host;
        let query = Query::Bounds([source.partition].into());
        loop {
            let Ok(Answer::Bounds(mut bounds)) = host.query_local(self.id, &query) else { return None };
            let end_offset = bounds.pop()?.ok()?.end_offset;
            if end_offset >= source.end_offset {
                return Some(());
            }
            host.appended(self.id, [(source.partition, end_offset)].into())?.await;
        }
    }
}
