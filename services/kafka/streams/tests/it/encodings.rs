//! Tests that the encodings of commands, of the messages between members and of stored values do not change.

use std::collections::BTreeSet;
use std::fmt::Debug;

use bytes::Bytes;
use quorate_golden::encodings::{self, Form};
use quorate_group::{Kind, Replicated};
use quorate_kv::MemoryStorage;
use quorate_protocol::codec::{Decode, Encode, Reader, Writer};
use quorate_streams::compaction::{Due, Replacement, Rule};
use quorate_streams::group::*;
use quorate_streams::record::{Record, build_transactional};
use quorate_streams::settings::{Edit, Settings};
use quorate_streams::transaction::{Enlistment, Marker, Producer, Step, Ticket};
use quorate_streams::*;
use quorate_volumes::{Blob, BlobId};

use crate::common::{Batch, Shard, partition};
use crate::leader::{commit, heartbeat, join, sync};
use crate::trash::{DELETION, new_topic};

const TOPIC: TopicId = TopicId(3 << 32 | 1);
const PARTITION: PartitionId = PartitionId { topic: TOPIC, index: 2 };
const BLOB: Blob = Blob { id: BlobId { volume: 4, epoch: 1, nonce: 5 }, size: 69, block_bytes: 100 };

/// Compares the samples with the recorded encodings, and checks that none decodes without its last byte.
fn check<T: Encode + Decode + Debug>(name: &str, samples: impl IntoIterator<Item = T>) {
    check_at(6, name, samples);
}

pub fn check_at<T: Encode + Decode + Debug>(level: u32, name: &str, samples: impl IntoIterator<Item = T>) {
    let samples = Vec::from_iter(samples);
    for bytes in samples.iter().map(Writer::whole) {
        assert!(Reader::whole::<T>(bytes.slice(..bytes.len() - 1)).is_err());
    }
    encodings::check(
        &format!("tests/encodings/{name}-level-{level}.txt"),
        &Form::of(|sample| format!("{sample:?}")),
        samples,
    );
}

fn identity() -> Identity {
    Identity { id: "m".into(), instance: Some("i".into()) }
}

fn offset() -> Offset {
    Offset { offset: 7, leader_epoch: -1, metadata: "note".into() }
}

fn record() -> GroupRecord {
    let member = Member {
        client_id: "client".into(),
        client_host: "host".into(),
        assignment: "share".into(),
        ..join(&identity(), "").member
    };
    GroupRecord {
        generation: 8,
        protocol_type: "consumer".into(),
        protocol: "range".into(),
        leader: "m".into(),
        members: vec![member],
    }
}

/// Returns commands that, when applied in this order, leave every kind of key in the store.
fn commands() -> Vec<Command> {
    let topic = |name: &str| NewTopic { name: name.into(), partitions: 3, settings: Settings::default() };
    let edits =
        [Edit::Reset, Edit::Set("delete".into()), Edit::Append("compact".into()), Edit::Subtract("x".into())];
    let edits = edits.map(|edit| ("cleanup.policy".into(), edit)).into();
    let append = |sequence| {
        let batch = Batch { producer: 9, epoch: 1, sequence, timestamp: 10, ..Batch::plain(11) }.sent();
        Append { partition: PARTITION, batch, first_new_producer: 6, ticket: None }
    };
    let other = TopicId(TOPIC.0 + 1);
    let batches = Batch::plain(12).placed(4);
    vec![
        Command::NewProducer,
        Command::Catalog(vec![
            CatalogChange::Create { topic: topic("t"), salt: 13 },
            CatalogChange::Grow { topic: TOPIC, partitions: 4 },
            CatalogChange::Configure { topic: TOPIC, edits, is_replacing: true },
            CatalogChange::Announce { member: 14, addresses: vec![Address { host: "h".into(), port: 9092 }] },
        ]),
        Command::Catalog(vec![
            CatalogChange::BeginRestore { topic: topic("u"), salt: 15, origin: "o".into() },
            CatalogChange::FinishRestore(other),
            CatalogChange::Delete(other),
            CatalogChange::Forget(other),
        ]),
        Command::Append(vec![append(0), append(1), append(2)]),
        Command::Trim(vec![(PARTITION, 1)]),
        Command::Offload(vec![Offload { partition: PARTITION, base_offset: 1, end_offset: 2, blob: BLOB }]),
        Command::CloseTopics(vec![(other, other)]),
        Command::StoreGroup { name: "g".into(), record: record() },
        Command::SetOffsets {
            group: "g".into(),
            offsets: vec![(PARTITION, Some(offset())), (partition(1, 0), None)],
        },
        Command::DeleteGroup("h".into()),
        Command::Import(Import {
            partition: partition(1, 0),
            first_offset: 4,
            end_offset: 5,
            is_start: true,
            batches,
        }),
        Command::ImportOffsets(vec![GroupOffset {
            group: "i".into(),
            partition: PARTITION,
            offset: offset(),
        }]),
        Command::Sweep { now_ms: 16 },
    ]
}

