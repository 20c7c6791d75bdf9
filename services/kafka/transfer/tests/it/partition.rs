//! Tests what is appended to a copy, and when a copy stops.

use quorate_kafka_transfer::partition::{Cursor, Partition};
use quorate_streams::batch::{self, Header};
use quorate_streams::record::{Record, build};

/// Returns a batch that spans three offsets.
fn batch(base_offset: i64, records: i32, leader_epoch: u8, content: &str) -> Vec<u8> {
    let header = Header::parse(&build(&[Record::default()], None)).unwrap();
    let header = Header { base_offset, records, last_offset_delta: 2, ..header };
    let mut batch = batch::assemble(&header, content.as_bytes()).to_vec();
    batch[15] = leader_epoch;
    batch
}

/// Returns the copy's end after a fetch.
fn end_after(mut partition: Partition, data: Vec<u8>, now_ms: u64) -> Result<i64, String> {
    Ok(partition.plan(data.into(), now_ms)?.map_or(partition.cursor, |step| step.cursor).end_offset)
}

/// Returns a partition whose follower has restarted after it has copied the offsets 11 and 12.
fn resumed(tombstones_ms: Option<u64>) -> Partition {
    let mut partition = Partition { source_start: 11, source_end: 30, tombstones_ms, ..Partition::default() };
    let fetched = [&batch(10, 3, 7, "a")[..], &batch(13, 3, 7, "partial")[..30]].concat();
    let step = partition.plan(fetched.into(), 0).unwrap().unwrap();
    assert_eq!(step.batches, batch(10, 3, 0, "a"));
    partition.advance(Cursor::decode(step.cursor.encode()).unwrap());
    Partition { is_verified: false, ..partition }
}

#[test]
fn the_last_batch_is_compared_before_the_copy_resumes() {
    assert_eq!(resumed(None).fetch_offset(), 12);
    let cases = [
        (batch(10, 3, 7, "a"), [true, true]),
        (batch(10, 3, 7, "other"), [false, false]),
        (batch(10, 2, 8, "a"), [false, false]),
        (batch(11, 3, 7, "a"), [false, false]),
        (batch(10, 2, 7, "compacted"), [false, true]),
        (batch(12, 0, 0, ""), [false, true]),
        (Vec::new(), [false, true]),
    ];
    for (first, expected) in cases {
        let fetched = [first, batch(20, 3, 8, "b")].concat();
        let ends = [None, Some(1000)].map(|it| end_after(resumed(it), fetched.clone(), 0).ok());
        assert_eq!(ends, expected.map(|continues| continues.then_some(23)));
    }
}

#[test]
fn records_that_the_source_has_lost_stop_the_copy() {
    let truncated = Partition { source_end: 12, accepts_loss: true, ..resumed(None) };
    assert!(truncated.check_offsets().unwrap_err().contains("truncated"));
    let overtaken = Partition { source_start: 21, ..resumed(None) };
    assert!(overtaken.check_offsets().unwrap_err().contains("13 to 20"));
    assert_eq!(Partition { accepts_loss: true, ..overtaken }.check_offsets(), Ok(()));
    assert_eq!(end_after(overtaken, Vec::new(), 0), Ok(13));
    assert_eq!(end_after(overtaken, batch(20, 3, 7, "b"), 0), Ok(23));
    assert_eq!(end_after(Partition { source_start: 30, ..overtaken }, Vec::new(), 0), Ok(30));
}

#[test]
fn a_gap_may_hide_tombstones_after_a_long_interruption() {
    assert_eq!(end_after(resumed(Some(1000)), batch(13, 3, 7, "b"), 1001), Ok(16));
    let refusal = end_after(resumed(Some(1000)), batch(13, 2, 7, "b"), 1001).unwrap_err();
    assert!(refusal.contains("delete.retention.ms"));
}

#[test]
fn damaged_and_ancient_batches_are_named() {
    for (at, why) in [(16, "message format 1"), (61, "checksum")] {
        let mut data = batch(0, 3, 0, "a");
        data[at] = 1;
        assert!(end_after(Partition::default(), data, 0).unwrap_err().contains(why));
    }
}
