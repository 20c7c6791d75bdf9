//! Tells a retry from a batch that only has the sequence numbers of an earlier one.
//!
//! KafkaJS uses the numbers of a failed send again, although that may have been stored. A shard knows only
//! the numbers, and would acknowledge records that it lacks. Duplicates are rare, so the earlier batch is
//! read and compared. Timestamps and the encoding may differ in a retry.
//!
//! If retention or compaction has removed records of it, the answer is `DUPLICATE_SEQUENCE_NUMBER`. Clients
//! that never reuse numbers take that for a success, and KafkaJS for a failure.

use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;
use quorate_streams::batch::{HEADER_BYTES, Header};
use quorate_streams::{Appended, Error, Seek};

use super::Call;
use super::lookup::{Key, Topics};
use crate::code::{Code, Refusal};
use crate::messages::produce::Request;
use crate::records::{self, MAX_OPENED_BYTES, Record};
use crate::rights::Right;

/// A batch whose sequence numbers its shard has seen before.
struct Duplicate {
    /// Its position among the batches of the requests.
    at: usize,
    shard: u8,
    earlier: Seek,
    sent: Bytes,
}

enum Comparison {
    Same,
    Different,
    /// Some of the earlier records are gone, and the others are the same.
    Incomplete,
}

impl Call<'_> {
    /// Replaces the result of each duplicate that is not known to be stored. There is a result for each batch
    /// of `requests`.
    pub(super) async fn check_duplicates(
        &self,
        known: &Topics<'_>,
        requests: &[(Call<'_>, Request)],
        results: &mut [Result<Appended, Refusal>],
    ) {
        // After a failure, the other batches of that shard do not wait for it again.
        let mut failed_shards = Vec::new();
        for Duplicate { at, shard, earlier, sent } in duplicates(known, requests, results) {
            let compared = match failed_shards.contains(&shard) {
                true => None,
                false => self.compare_with_stored(shard, earlier, sent).await.ok(),
            };
            results[at] = Err(match compared {
                Some(Comparison::Same) => continue,
                Some(Comparison::Different) => Error::OutOfOrderSequence.into(),
                Some(Comparison::Incomplete) => Code::DUPLICATE_SEQUENCE_NUMBER.into(),
                None => {
                    failed_shards.push(shard);
                    Error::OutcomeUnknown.into()
                }
            });
        }
    }

    async fn compare_with_stored(&self, shard: u8, earlier: Seek, sent: Bytes) -> Result<Comparison, Error> {
        let first = self.service.streams.seek(shard, earlier).await?.batches.into_iter().next();
        let Some(stored) = first else { return Ok(Comparison::Incomplete) };
        let is_earlier = Header::parse(&stored).is_some_and(|it| it.base_offset == earlier.offset);
        if is_earlier && stored.get(HEADER_BYTES..) == sent.get(HEADER_BYTES..) {
            return Ok(Comparison::Same);
        }
        let compare = move || compare_records(&sent, &stored, earlier.offset);
        let compared = self.decompressing(&self.service.budgets.bulk, MAX_OPENED_BYTES, compare).await?;
        compared.ok_or(Error::MalformedBatch)
    }
}

fn duplicates(
    known: &Topics<'_>,
    requests: &[(Call<'_>, Request)],
    results: &[Result<Appended, Refusal>],
) -> Vec<Duplicate> {
    let topics = requests.iter().flat_map(|(_, request)| &request.topics);
    let batches = topics.flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
    let duplicates = batches.zip(results).enumerate().filter_map(|(at, ((topic, requested), result))| {
        let offset = result.as_ref().ok().filter(|it| it.is_duplicate)?.base_offset;
        let topic = known.topic(Key::of(&topic.name, topic.topic_id), Right::Produce);
        let (shard, partition) = known.partition(topic, requested.index).ok()?;
        let earlier = Seek { partition, offset, timestamp: Some(i64::MIN) };
        Some(Duplicate { at, shard, earlier, sent: requested.records.0.first()?.clone() })
    });
    duplicates.collect()
}

/// Compares `sent` with the records of `stored` from `base_offset` on. Returns `None` if a batch is
/// malformed.
fn compare_records(sent: &[u8], stored: &[u8], base_offset: i64) -> Option<Comparison> {
    let state = RandomState::new();
    let hash = |record: &Record<'_>| state.hash_one((record.key, record.value, &record.headers));
    let mut hashes = Vec::new();
    records::for_each(sent, |record| hashes.push(hash(&record))).ok()?;
    let mut is_different = false;
    let mut compared = 0;
    let compare = |record: Record<'_>| {
        let index = usize::try_from(record.offset.saturating_sub(base_offset)).ok();
        if let Some(sent) = index.and_then(|at| hashes.get(at)) {
            is_different |= *sent != hash(&record);
            compared += 1;
        }
    };
    records::for_each(stored, compare).ok()?;
    Some(match is_different {
        true => Comparison::Different,
        false if compared < hashes.len() => Comparison::Incomplete,
        false => Comparison::Same,
    })
}
