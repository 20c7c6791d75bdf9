//! The test write that each group gets once per interval (*round*): a key for a keyspace, a small object for
//! a bucket, a record for a shard. The write contains the round's number, by which it can be looked up.

use quorate_files::{self as files, Condition, Content, NewObject, Operation, bucket};
use quorate_group::GroupId;
use quorate_kv::{Command, Put};
use quorate_protocol::codec::Writer;
use quorate_protocol::{Event, Role};
use quorate_streams::record::{self, Record};
use quorate_streams::{self as streams, Append, Data, Found, PartitionId, Seek, TopicId, batch};

use crate::node::bucket::BucketService;
use crate::node::ids::place_of;
use crate::node::replica::Replica;
use crate::node::shard::ShardService;
use crate::world::cluster::Cluster;

const PARTITION: PartitionId = PartitionId { topic: TopicId(1), index: 0 };

/// Proposes the test write with the number `round` at the group's leader, if it has one.
pub fn propose(cluster: &mut Cluster, group: GroupId, round: u64) {
    let Some((leader, replica)) = cluster.replicas(0, group).find(|(_, it)| it.role == Role::Leader) else {
        return;
    };
    let key = round.to_string();
    let time_ms = cluster.base.env.now / 1000;
    let entry = if replica.service::<BucketService>().is_some() {
        let content = Content::Inline(key.clone().into());
        let object = NewObject { etag: key.clone(), attributes: Default::default(), content };
        let command =
            files::Command::Change(vec![Operation::Put { key, object, condition: Condition::Always }]);
        Writer::whole(&files::Proposal { origin: leader.0, request: round, time_ms, command })
    } else if replica.service::<ShardService>().is_some() {
        let batch = record::build(&[Record { timestamp: round as i64, ..Record::default() }], None);
        let append = Append { partition: PARTITION, batch, first_new_producer: 0, ticket: None };
        let command = streams::Command::Append(vec![append]);
        Writer::whole(&streams::Proposal { origin: leader.0, request: round, time_ms, command })
    } else {
        return cluster.propose(0, group, &Command::Put(Put { key: key.into(), ..Put::default() }));
    };
    let input = Event::Propose(vec![entry]).into();
    cluster.base.nodes[place_of(leader)]
        .operate(&mut cluster.base.env, |host, env| host.step(group, input, env));
}

/// Returns true if the replica has applied the test write with the number `round`.
pub fn has(replica: &Replica, round: u64) -> bool {
    let store = replica.service.store();
    let key = round.to_string();
    if replica.service::<BucketService>().is_some() {
        bucket::query(store, &files::Query::Object { key, version: None }).is_ok()
    } else if let Some(shard) = replica.service::<ShardService>() {
        has_record(shard, round as i64)
    } else {
        store.at(key.as_bytes(), store.revision()).is_some()
    }
}

fn has_record(shard: &ShardService, timestamp: i64) -> bool {
    let mut seek = Seek { partition: PARTITION, offset: 0, timestamp: Some(timestamp) };
    // A seek finds the first record with at least this timestamp, which may be that of a later test write.
    while let streams::Answer::Data(found) = shard.query_local(&streams::Query::Seek(seek))
        && let [Ok(Found { data: Data::Batches(batches), .. })] = &found[..]
        && let Some(header) = batches.first().and_then(|first| batch::Header::parse(first))
    {
        if header.max_timestamp == timestamp {
            return true;
        }
        seek.offset = header.end_offset();
    }
    false
}
