//! Building and reading batches, and the checks of a producer's batch.

use bytes::{Bytes, BytesMut};
use quorate_kafka::Code;
use quorate_kafka::records::{self, Record, admit};
use quorate_protocol::Random;
use quorate_streams::batch::{HEADER_BYTES, Header};

use crate::common::*;

const HOUR_MS: i64 = 3_600_000;

fn at_time(timestamp: i64) -> Bytes {
    records::build(
        &[Record { timestamp: NOW_MS, ..Record::default() }, Record { timestamp, ..Record::default() }],
        None,
    )
}

fn assert_refused(batch: Bytes, pairs: &[(&str, &str)], code: Code, reason: &str) {
    let refusal = admit(batch, &settings(pairs), NOW_MS).expect_err(reason);
    assert!(refusal.code == code && refusal.message.contains(reason), "{reason}: {refusal:?}");
}

#[test]
fn a_built_batch_is_read_back_and_admitted_as_it_is() {
    let mut expected = samples().into_iter();
    records::for_each(&batch(), |record| assert_eq!(Some(record), expected.next())).unwrap();
    assert_eq!(expected.next(), None);
    let size = batch().len().to_string();
    let strictest = settings(&[("cleanup.policy", "compact"), ("max.message.bytes", &size)]);
    assert_eq!(admit(batch(), &strictest, NOW_MS), Ok(batch()));
}

#[test]
fn malformed_batches_are_refused() {
    let good = batch();
    let with_attributes = |bits: i16| patched(&good, ATTRIBUTES_AT, &bits.to_be_bytes());
    let with_count =
        |count: i32| patched(&patched(&good, 23, &(count - 1).to_be_bytes()), 57, &count.to_be_bytes());
    let cases = [
        (Bytes::new(), "exactly one batch"),
        (good.slice(..good.len() - 1), "exactly one batch"),
        (good.repeat(2).into(), "exactly one batch"),
        (patched(&good, 16, &[1]), "format 2"),
        (records::build(&[], None), "at least one record"),
        (with_attributes(5), "unknown compression"),
        (records::build_transactional(&samples(), (-1, -1, -1)), "needs a producer id"),
        (with_attributes(1 << 5), "control batches"),
        (patched(&good, 57, &4_i32.to_be_bytes()), "number of records"),
        (records::build(&samples(), Some((1, 0, -1))), "sequence number"),
        (with_count(2), "bytes after the last record"),
        (with_count(i32::MAX), "record"),
        // Patch the record's offset delta, which follows its length, attributes and timestamp (a byte each).
        (patched(&records::build(&[Record::default()], None), HEADER_BYTES + 3, &[2]), "not consecutive"),
    ];
    for (batch, reason) in cases {
        assert_refused(batch, &[], Code::INVALID_RECORD, reason);
    }
    assert_refused(with_attributes(1 << 3), &[], Code::INVALID_TIMESTAMP, "LogAppendTime");
    let mut damaged = BytesMut::from(&good[..]);
    damaged[100] ^= 1;
    assert_refused(damaged.freeze(), &[], Code::CORRUPT_MESSAGE, "checksum");
}

#[test]
fn batches_that_break_the_settings_of_their_topic_are_refused() {
    let size = (batch().len() - 1).to_string();
    assert_refused(batch(), &[("max.message.bytes", &size)], Code::MESSAGE_TOO_LARGE, "max.message.bytes");
    assert_refused(at_time(NOW_MS), &[("cleanup.policy", "compact")], Code::INVALID_RECORD, "with keys");
    let recent = [("message.timestamp.before.max.ms", "10")];
    for timestamp in [NOW_MS - 11, NOW_MS + HOUR_MS + 1] {
        assert_refused(at_time(timestamp), &recent, Code::INVALID_TIMESTAMP, "too far");
    }
    let undated_and_old =
        [-1, NOW_MS - 11, NOW_MS].map(|timestamp| records::Record { timestamp, ..Default::default() });
    assert_refused(records::build(&undated_and_old, None), &recent, Code::INVALID_TIMESTAMP, "too far");
    for timestamp in [NOW_MS - 10, NOW_MS + HOUR_MS, -1] {
        assert!(admit(at_time(timestamp), &settings(&recent), NOW_MS).is_ok(), "{timestamp}");
    }
}

#[test]
fn the_greatest_timestamp_is_corrected_or_replaced() {
    for wrong in [-1, NOW_MS, i64::MAX] {
        let sent = patched(&batch(), MAX_TIMESTAMP_AT, &wrong.to_be_bytes());
        assert_eq!(admit(sent, &settings(&[]), NOW_MS), Ok(batch()));
    }
    let append_time = settings(&[("message.timestamp.type", "LogAppendTime")]);
    let stamped = admit(at_time(i64::MAX), &append_time, NOW_MS + 9).unwrap();
    records::for_each(&stamped, |record| assert_eq!(record.timestamp, NOW_MS + 9)).unwrap();
    assert_eq!(records::seal(BytesMut::from(&stamped[..])), stamped);
}

#[test]
fn a_damaged_batch_is_refused_or_can_be_read() {
    let random = &mut Random::new(1);
    let good = batch();
    let defaults = settings(&[]);
    let mut admitted = 0;
    for _ in 0..20_000 {
        let mut damaged = BytesMut::from(&mutated(&good, 0, random)[..]);
        damaged.resize(damaged.len().max(ATTRIBUTES_AT), 0);
        let Ok(batch) = admit(records::seal(damaged), &defaults, NOW_MS) else { continue };
        let header = Header::parse(&batch).unwrap();
        if header.attributes & 7 == 0 {
            let mut times = Vec::new();
            records::for_each(&batch, |record| times.push(record.timestamp)).unwrap();
            assert_eq!(
                (times.len() as i32, times.iter().max()),
                (header.records, Some(&header.max_timestamp))
            );
            admitted += 1;
        }
    }
    assert!((1_000..19_000).contains(&admitted), "{admitted}");
}