const PRODUCER: Producer = Producer { id: 21, epoch: 0 };

fn ticket(number: u64) -> Ticket {
    Ticket { id: "e".into(), producer: PRODUCER, number }
}

/// Returns further sample commands, which cover transactions and compaction.
fn later_commands() -> Vec<Command> {
    let transact = |step| Command::Transact { id: "e".into(), step };
    let append = |sequence, number| {
        let batch = build_transactional(&[Record::default()], (PRODUCER.id, PRODUCER.epoch, sequence));
        Command::Append(vec![Append {
            partition: PARTITION,
            batch,
            first_new_producer: 0,
            ticket: Some(ticket(number)),
        }])
    };
    let blob = Blob { id: BlobId { volume: 22, ..BLOB.id }, ..BLOB };
    let new = Segment { blob, end_offset: 2, max_timestamp: 23, appended_ms: 24 };
    let done =
        Due { partition: PARTITION, start_offset: 1, dirty_offset: 1, end_offset: 2, tombstones_offset: 0 };
    vec![
        transact(Step::Init { timeout_ms: 25, current: None, spare_id: Some(PRODUCER.id) }),
        transact(Step::Enlist { producer: PRODUCER, shards: [3].into(), partitions: [PARTITION].into() }),
        transact(Step::Expire(26)),
        transact(Step::End { producer: PRODUCER, is_commit: false, number: 26 }),
        transact(Step::EndAndRenew { producer: PRODUCER, is_commit: true, spare_id: None }),
        transact(Step::Complete(27)),
        append(0, 28),
        Command::Mark(Marker { producer: PRODUCER, number: 28, is_commit: false }),
        append(1, 29),
        Command::HoldOffsets { ticket: ticket(29), group: "g".into(), offsets: vec![(PARTITION, offset())] },
        Command::FinishImports(TOPIC),
        Command::Replace(Replacement { partition: PARTITION, old: vec![BLOB.id], new, cleaned_offset: 2 }),
        Command::Compacted { done, has_tombstones: true },
    ]
}

fn queries() -> Vec<Query> {
    let read = |offset| Read { partition: PARTITION, offset, max_bytes: 1_000, is_committed: true };
    vec![
        Query::Catalog,
        Query::Read { reads: vec![read(0), read(1), read(2)], max_bytes: 2_000, has_minimum: true },
        Query::Seek(Seek { partition: PARTITION, offset: 1, timestamp: Some(10) }),
        Query::Bounds(vec![PARTITION]),
        Query::Expired(vec![Retention { topic: TOPIC, since_ms: 20, max_bytes: 30 }]),
        Query::Tails { count: 1, segment_bytes: 2, total_bytes: 3 },
        Query::Summary,
        Query::Offsets { group: "g".into(), partitions: Some(vec![PARTITION]) },
        Query::Blobs { volumes: vec![4], after: Some(BlobId::default()) },
        Query::Unlisted(vec![BLOB.id, BlobId::default()]),
        Query::TopicOffsets { topic: TOPIC, from: "o".into() },
        Query::Enlisted(Enlistment {
            id: "e".into(),
            producer: PRODUCER,
            shards: [3].into(),
            partitions: [PARTITION].into(),
        }),
        Query::Transaction("e".into()),
        Query::Transactions { after: "a".into() },
        Query::ActiveTransactions,
        Query::OpenTransactions,
        Query::Producers(PARTITION),
        Query::DueCompactions(vec![Rule {
            topic: TOPIC,
            appended_until_ms: 30,
            dirty_percent: 31,
            tombstones_since_ms: 32,
        }]),
    ]
}

