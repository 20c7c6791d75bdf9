//! Transactions across keyspaces and topics. The etcd service runs the transaction. This
//! module adds the shards as [participants](quorate_streams::outbox), and converts their results into record
//! offsets.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::try_join_all;
use quorate_admin::Caller;
use quorate_api::proto::quorate as pb;
use quorate_api::topics::{PART_PREFIX, partition_for};
use quorate_commit::{SiteId, Work};
use quorate_kafka::Right;
use quorate_kafka::records::{self, Record};
use quorate_streams::outbox::{Part, decode_offsets, tag};
use quorate_streams::{Append, Counted, PartitionId, Topic};
use tonic::Status;

use super::{Call, invalid, partition, status_of};

/// The place of a record: its partition, and its position in the batch for that partition.
type Place = (PartitionId, i64);

type RecordKey<'r> = (PartitionId, &'r [u8]);

/// The records that a transaction appends to topics, grouped by shard.
#[derive(Default)]
struct Plan<'r> {
    time_ms: u64,
    /// The [`tag`] of all batches. A transaction with a single record needs none.
    tag: Option<i64>,
    /// Maps a shard's number to the shard's part of the transaction, and to the keys of that part's records.
    shards: BTreeMap<u8, (Part, Vec<RecordKey<'r>>)>,
    /// The place of each record in the request. The key is the name of the request's part, and a flag: true
    /// for its `success_records`, false for its `failure_records`.
    places: BTreeMap<(&'r str, bool), Vec<Place>>,
}

fn to_record(message: &pb::TransactionRecord, timestamp: i64) -> Record<'_> {
    Record {
        offset: 0,
        timestamp,
        key: (message.has_empty_key || !message.key.is_empty()).then_some(&message.key[..]),
        value: (!message.is_tombstone).then_some(&message.value[..]),
        headers: message.headers.iter().map(|it| (&it.name[..], Some(&it.value[..]))).collect(),
    }
}

impl<'r> Plan<'r> {
    /// Adds the `success_records` or `failure_records` of one topic's part of a transaction to the plan, as
    /// one batch for each partition.
    async fn add(
        &mut self,
        call: &Call<'_>,
        topic: &Topic,
        part: &'r pb::TransactionPart,
        is_success: bool,
    ) -> Result<(), Status> {
        let now_ms = self.time_ms as i64;
        let keyless = quorate_node::entropy() as u32;
        let places = self.places.entry((&part.keyspace, is_success)).or_default();
        let mut batches: BTreeMap<(u8, PartitionId), Vec<Record<'r>>> = BTreeMap::new();
        for message in if is_success { &part.success_records } else { &part.failure_records } {
            let record = to_record(message, now_ms);
            let index = match message.has_partition || message.partition != 0 {
                true => message.partition,
                false => partition_for(record.key, keyless, topic.partitions),
            };
            let (shard, id) = partition(topic, index)?;
            let batch = batches.entry((shard, id)).or_default();
            places.push((id, batch.len() as i64));
            batch.push(record);
        }
        for ((shard, partition), records) in batches {
            let batch = call
                .admit_batch(records::build(&records, self.tag.map(|tag| (tag, -1, -1))), topic, now_ms)
                .await?
                .map_err(|why| invalid(format!("topic {}: {why}", topic.name)))?;
            let (part, keys) = self.shards.entry(shard).or_default();
            part.time_ms = self.time_ms;
            keys.extend(records.iter().filter_map(|record| Some((partition, record.key?))));
            let list = if is_success { &mut part.success } else { &mut part.failure };
            list.push(Append {
                partition,
                batch,
                first_new_producer: topic.first_new_producer,
                ticket: None,
            });
        }
        Ok(())
    }
}

impl Call<'_> {
    async fn plan<'r>(&self, parts: &'r [pb::TransactionPart]) -> Result<Plan<'r>, Status> {
        let count: usize = parts.iter().map(|it| it.success_records.len() + it.failure_records.len()).sum();
        let mut plan = Plan { tag: (count > 1).then(|| tag(quorate_node::entropy())), ..Plan::default() };
        let mut names = BTreeSet::new();
        for part in parts {
            if !names.insert(&part.keyspace) {
                return Err(invalid("a transaction has one part for each topic"));
            }
            if !(part.compare.is_empty() && part.success.is_empty() && part.failure.is_empty()) {
                return Err(invalid("the part for a topic has only records"));
            }
            let topic = self.topic(Right::Produce, &part.keyspace[PART_PREFIX.len()..]).await?;
            plan.time_ms =
                self.streams.volumes().stamp_ms().await.map_err(|error| status_of(error.into()))?;
            plan.add(self, &topic, part, true).await?;
            plan.add(self, &topic, part, false).await?;
        }
        Ok(plan)
    }

    /// Waits until every shard has capacity for its part of the transaction. Returns each shard's id as a
    /// participant of the commit and its encoded operations, and the guards that keep the capacity reserved.
    async fn works(&self, plan: &Plan<'_>) -> Result<(Vec<(SiteId, Work)>, Vec<Counted<'_>>), Status> {
        let works = Vec::from_iter(plan.shards.values().map(|(part, keys)| part.work(keys.iter().copied())));
        let sizes = plan.shards.keys().zip(&works).map(|(number, work)| (*number, work.payload.len()));
        let sizes = Vec::from_iter(sizes);
        let admitted =
            try_join_all(sizes.into_iter().map(|(number, bytes)| self.streams.admit_part(number, bytes)));
        let (groups, room): (Vec<u32>, _) =
            self.caller.patiently(admitted).await?.map_err(status_of)?.into_iter().unzip();
        Ok((groups.into_iter().map(|group| SiteId(group.into())).zip(works).collect(), room))
    }
}

/// Runs a transaction over keys and records. `commit` gets the parts for keyspaces and the work of the
/// shards, and returns the results of both.
pub async fn transact<F>(
    caller: Caller<'_>,
    mut request: pb::TransactionCommitRequest,
    commit: impl FnOnce(pb::TransactionCommitRequest, Vec<(SiteId, Work)>) -> F,
) -> Result<pb::TransactionCommitResponse, Status>
where
    F: Future<Output = Result<(pb::TransactionCommitResponse, Vec<bytes::Bytes>), Status>>,
{
    let call = Call::new(caller)?;
    let is_topic = |part: &pb::TransactionPart| part.keyspace.starts_with(PART_PREFIX);
    let order = Vec::from_iter(request.parts.iter().map(is_topic));
    let topics = Vec::from_iter(request.parts.extract_if(.., |part| is_topic(part)));
    let plan = call.plan(&topics).await?;
    let (works, _room) = call.works(&plan).await?;
    let (response, others) = commit(request, works).await?;
    let succeeded = response.succeeded;
    let bases = BTreeMap::from_iter(others.iter().flat_map(decode_offsets));
    let position = |(id, at): &Place| pb::TopicPosition {
        partition: id.index,
        offset: bases.get(id).map_or(-1, |base| base + at),
    };
    let mut of_topics = topics.iter().map(|part| pb::TransactionResult {
        keyspace: part.keyspace.clone(),
        response: None,
        positions: plan.places[&(part.keyspace.as_str(), succeeded)].iter().map(position).collect(),
    });
    let mut of_keyspaces = response.results.into_iter();
    let next = |is_topic| if is_topic { of_topics.next() } else { of_keyspaces.next() };
    Ok(pb::TransactionCommitResponse { succeeded, results: order.into_iter().filter_map(next).collect() })
}
