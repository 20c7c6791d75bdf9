//! Tests a shard's part in following another cluster, and its counts of records.

use bytes::Bytes;
use quorate_streams::compaction::Replacement;
use quorate_streams::group::Offset;
use quorate_streams::record::{Record, build_transactional};
use quorate_streams::*;
use quorate_volumes::{Blob, BlobId};

use crate::common::{Batch, START_MS, Shard};
use crate::encodings::{check_at, stored};
use crate::recovery::{STEP, rebuild};
use crate::trash::new_topic;

const ID: PartitionId = PartitionId { topic: TopicId(1), index: 0 };

fn apply(shard: &mut Shard, command: Command) -> Option<Error> {
    let outcome = shard.apply(START_MS, command);
    assert!(*shard.state == *shard.restored().state, "a restart changes the state");
    if let Outcome::Each(errors) = outcome { errors[0] } else { None }
}

/// Returns a range of batches with two records each.
fn range(from_offset: i64, start_offset: i64, bases: &[i64]) -> CopiedRange {
    let batches =
        bases.iter().flat_map(|base| Batch { records: 2, ..Batch::plain(0) }.placed(*base)).collect();
    let end_offset = bases.last().map_or(from_offset.max(start_offset), |base| base + 2);
    CopiedRange { partition: ID, from_offset, start_offset, end_offset, batches, cursor: "c".into() }
}

fn offsets(shard: &Shard) -> [i64; 3] {
    shard.state.bounds(ID).map(|it| [it.start_offset, it.stable_offset, it.end_offset]).unwrap()
}

fn position(offset: i64) -> Offset {
    Offset { offset, leader_epoch: -1, metadata: String::new() }
}

fn copy_position(offset: i64, previous: i64) -> Command {
    let offsets = vec![CopiedOffset { partition: ID, offset: position(offset), previous }];
    Command::CopyOffsets { group: "g".into(), offsets }
}

/// Moves all batches into the partition's first segment, and returns a command that compacts it to one
/// record.
fn offload(shard: &mut Shard) -> Command {
    let Bounds { end_offset, bytes, .. } = shard.state.bounds(ID).unwrap();
    let blob = |nonce| Blob { id: BlobId { volume: 1, epoch: 0, nonce }, size: bytes, block_bytes: 1000 };
    let offload = Offload { partition: ID, base_offset: 0, end_offset, blob: blob(1) };
    assert_eq!(apply(shard, Command::Offload(vec![offload])), None);
    let new = Segment { blob: blob(2), end_offset, max_timestamp: 0, appended_ms: 0 };
    let replacement = Replacement { partition: ID, old: vec![blob(1).id], new, cleaned_offset: end_offset };
    Command::ReplaceCounted { replacement, records: 1 }
}

#[test]
fn a_range_must_continue_the_partition_exactly() {
    let shard = &mut Shard::new();
    assert_eq!(apply(shard, Command::Copy(range(0, 11, &[10, 20]))), None);
    for stale in [range(0, 11, &[10, 20]), range(0, 30, &[30]), range(24, 0, &[24])] {
        assert_eq!(apply(shard, Command::Copy(stale)), Some(Error::OffsetOutOfRange));
    }
    for wrong in
        [range(22, 0, &[21]), range(22, -1, &[]), CopiedRange { end_offset: 30, ..range(22, 0, &[]) }]
    {
        assert_eq!(apply(shard, Command::Copy(wrong)), Some(Error::MalformedBatch));
    }
    assert_eq!(offsets(shard), [11, 22, 22]);
    assert_eq!(apply(shard, Command::Copy(range(22, 20, &[]))), None);
    assert_eq!(offsets(shard), [20, 22, 22]);
    apply(shard, Command::EndCopies(ID.topic));
    assert_eq!(apply(shard, Command::Copy(range(22, 0, &[22]))), Some(Error::FollowingHasEnded));
    apply(shard, Command::CloseTopics(vec![(ID.topic, ID.topic)]));
    assert!(stored(shard).iter().all(|(key, _)| key[0] != b'Z'));
}