fn filled() -> (Shard, Vec<Outcome>) {
    let mut shard = Shard::new();
    let outcomes =
        commands().into_iter().chain(later_commands()).map(|command| shard.apply(17, command)).collect();
    (shard, outcomes)
}

#[test]
fn commands_and_outcomes_keep_their_encodings() {
    let proposal = |command| Proposal { origin: 1, request: 2, time_ms: 3, command };
    check("commands", commands().into_iter().chain(later_commands()).map(proposal));
    check("outcomes", filled().1);
}

#[test]
fn queries_and_answers_keep_their_encodings() {
    let (shard, _) = filled();
    check("queries", queries());
    check("answers", queries().iter().map(|query| shard.state.query(query)));
}

#[test]
fn requests_and_responses_keep_their_encodings() {
    let calls = [
        GroupCall::Join(join(&identity(), "n")),
        sync(&identity(), 1, vec![("m".into(), "share".into())]),
        heartbeat(&identity(), 2),
        GroupCall::Leave(vec![identity()]),
        commit(&identity(), 3, &[4]),
        GroupCall::DeleteOffsets(vec![("t".into(), PARTITION)]),
        GroupCall::Describe,
        GroupCall::Delete,
        GroupCall::List,
        GroupCall::CommitInTransaction {
            identity: identity(),
            generation: 3,
            offsets: vec![(PARTITION, offset())],
            ticket: ticket(4),
        },
    ];
    let coordinate =
        |call| Request::Coordinate { shard: 5, request: GroupRequest { group: "g".into(), call } };
    let others = [
        Request::Query { shard: 5, query: Query::Summary, is_linearizable: true },
        Request::Execute { shard: 5, command: Command::Sweep { now_ms: 6 } },
        Request::Leader { shard: 5 },
    ];
    check("requests", calls.map(coordinate).into_iter().chain(others));

    let states = [
        GroupState::Empty,
        GroupState::PreparingRebalance,
        GroupState::CompletingRebalance,
        GroupState::Stable,
    ];
    let listed = states.map(|state| Listed { name: "g".into(), protocol_type: "consumer".into(), state });
    let answers = [
        GroupAnswer::Done,
        GroupAnswer::Pending("m".into()),
        GroupAnswer::IdRequired("m".into()),
        GroupAnswer::Joined(Joined { id: "m".into(), group: record(), keeps_assignment: true }),
        GroupAnswer::Synced {
            protocol_type: "consumer".into(),
            protocol: "range".into(),
            assignment: "a".into(),
        },
        GroupAnswer::Each(vec![None, Some(Error::UnknownMember)]),
        GroupAnswer::Described { state: GroupState::Stable, group: record() },
        GroupAnswer::Listed(listed.into()),
    ];
    let others = [
        Response::Answer(Answer::Blobs(Vec::new())),
        Response::Outcome(Outcome::Done),
        Response::Leader(Some(7)),
    ];
    check("responses", answers.map(Response::Group).into_iter().chain(others));
}

#[test]
fn errors_keep_their_numbers() {
    let errors = (0..=u8::MAX).filter_map(|number| Reader::whole::<Error>(vec![number].into()).ok());
    check("errors", errors.clone().take(38));
    check_at(7, "errors", errors.skip(38));
}

pub fn stored(shard: &Shard) -> Vec<(Bytes, Bytes)> {
    let store = shard.state.store();
    let mut pairs: Vec<(Bytes, Bytes)> = Vec::new();
    store.scan_keys(&[], &[], store.revision(), &mut |key| {
        pairs.push((Bytes::copy_from_slice(key), store.at(key, store.revision()).unwrap().value));
        true
    });
    pairs
}

#[test]
fn limits_and_producers_keep_their_encodings() {
    let (mut shard, _) = filled();
    let command = Command::SetLimits(limits::Limit::ALL.into_iter().zip(10..).collect());
    shard.apply(0, command.clone());
    check_at(7, "commands", [command]);
    check_at(7, "queries", [Query::Limits]);
    check_at(7, "answers", [shard.state.query(&Query::Limits)]);
    check_at(7, "stored", stored(&shard).into_iter().filter(|(key, _)| b"lpq".contains(&key[0])));
}

