//! Fuzzes the decoders of Kafka's requests. The input is one request, without the length that precedes it.

use bytes::Bytes;
use quorate_kafka::messages::{self, APIS, Api, Request};
use quorate_kafka::wire::{Reader, Writer};

/// The fuzzing functions for one type of Kafka request.
struct Call {
    api: &'static Api,
    /// Decodes a request's body, in the reader's API version. If the body is valid, returns the whole
    /// request, encoded again.
    recode: fn(Reader) -> Option<Vec<u8>>,
    /// Encodes a request with default values, in the given API version.
    seed: fn(i16) -> Vec<u8>,
}

fn encode<R: Request>(version: i16, request: &R) -> Vec<u8> {
    Writer::request(version, 1, "fuzz", request).pieces[1..].concat()
}

const fn call<R: Request + Default>() -> Call {
    Call {
        api: R::API,
        recode: |reader| Some(encode(reader.version(), &reader.request::<R>().ok()?)),
        seed: |version| encode(version, &R::default()),
    }
}

macro_rules! calls {
    ($($module:ident),* $(,)?) => {
        [$(call::<messages::$module::Request>()),*]
    };
}

/// All request types. The array has the length of `APIS`, so a missing type is a compile error.
const CALLS: [Call; APIS.len()] = calls! {
    produce, fetch, list_offsets, metadata, offset_commit, offset_fetch, find_coordinator, join_group,
    heartbeat, leave_group, sync_group, describe_groups, list_groups, sasl_handshake, api_versions,
    create_topics, delete_topics, delete_records, init_producer_id, offset_for_leader_epoch, describe_acls,
    describe_configs, alter_configs, describe_log_dirs, sasl_authenticate, create_partitions, delete_groups,
    incremental_alter_configs, offset_delete, describe_cluster, add_partitions_to_txn, add_offsets_to_txn,
    end_txn, txn_offset_commit, describe_producers, describe_transactions, list_transactions,
};

fn recode(data: &[u8]) -> Option<Vec<u8>> {
    let (header, reader) = Reader::header(Bytes::copy_from_slice(data)).ok()?;
    let call =
        CALLS.iter().find(|it| it.api.key == header.key && it.api.versions.contains(&header.version))?;
    (call.recode)(reader)
}

/// Checks that a second round trip (decode, then encode) gives the same bytes as the first. These bytes may
/// differ from the input, because unknown fields are dropped and invalid UTF-8 is replaced.
pub fn run(data: &[u8]) {
    if let Some(encoded) = recode(data) {
        assert_eq!(recode(&encoded), Some(encoded));
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let seeds = Vec::from_iter(CALLS.iter().flat_map(|call| call.api.versions.clone().map(call.seed)));
    assert!(seeds.iter().all(|seed| recode(seed).as_ref() == Some(seed)));
    seeds
}