#[test]
fn a_copied_transaction_does_not_stay_open() {
    for (command, after) in
        [(Command::EndCopies(ID.topic), [0, 2, 2]), (Command::Copy(range(1, 5, &[5])), [5, 7, 7])]
    {
        let shard = &mut Shard::new();
        let batches: Bytes = build_transactional(&[Record::default()], (7, 0, 0));
        apply(shard, Command::Copy(CopiedRange { end_offset: 1, batches, ..range(0, 0, &[]) }));
        assert_eq!(offsets(shard), [0, 0, 1]);
        apply(shard, command);
        assert_eq!(offsets(shard), after);
    }
}

#[test]
fn a_copied_position_yields_to_newer_ones_and_to_commits() {
    let shard = &mut Shard::new();
    let current = |offset, is_local| Outcome::CopiedOffsets(Ok(vec![(offset, is_local)]));
    for (offset, previous, after) in [(5, -1, 5), (9, -1, 9), (7, 5, 9), (3, 9, 3)] {
        assert_eq!(shard.apply(0, copy_position(offset, previous)), current(after, false));
    }
    let answer = shard.state.query(&Query::Offsets { group: "g".into(), partitions: None });
    assert!(matches!(answer, Answer::Offsets(it) if it.committed == [(ID, position(3))]));
    apply(shard, Command::SetOffsets { group: "g".into(), offsets: vec![(ID, Some(position(4)))] });
    for offset in [1, 9] {
        assert_eq!(shard.apply(0, copy_position(offset, 4)), current(4, true));
    }
}

#[test]
fn gaps_are_not_counted_as_records() {
    for has_level_7 in [false, true] {
        let shard = &mut Shard::new();
        if has_level_7 {
            apply(shard, Command::SetLimits(Vec::new()));
        }
        apply(shard, Command::Copy(range(0, 0, &[0, 10])));
        rebuild(shard);
        let append =
            Append { partition: ID, batch: Batch::plain(0).sent(), first_new_producer: 0, ticket: None };
        apply(shard, Command::Append(vec![append]));
        let counts = [0, 1, 12, STEP + 1, i64::MAX].map(|from| shard.state.records_from(ID, from).unwrap());
        assert_eq!(counts, [5, 4, 1, 0, 0]);
        let compaction = offload(shard);
        assert_eq!(shard.state.records_from(ID, 0), Ok(if has_level_7 { 5 } else { 1 }));
        assert_eq!(stored(shard).iter().any(|(key, _)| key[0] == b'z'), has_level_7);
        assert_eq!(apply(shard, compaction), None);
        assert_eq!(shard.state.records_from(ID, 0), Ok(1));
        apply(shard, Command::Trim(vec![(ID, -1)]));
        assert!(stored(shard).iter().all(|(key, _)| key[0] != b'z'));
    }
}

#[test]
fn copies_and_counts_keep_their_encodings() {
    let shard = &mut Shard::new();
    apply(shard, Command::Copy(range(0, 0, &[0])));
    let follow = |name| CatalogChange::Follow { topic: new_topic(name, 1), salt: 1, source: "s/1".into() };
    let commands = [
        offload(shard),
        Command::Copy(range(2, 1, &[5])),
        copy_position(3, 4),
        Command::EndCopies(ID.topic),
        Command::Catalog(vec![follow("a"), follow("b"), CatalogChange::Unfollow(TopicId(1024))]),
    ];
    check_at(7, "follow-outcomes", commands.clone().map(|command| shard.apply(1, command)));
    check_at(7, "follow-commands", commands);
    let queries = [Query::Cursors(vec![ID]), Query::Counts(vec![(ID, 1)])];
    check_at(7, "follow-answers", queries.iter().map(|query| shard.state.query(query)));
    check_at(7, "follow-queries", queries);
    check_at(7, "follow-stored", stored(shard).into_iter().filter(|(key, _)| b"Zotz".contains(&key[0])));
}
