//! Fuzzes the requests that members send each other for topics. The input is a list of requests, whose
//! commands and queries are applied in order to a single shard.

use bytes::Bytes;
use quorate_files::{Blob, BlobId};
use quorate_group::Replicated;
use quorate_kafka::records::{self, Record};
use quorate_kv::{MemoryStorage, State};
use quorate_protocol::codec::{Decode, Reader, Writer};
use quorate_streams::compaction::Replacement;
use quorate_streams::group::{GroupRecord, Offset};
use quorate_streams::transaction::{Marker, Producer, Step, Ticket};
use quorate_streams::{
    Append, CatalogChange, Command, NewTopic, Offload, PartitionId, Query, Read, Request, Response,
    Retention, Seek, Segment, ShardState, TopicId,
};

fn empty() -> State<MemoryStorage> {
    State::restore(MemoryStorage::default())
}

pub fn run(data: &[u8]) {
    let data = Bytes::copy_from_slice(data);
    _ = Reader::whole::<Response>(data.clone());
    let mut input = Reader::new(data);
    let mut state = ShardState::restore(empty()).expect("an empty store");
    for (index, request) in (1..).zip(std::iter::from_fn(|| Request::decode(&mut input).ok())) {
        let response = match request {
            Request::Execute { command, .. } => Response::Outcome(state.apply(index, index, command)),
            Request::Query { query, .. } => Response::Answer(state.query(&query)),
            Request::Coordinate { .. } | Request::Leader { .. } => continue,
        };
        assert_eq!(Reader::whole(Writer::whole(&response)), Ok(response));
    }
    // Restoring the state from the store, as a restart does, must reproduce the state in memory.
    let store = std::mem::replace(state.store_mut(), empty());
    assert_eq!(ShardState::restore(store), Ok(state));
}

pub fn seeds() -> Vec<Vec<u8>> {
    let topic = TopicId(1);
    let partition = PartitionId { topic, index: 0 };
    let batch = |sequence| records::build(&[Record::default(), Record::default()], Some((7, 0, sequence)));
    let append = |sequence| Append { partition, batch: batch(sequence), first_new_producer: 0, ticket: None };
    let blob = Blob { id: BlobId::default(), size: batch(0).len() as u64, block_bytes: 64 };
    let offset = Offset { offset: 1, leader_epoch: 0, metadata: "m".into() };
    let new = NewTopic { name: "t".into(), partitions: 2, settings: Default::default() };
    let producer = Producer { id: 8, epoch: 0 };
    let transact = |step| Command::Transact { id: "e".into(), step };
    let ticket = Ticket { id: "e".into(), producer, number: 1 };
    let opening = records::build_transactional(&[Record::default()], (producer.id, producer.epoch, 0));
    let transactional =
        Append { partition, batch: opening, first_new_producer: 0, ticket: Some(ticket.clone()) };
    let other = Blob { id: BlobId { volume: 1, ..blob.id }, ..blob };
    let segment = Segment { blob: other, end_offset: 2, max_timestamp: 0, appended_ms: 0 };
    let filling = [
        Command::Catalog(vec![CatalogChange::Create { topic: new, salt: 1 }]),
        Command::NewProducer,
        Command::Append([0, 2, 2, 4].map(append).into()),
        Command::Offload(vec![Offload { partition, base_offset: 0, end_offset: 2, blob }]),
        Command::StoreGroup { name: "g".into(), record: GroupRecord::default() },
        Command::SetOffsets { group: "g".into(), offsets: vec![(partition, Some(offset))] },
        Command::Trim(vec![(partition, 1)]),
        transact(Step::Init { timeout_ms: 1, current: None, spare_id: Some(producer.id) }),
        transact(Step::Enlist { producer, shards: [0].into(), partitions: [partition].into() }),
        Command::Append(vec![transactional]),
        Command::HoldOffsets { ticket, group: "g".into(), offsets: vec![(partition, Offset::default())] },
        transact(Step::EndAndRenew { producer, is_commit: false, spare_id: None }),
        Command::Mark(Marker { producer, number: 1, is_commit: false }),
        Command::Replace(Replacement { partition, old: vec![blob.id], new: segment, cleaned_offset: 2 }),
    ];
    let queries = [
        Query::Catalog,
        Query::Read {
            reads: vec![Read { partition, offset: 2, max_bytes: 99, is_committed: true }],
            max_bytes: 99,
            has_minimum: true,
        },
        Query::Seek(Seek { partition, offset: 0, timestamp: None }),
        Query::Expired(vec![Retention { topic, since_ms: 1, max_bytes: 1 }]),
        Query::Tails { count: 1, segment_bytes: 1, total_bytes: 1 },
        Query::Offsets { group: "g".into(), partitions: None },
        Query::Blobs { volumes: vec![0], after: None },
    ];
    let emptying = [
        Command::Sweep { now_ms: 1 << 40 },
        Command::CloseTopics(vec![(topic, topic)]),
        Command::Catalog(vec![CatalogChange::Delete(topic), CatalogChange::Forget(topic)]),
        Command::DeleteGroup("g".into()),
    ];
    let execute = |command| Writer::whole(&Request::Execute { shard: 2, command });
    let ask = |query| Writer::whole(&Request::Query { shard: 2, query, is_linearizable: false });
    let filled = [filling.map(execute).concat(), queries.map(ask).concat()].concat();
    vec![[&filled[..], &emptying.map(execute).concat()].concat(), filled]
}
