//! The codec: bytes that follow Kafka's specification, round trips of all messages, and malformed input.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_kafka::Code;
use quorate_kafka::messages::*;
use quorate_kafka::wire::{Field, Frame, Header, Malformed, Reader, Records, Writer};
use quorate_protocol::Random;

use crate::common::mutated;

/// Checks a frame's length prefix, and returns the bytes after it.
fn body(frame: Frame) -> Bytes {
    let mut bytes = Bytes::from(frame.pieces.concat());
    assert_eq!(bytes.split_to(4), (bytes.len() as u32).to_be_bytes()[..]);
    bytes
}

fn decode<R: Request>(bytes: impl Into<Bytes>) -> Result<R, Malformed> {
    Reader::header(bytes.into())?.1.request()
}

fn header(key: i16, version: i16) -> Header {
    Header { key, version, correlation_id: 7, client_id: Some("c".into()) }
}

/// Returns a value in which only the fields of this version differ from their defaults. It is read from bytes
/// that are mostly zero, so that most lengths are small.
fn arbitrary<T: Field>(version: i16, random: &mut Random) -> T {
    loop {
        let mut bytes = [[0; 2], version.to_be_bytes(), [0; 2], [0; 2], [0; 2]].concat();
        while bytes.len() < 400 {
            match random.below(20) {
                0..4 => bytes.push(random.between(1, 2) as u8),
                4 => bytes.extend([0xff; 4]),
                _ => bytes.push(0),
            }
        }
        if let Ok(value) = T::read(&mut Reader::header(bytes.into()).unwrap().1) {
            return value;
        }
    }
}

/// Checks that the messages of `R` survive encoding and decoding in all versions, and that no damaged request
/// causes a panic. Returns the API key of `R`.
fn check<R: Request<Response: PartialEq> + PartialEq>() -> i16 {
    let Api { key, name, versions, .. } = R::API;
    let random = &mut Random::new(*key as u64);
    for version in versions.clone().flat_map(|version| [version; 20]) {
        let request: R = arbitrary(version, random);
        let bytes = body(Writer::request(version, 7, "c", &request));
        assert_eq!(Reader::header(bytes.clone()).unwrap().0, header(*key, version));
        assert!(decode(bytes.clone()) == Ok(request), "the request of {name} {version} has changed");
        assert!(decode::<R>(bytes.slice(..bytes.len() - 1)).is_err(), "{name} {version} ends early");
        (0..10).for_each(|_| drop(decode::<R>(mutated(&bytes, 2, random))));

        let response: R::Response = arbitrary(version, random);
        let bytes = body(Writer::response::<R>(&header(*key, version), &response));
        let is_same = Reader::response::<R>(bytes, version) == Ok((7, response));
        assert!(is_same, "the response of {name} {version} has changed");
    }
    *key
}

#[test]
fn all_versions_of_all_messages_survive_round_trips_and_damage() {
    macro_rules! check_all {
        ($($module:ident)*) => { BTreeSet::from([$(check::<$module::Request>()),*]) };
    }
    let checked = check_all! {
        produce fetch list_offsets metadata offset_commit offset_fetch find_coordinator join_group heartbeat
        leave_group sync_group describe_groups list_groups sasl_handshake api_versions create_topics
        delete_topics delete_records init_producer_id offset_for_leader_epoch add_partitions_to_txn
        add_offsets_to_txn end_txn write_txn_markers txn_offset_commit describe_acls create_acls delete_acls
        describe_configs alter_configs alter_replica_log_dirs describe_log_dirs sasl_authenticate
        create_partitions create_delegation_token renew_delegation_token expire_delegation_token
        describe_delegation_token delete_groups elect_leaders incremental_alter_configs
        alter_partition_reassignments list_partition_reassignments offset_delete describe_client_quotas
        alter_client_quotas describe_user_scram_credentials alter_user_scram_credentials describe_quorum
        update_features describe_cluster describe_producers unregister_broker describe_transactions
        list_transactions consumer_group_heartbeat consumer_group_describe list_config_resources
        describe_topic_partitions share_group_heartbeat add_raft_voter remove_raft_voter unregister_controller
    };
    assert_eq!(checked, APIS.iter().map(|api| api.key).collect());
}