#[test]
fn the_trash_and_quotas_keep_their_encodings() {
    let (mut shard, _) = filled();
    let version = 18 * 1024;
    let [a, b, c, d] = [0, 1, 2, 3].map(|number| TopicId(version + number));
    let quota = Some(PartitionQuota { owner: "a".into(), partitions: 9 });
    let create = |name| (CatalogChange::Create { topic: new_topic(name, 1), salt: 1 }, quota.clone());
    let commands = [
        Command::CatalogWithQuotas(["a", "b", "c", "d"].map(create).into()),
        Command::Trash(
            [a, b, c].map(|topic| TrashChange::Delete { topic, version: 0, deletion: DELETION }).into(),
        ),
        Command::Trash(vec![
            TrashChange::Purge { topic: a, deleted_ms: 5 },
            TrashChange::Settle { topic: b, version },
            TrashChange::Restore { topic: c, deleted_ms: 5, replaced: Some(DELETION) },
            TrashChange::Supersede { topic: d, version },
        ]),
        Command::Fence(vec![Fence { topic: TOPIC, version, is_fenced: false, has_successor: true }]),
    ];
    for command in commands.clone() {
        shard.apply(18, command.clone());
        let entry = Writer::whole(&Proposal { origin: 1, request: 2, time_ms: 3, command });
        assert_eq!(
            [6, 7].map(|level| ShardKind::<MemoryStorage>::decode(entry.clone(), level).is_ok()),
            [false, true]
        );
    }
    check_at(7, "trash-commands", commands);
    check_at(7, "trash-queries", [Query::Fences]);
    check_at(7, "trash-answers", [Query::Catalog, Query::Fences].map(|query| shard.state.query(&query)));
    check_at(7, "trash-stored", stored(&shard).into_iter().filter(|(key, _)| b"fm".contains(&key[0])));
}

#[test]
fn broker_settings_keep_their_encodings() {
    let (mut shard, catalog) = crate::settings::with_unsubscribed_topic();
    let queries =
        [Query::Unsubscribed { catalog, now_ms: 1 }, Query::OldTails { rules: vec![], segment_bytes: 2 }];
    check_at(7, "settings-answers", [&Query::Catalog, &queries[0]].map(|query| shard.state.query(query)));
    let Answer::Unsubscribed(unsubscribed) = shard.state.query(&queries[0]) else { panic!("another answer") };
    let settings = (**shard.state.cluster_settings()).clone();
    let commands =
        [Command::SetSettings { expected: 1, settings }, Command::ExpireOffsets { now_ms: 1, unsubscribed }];
    shard.apply(2, commands[1].clone());
    check_at(7, "settings-commands", commands);
    check_at(7, "settings-queries", queries);
    check_at(7, "settings-stored", stored(&shard).into_iter().filter(|(key, _)| b"FG".contains(&key[0])));
}

#[test]
fn the_changes_of_blobs_keep_their_encodings() {
    let position = Some(quorate_volumes::Position::default());
    let query = Query::BlobChanges(quorate_volumes::ChangesSince { position, volumes: vec![BLOB.id.volume] });
    let answer = filled().0.state.query(&query);
    assert!(matches!(&answer, Answer::BlobChanges(page) if page.changes.is_some()));
    check_at(7, "repair-answers", [answer]);
    check_at(7, "repair-queries", [query]);
}

#[test]
fn stored_keys_and_values_keep_their_encodings() {
    let (shard, _) = filled();
    let pairs = stored(&shard);
    assert_eq!(BTreeSet::from_iter(pairs.iter().map(|(key, _)| key[0])), BTreeSet::from(*b"abceginoprstux"));
    assert!(*shard.restored().state == *shard.state);
    check("stored", pairs);
}

#[test]
fn consumer_groups_keep_their_shards() {
    // FNV-1a of these names is 0x811c9dc5, 0xe40c292c and 0xbf9cf968.
    assert_eq!(["", "a", "foobar"].map(shard_of_group), [1, 4, 4]);
}
