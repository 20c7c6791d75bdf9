//! Fuzzes the requests of the frequent calls: each is decoded, converted to a command, and encoded for the
//! log.
//!
//! The first byte of the input selects the type of message, and the rest is protobuf. If the first byte is
//! [`COMMAND`], the rest is instead a command in the log's own encoding, as peers send it.

use bytes::Bytes;
use prost::Message;
use quorate_api::proto::etcdserverpb as pb;
use quorate_keyspace::request::{EncodeError, decode_request, encode_request_by, peek_origin};
use quorate_kv::{Command, DeleteRange, Principal, Put, Range, Txn, validate, validate_range};
use quorate_protocol::Levels;

const COMMAND: u8 = 4;

const MAX_TXN_OPS: usize = 128;

pub fn run(data: &[u8]) {
    let Some((&selected, content)) = data.split_first() else { return };
    let content = Bytes::copy_from_slice(content);
    let command = match selected {
        0 => {
            let range = pb::RangeRequest::decode(content).ok().and_then(|range| Range::try_from(range).ok());
            let _ = range.map(|range| validate_range(&range));
            None
        }
        1 => pb::PutRequest::decode(content).ok().map(|put| Command::Put(Put::from(put))),
        2 => pb::DeleteRangeRequest::decode(content)
            .ok()
            .map(|all| Command::DeleteRange(DeleteRange::from(all))),
        3 => {
            let txn = pb::TxnRequest::decode(content).ok().and_then(|txn| Txn::try_from(txn).ok());
            txn.map(|txn| Command::Txn(Box::new(txn)))
        }
        COMMAND => return read_back(content),
        _ => None,
    };
    let Some(command) = command.filter(|command| validate(command, MAX_TXN_OPS).is_ok()) else { return };
    let encoded = encode_request_by(Levels::OWN.max, &Principal::Anonymous, 1, 2, &command)
        .expect("a valid command has a form");
    assert_eq!(decode_request(encoded).expect("which can be read").command, command);
}

/// Checks that each value has one encoding: a request that decodes is encoded back to the same bytes.
fn read_back(content: Bytes) {
    let origin = peek_origin(&content);
    if let Ok(read) = decode_request(content.clone()) {
        assert_eq!(origin, Ok((read.origin, read.request)));
        let again =
            encode_request_by(Levels::OWN.max, &read.principal, read.origin, read.request, &read.command);
        // A decoded command may need a level that no release supports; encoding refuses it.
        assert!(again == Ok(content) || matches!(again, Err(EncodeError::Level { .. })));
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    use pb::request_op::Request::{RequestPut, RequestRange, RequestTxn};
    let range = pb::RangeRequest {
        key: "a".into(),
        range_end: "z".into(),
        limit: 9,
        revision: 7,
        sort_order: 2,
        sort_target: 3,
        ..Default::default()
    };
    let put =
        pb::PutRequest { key: "a".into(), value: "1".into(), lease: 5, prev_kv: true, ..Default::default() };
    let delete = pb::DeleteRangeRequest { key: "a".into(), range_end: "b".into(), prev_kv: true };
    let compare = pb::Compare {
        key: "a".into(),
        target: 3,
        target_union: Some(pb::compare::TargetUnion::Value("1".into())),
        ..Default::default()
    };
    let txn = |success: Vec<pb::request_op::Request>| pb::TxnRequest {
        compare: vec![compare.clone()],
        success: success.into_iter().map(|request| pb::RequestOp { request: Some(request) }).collect(),
        failure: Vec::new(),
    };
    let inner = txn(vec![RequestPut(put.clone())]);
    let outer = txn(vec![RequestRange(range.clone()), RequestTxn(inner)]);
    let command = Command::Put(Put::from(put.clone()));
    let command = encode_request_by(Levels::OWN.max, &Principal::Node, 1, 2, &command).expect("a command");
    let messages = [
        range.encode_to_vec(),
        put.encode_to_vec(),
        delete.encode_to_vec(),
        outer.encode_to_vec(),
        command.into(),
    ];
    (0..).zip(messages).map(|(selected, message)| [vec![selected], message].concat()).collect()
}
