//! Tests a single member with every version of every call, with lookups by timestamp, with the deletion of
//! records, and with malformed requests.

use std::io::{ErrorKind, Read, Write};
use std::net::Shutdown;

use quorate_harness::{Cluster, TIMEOUT, wait_until};
use quorate_kafka::messages::{api_versions, delete_records};
use quorate_kafka::wire::{Reader, Writer};
use quorate_kafka::{Code, MAX_REQUEST_BYTES};

use super::client::{Client, Connection, EARLIEST, LATEST, base_time_ms, batch};
use super::samples::{self, Sample, TOPIC};
use super::{blocks, client, start};

/// The timestamp with which `ListOffsets` asks for the record with the greatest timestamp.
const NEWEST: i64 = -3;

#[test]
fn a_member_answers_good_requests_and_outlives_bad_ones() {
    let mut cluster = start(1);
    let samples = samples::all(client(&cluster, &[0]).create_topic(TOPIC, 1, &[]));
    every_version_is_answered(cluster.kafka_port(0), &samples);
    bad_requests_end_only_their_connection(cluster.kafka_port(0), &samples);
    assert!(!cluster.log(0).contains("panicked"));
    times_are_found_and_records_deleted_across_segments(&mut cluster);
}

fn every_version_is_answered(port: u16, samples: &[Sample]) {
    for sample in samples {
        for version in sample.api.versions.clone() {
            let code = sample.ask(&mut Connection::open(port).expect("a connection"), version);
            assert_eq!(code, sample.code, "{} in version {version}", sample.api.name);
        }
    }
    // If the version of an `ApiVersions` request is too new, the member must answer in version 0.
    let mut connection = Connection::open(port).expect("a connection");
    let request = Writer::request(99, 1, "tests", &api_versions::Request::default());
    connection.socket.write_all(&request.pieces.concat()).expect("sent");
    let frame = connection.read_frame().expect("an answer");
    let (_, response) = Reader::response::<api_versions::Request>(frame, 0).expect("version 0");
    assert_eq!((response.error, response.api_keys.len()), (Code::UNSUPPORTED_VERSION, 1));
}

fn framed(request: &[u8]) -> Vec<u8> {
    [&(request.len() as u32).to_be_bytes(), request].concat()
}

/// Sends bytes on a new connection, and checks that the member closes it without an answer.
pub fn assert_ends_connection(port: u16, bytes: &[u8]) {
    let mut socket = Connection::open(port).expect("a connection").socket;
    socket.write_all(bytes).expect("sent");
    let read = socket.read(&mut [0]).map_err(|error| error.kind());
    assert!(matches!(read, Ok(0) | Err(ErrorKind::ConnectionReset)), "{read:?} after {bytes:x?}");
}

fn bad_requests_end_only_their_connection(port: u16, samples: &[Sample]) {
    let mut bystander = Connection::open(port).expect("a connection");
    let mut stalled = Connection::open(port).expect("a connection");
    stalled.socket.write_all(&framed(&samples[0].encoded)[..20]).expect("sent");

    assert_ends_connection(port, &[&(MAX_REQUEST_BYTES as u32 + 1).to_be_bytes()[..], b"\0\x03"].concat());
    assert_ends_connection(port, &(-1_i32).to_be_bytes());
    assert_ends_connection(port, b"GET / HTTP/1.1\r\n\r\n");
    // An unknown call; `Metadata` in an unknown version; and `Metadata` that claims 2^31 - 1 topics.
    assert_ends_connection(port, &framed(b"\x7f\0\0\0\0\0\0\x01\0\0"));
    assert_ends_connection(port, &framed(b"\0\x03\0\x63\0\0\0\x01\0\0\0\0\0\0"));
    assert_ends_connection(port, &framed(b"\0\x03\0\x01\0\0\0\x01\0\0\x7f\xff\xff\xff"));
    for Sample { encoded, .. } in samples {
        for length in (0..encoded.len()).rev().step_by(11) {
            assert_ends_connection(port, &framed(&encoded[..length]));
        }
    }
    // The member may have closed the stalled connection already.
    _ = stalled.socket.shutdown(Shutdown::Write);
    assert!(stalled.read_frame().is_err());
    assert_eq!(samples[0].ask(&mut bystander, 9), Code::NONE);

    let mut client = Client::new(vec![port]);
    let end = client.offset(TOPIC, 0, LATEST);
    let mut damaged = batch(&["value"], 0, None).to_vec();
    *damaged.last_mut().expect("a byte") ^= 1;
    assert_eq!(client.produce(TOPIC, 0, damaged.into()), Err(Code::CORRUPT_MESSAGE));
    assert_eq!(client.produce(TOPIC, 0, batch(&[vec![0; 2 << 20]], 0, None)), Err(Code::MESSAGE_TOO_LARGE));
    assert_eq!(client.offset(TOPIC, 0, LATEST), end);
}

fn delete_before(client: &mut Client, topic: &str, offset: i64) -> (Code, i64) {
    let partitions = vec![delete_records::RequestPartition { index: 0, offset }];
    let topics = vec![delete_records::RequestTopic { name: topic.into(), partitions }];
    let request = delete_records::Request { topics, timeout_ms: 30_000 };
    let response = client.retry(2, &request, |it| it.topics[0].partitions[0].error);
    (response.topics[0].partitions[0].error, response.topics[0].partitions[0].low_watermark)
}

/// The partition has 14 batches of 4 records. A segment holds 4 batches, so the last 2 stay in the tail. The
/// timestamps of the batches are 100 ms apart, and those of the records within a batch are 1 ms apart.
fn times_are_found_and_records_deleted_across_segments(cluster: &mut Cluster) {
    let mut client = client(cluster, &[0]);
    client.create_topic("times", 1, &[]);
    let sent = Vec::from_iter((0..56).map(|number| format!("{number:04}").repeat(15_000)));
    for (values, number) in sent.chunks(4).zip(0..) {
        assert_eq!(client.produce("times", 0, batch(values, 100 * number, None)), Ok(4 * number));
    }
    wait_until!(blocks(cluster, 0) >= 3, TIMEOUT, "the records are not offloaded");
    let find = |client: &mut Client, after_ms| client.offset("times", 0, base_time_ms() + after_ms);
    for (after_ms, offset) in [(-5, 0), (2, 2), (303, 15), (304, 16), (902, 38), (1301, 53), (1304, -1)] {
        assert_eq!(find(&mut client, after_ms), Ok(offset), "after {after_ms} ms");
    }
    assert_eq!(client.offset("times", 0, NEWEST), Ok(55));

    // The partition's new start offset is in the middle of a batch of the second segment.
    assert_eq!(delete_before(&mut client, "times", 22), (Code::NONE, 22));
    assert_eq!(delete_before(&mut client, "times", 3), (Code::NONE, 22));
    assert_eq!(delete_before(&mut client, "times", 57).0, Code::OFFSET_OUT_OF_RANGE);
    cluster.restart(0);
    assert_eq!(client.offset("times", 0, EARLIEST), Ok(22));
    assert_eq!(find(&mut client, 0), Ok(22));
    assert_eq!(client.fetch("times", 0, 21), Err(Code::OFFSET_OUT_OF_RANGE));
    assert!(client.values("times", 0) == sent[22..], "other records are left");

    assert_eq!(delete_before(&mut client, "times", LATEST), (Code::NONE, 56));
    assert_eq!(find(&mut client, 0), Ok(-1));
    assert_eq!(client.produce("times", 0, batch(&["next"], 0, None)), Ok(56));
    assert_eq!(client.values("times", 0), ["next"]);
}
