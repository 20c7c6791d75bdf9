//! Tests what a shard does for backups, in the cases that a process test cannot bring about at will.

use bytes::Bytes;
use quorate_streams::group::Offset;
use quorate_streams::{Answer, Append, Command, Error, GroupOffset, Import, Outcome, Query, TopicId};

use crate::common::{Batch, START_MS, Shard, partition};

fn batch() -> Batch {
    Batch { records: 2, producer: 7, epoch: 0, sequence: 0, ..Batch::plain(0) }
}

/// Imports the offsets in `range`, as batches of two records whose base offsets are `bases`.
fn import(shard: &mut Shard, range: (i64, i64), is_start: bool, bases: &[i64]) -> Option<Error> {
    let batches = Vec::from_iter(bases.iter().map(|base| batch().placed(*base))).concat().into();
    let (first_offset, end_offset) = range;
    let import = Import { partition: partition(1, 0), first_offset, end_offset, is_start, batches };
    let Outcome::Each(errors) = shard.apply(START_MS, Command::Import(import)) else { panic!("no outcome") };
    assert!(*shard.state == *shard.restored().state, "a restart changes the state");
    errors[0]
}

/// Returns the partition's start offset, end offset and number of batches.
fn extent(shard: &Shard) -> (i64, i64, u64) {
    let bounds = shard.state.bounds(partition(1, 0)).unwrap();
    (bounds.start_offset, bounds.end_offset, bounds.bytes / Batch::plain(0).sent().len() as u64)
}

#[test]
fn ranges_are_imported_once_and_in_order() {
    let shard = &mut Shard::new();
    assert_eq!(import(shard, (13, 16), true, &[10, 12, 14]), None);
    assert_eq!(extent(shard), (13, 16, 2));
    assert_eq!(import(shard, (18, 20), false, &[18]), Some(Error::OffsetOutOfRange));
    for bases in [&[15][..], &[16, 16], &[16, 18]] {
        assert_eq!(import(shard, (16, 18), false, bases), Some(Error::MalformedBatch));
    }
    // The tail was offloaded during the backup, so the next range repeats batches.
    assert_eq!(import(shard, (16, 18), false, &[12, 14, 16]), None);
    assert_eq!(import(shard, (13, 16), true, &[10, 12, 14]), None);
    assert_eq!(extent(shard), (13, 18, 3));
    // Retention deleted records before the backup could read them, so the partition gets a new start.
    assert_eq!(import(shard, (30, 32), true, &[30]), None);
    assert_eq!(extent(shard), (30, 32, 1));
    // A new producer that reuses the imported batches' id and sequence numbers is not taken for a duplicate.
    let append =
        Append { partition: partition(1, 0), batch: batch().sent(), first_new_producer: 0, ticket: None };
    shard.apply(START_MS, Command::Append(vec![append]));
    assert_eq!(extent(shard), (30, 34, 2));
}

#[test]
fn offsets_are_listed_in_pages_and_never_replaced() {
    let mut shard = Shard::new();
    let offsets = |topic, offset| {
        let offset = Offset { offset, leader_epoch: 0, metadata: "m".repeat(4_000) };
        Vec::from_iter((100..200).map(|number| GroupOffset {
            group: number.to_string(),
            partition: partition(topic, number),
            offset: offset.clone(),
        }))
    };
    for (topic, offset) in [(1, 5), (2, 6), (1, 7)] {
        shard.apply(START_MS, Command::ImportOffsets(offsets(topic, offset)));
    }
    let mut pages = Vec::new();
    let mut position = Some(Bytes::new());
    while let Some(from) = position {
        let answer = shard.state.query(&Query::TopicOffsets { topic: TopicId(1), from });
        let Answer::TopicOffsets { offsets, next } = answer else { panic!("{answer:?}") };
        pages.push(offsets);
        position = next;
    }
    assert!(pages.len() > 1 && pages.concat() == offsets(1, 5));
}