fn produce(records: Vec<Bytes>) -> produce::Request {
    let partitions = vec![produce::RequestPartition { index: 2, records: Records(records) }];
    let topics = vec![produce::RequestTopic { name: "t".into(), topic_id: 0, partitions }];
    produce::Request { transactional_id: None, acks: -1, timeout_ms: 5, topics }
}

/// The header of a produce request in the first flexible version, without its tagged fields.
const FLEXIBLE: &[u8] = b"\0\0\0\x09\0\0\0\x07\0\x01c";

#[test]
fn requests_have_the_bytes_of_the_specification() {
    let request = produce(vec!["xy".into()]);
    let classic = b"\0\0\0\x03\0\0\0\x07\0\x01c\xff\xff\xff\xff\0\0\0\x05\
        \0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\x02\0\0\0\x02xy";
    assert_eq!(body(Writer::request(3, 7, "c", &request)), classic[..]);
    let flexible = |tags: &[u8]| {
        [FLEXIBLE, tags, b"\0\xff\xff\0\0\0\x05\x02\x02t\x02\0\0\0\x02\x03xy", tags, tags, tags].concat()
    };
    assert_eq!(body(Writer::request(9, 7, "c", &request)), flexible(b"\0"));
    // Tagged fields are skipped at every level.
    assert_eq!(decode(flexible(b"\x02\x05\x02ab\x81\x01\0")), Ok(request));
}

#[test]
fn only_the_response_to_api_versions_has_no_tagged_fields_in_its_header() {
    let versions = body(Writer::response::<api_versions::Request>(&header(18, 3), &Default::default()));
    let features = b"\x03\0\x01\x01\x01\x08\xff\xff\xff\xff\xff\xff\xff\xff\x02\x01\x01";
    assert_eq!(versions, [&b"\0\0\0\x07\0\0\x01\0\0\0\0"[..], features].concat());
    let produced = body(Writer::response::<produce::Request>(&header(0, 9), &Default::default()));
    assert_eq!(produced, b"\0\0\0\x07\0\x01\0\0\0\0\0"[..]);
    for error in [Code::NONE, Code::CORRUPT_MESSAGE] {
        let response = fetch::Response { error, ..Default::default() };
        assert_eq!(
            Writer::response::<fetch::Request>(&header(1, 7), &response).has_error,
            error != Code::NONE
        );
    }
}

#[test]
fn large_batches_are_not_copied_and_keep_their_place() {
    let large = Bytes::from(vec![1; 5_000]);
    let batches = vec!["a".into(), large.clone(), large.clone(), "b".into()];
    let frame = Writer::request(9, 7, "c", &produce(batches.clone()));
    assert_eq!(frame.pieces.iter().filter(|piece| piece.as_ptr() == large.as_ptr()).count(), 2);
    assert_eq!(decode(body(frame)), Ok(produce(vec![batches.concat().into()])));
}

#[test]
fn lengths_that_are_only_claimed_are_refused() {
    let failure = |topics: &[u8]| {
        decode::<produce::Request>([FLEXIBLE, b"\0\0\xff\xff\0\0\0\x05", topics].concat()).unwrap_err().0
    };
    assert_eq!(failure(b"\xff\xff\xff\xff\x0f"), "list: over 100,000 items");
    assert_eq!(failure(b"\xff\xff\xff\xff\x1f"), "variable-length integer");
    assert_eq!(failure(&[0xff; 20]), "variable-length integer");
    assert_eq!(failure(b"\0"), "list: null");
    assert_eq!(failure(b"\x02\0"), "string: null");
    assert_eq!(failure(b"\x02\xff\xff\x03"), "string: longer than 32,767 bytes");
    assert_eq!(failure(b"\x02\x02t\x02\0\0\0\x02\xff\xff\xff\xff\x07"), "length");

    // The limit of 100,000 items counts all lists of a message: here, one topic plus its partitions.
    for (count, is_accepted) in [(99_999, true), (100_000, false)] {
        let mut request = produce(Vec::new());
        request.topics[0].partitions.resize(count, Default::default());
        assert_eq!(
            decode::<produce::Request>(body(Writer::request(9, 7, "c", &request))).is_ok(),
            is_accepted
        );
    }
}
