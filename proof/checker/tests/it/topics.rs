//! Each promise of topics fails on a bad history, and holds on the nearest good one.

use quorate_checker::topics::{
    Commit, History, Operation, Partition, Produced, Record, Retention, Step, check,
};

fn record(sequence: u64) -> Record {
    Record { producer: 1, sequence, key: 0 }
}

fn produce(sequence: u64, outcome: Produced) -> Step {
    Step::Produce { records: vec![record(sequence)], outcome }
}

/// `records` are pairs of an offset and a sequence number.
fn fetch(offset: u64, records: &[(u64, u64)]) -> Step {
    Step::Fetch { offset, records: records.iter().map(|&(at, sequence)| (at, record(sequence))).collect() }
}

fn commit(id: u64, is_acknowledged: bool) -> Step {
    Step::Commit { group: 0, commit: Commit { id, offset: 1 }, is_acknowledged }
}

fn read(id: Option<u64>) -> Step {
    Step::ReadCommit { group: 0, found: id.map(|id| Commit { id, offset: 1 }) }
}

/// Runs the steps one after the other, after two records have been stored and fetched. Returns the property
/// that is violated.
fn violated_under(retention: Retention, steps: &[Step]) -> Option<&'static str> {
    let first = [produce(0, Produced::At(0)), produce(1, Produced::At(1)), fetch(0, &[(0, 0), (1, 1)])];
    let operation = |(step, at): (&Step, u64)| Operation { invoked: at, answered: at, step: step.clone() };
    let operations = first.iter().chain(steps).zip(0..).map(operation).collect();
    let history = History { partitions: [(0, Partition { retention, operations })].into() };
    check(&history).err().map(|violation| violation.property)
}

fn violated(steps: &[Step]) -> Option<&'static str> {
    violated_under(Retention::All, steps)
}

#[test]
fn records_and_offsets_match_one_to_one() {
    assert_eq!(violated(&[produce(1, Produced::At(1))]), None);
    assert_eq!(violated(&[produce(2, Produced::Unknown), fetch(2, &[(2, 2)])]), None);
    assert_eq!(violated(&[fetch(2, &[(2, 2)])]), Some("RecordSent"));
    assert_eq!(violated(&[produce(2, Produced::At(1))]), Some("OffsetStable"));
    assert_eq!(violated(&[fetch(2, &[(2, 1)])]), Some("StoredOnce"));
}

#[test]
fn a_producer_keeps_its_order() {
    assert_eq!(violated(&[produce(3, Produced::OutOfSequence)]), None);
    assert_eq!(violated(&[produce(2, Produced::OutOfSequence)]), Some("ProducerOrder"));
    assert_eq!(violated(&[produce(3, Produced::At(2)), produce(2, Produced::At(3))]), Some("ProducerOrder"));
}

#[test]
fn nothing_is_lost() {
    assert_eq!(violated(&[fetch(0, &[]), fetch(1, &[(0, 0), (1, 1)]), Step::Bounds(0..2)]), None);
    assert_eq!(violated(&[Step::Trim { offset: 1 }, Step::Bounds(1..2)]), None);
    assert_eq!(violated_under(Retention::Newest(1), &[Step::Bounds(1..2)]), None);
    assert_eq!(violated_under(Retention::Newest(2), &[Step::Bounds(1..2)]), Some("NothingLost"));
    assert_eq!(violated(&[Step::Bounds(1..2), Step::Trim { offset: 1 }]), Some("NothingLost"));
    assert_eq!(violated(&[Step::Bounds(0..1)]), Some("NothingLost"));
    assert_eq!(violated(&[fetch(0, &[(1, 1)])]), Some("NothingLost"));
    assert_eq!(violated(&[produce(2, Produced::At(2)), Step::Bounds(0..3)]), Some("NothingLost"));
}

#[test]
fn only_an_offset_outside_the_partition_is_out_of_range() {
    let refused = |offset| [Step::Trim { offset: 1 }, Step::OutOfRange { offset }, Step::Bounds(1..2)];
    let verdicts = [0, 1, 2, 3].map(|offset| violated(&refused(offset)));
    assert_eq!(verdicts, [None, Some("RangeTrue"), Some("RangeTrue"), None]);
}

#[test]
fn the_latest_commit_is_read_back() {
    assert_eq!(
        violated(&[read(None), commit(1, true), commit(2, false), read(Some(1)), read(Some(2))]),
        None
    );
    assert_eq!(violated(&[commit(1, false), commit(2, true), read(Some(2)), read(Some(1))]), None);
    for steps in [
        vec![read(Some(1)), commit(1, true)],
        vec![commit(1, true), read(None)],
        vec![commit(1, true), commit(2, true), read(Some(1))],
        vec![commit(1, true), commit(2, false), read(Some(2)), read(Some(1))],
    ] {
        assert_eq!(violated(&steps), Some("CommitKept"), "{steps:?}");
    }
}
