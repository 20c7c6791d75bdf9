//! Answers as JSON, in the shape of etcdctl's `--write-out json`, so that scripts for it keep working.
//!
//! Fields have the names that they have in the API. Numbers are JSON numbers, not strings, and keys and
//! values are in base64. A field with an empty value is left out.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_api::proto::authpb::Permission;
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::response_op::Response as Op;
use quorate_api::proto::mvccpb::{Event, KeyValue};
use serde_json::{Map, Value, json};

/// Builds a JSON object from `fields`, and leaves out those that are zero, empty or false.
fn object<const N: usize>(fields: [(&str, Value); N]) -> Value {
    let is_empty = |value: &Value| match value {
        Value::Null => true,
        Value::Bool(truth) => !truth,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(_) => false,
    };
    let fields = fields.into_iter().filter(|(_, value)| !is_empty(value));
    Value::Object(fields.map(|(name, value)| (name.to_owned(), value)).collect())
}

fn list<T>(items: &[T], one: impl Fn(&T) -> Value) -> Value {
    items.iter().map(one).collect()
}

fn bytes(bytes: &[u8]) -> Value {
    STANDARD.encode(bytes).into()
}

pub fn byte_strings(items: &[bytes::Bytes]) -> Value {
    list(items, |item| bytes(item))
}

fn header(header: Option<&pb::ResponseHeader>) -> Value {
    header.map_or(Value::Null, |header| {
        object([
            ("cluster_id", header.cluster_id.into()),
            ("member_id", header.member_id.into()),
            ("revision", header.revision.into()),
            ("raft_term", header.raft_term.into()),
        ])
    })
}

/// Builds the JSON form of a response: the header `at`, if any, and those of `fields` that are not empty.
pub fn with<const N: usize>(at: Option<&pb::ResponseHeader>, fields: [(&str, Value); N]) -> Value {
    let mut answer = Map::new();
    if at.is_some() {
        answer.insert("header".into(), header(at));
    }
    if let Value::Object(fields) = object(fields) {
        answer.extend(fields);
    }
    Value::Object(answer)
}

/// Builds an answer about a lease. As in etcdctl, the header's fields are at the top level, next to `fields`,
/// and all of `fields` are written even if they are empty.
pub fn lease<const N: usize>(at: Option<&pb::ResponseHeader>, fields: [(&str, Value); N]) -> Value {
    let mut answer = match header(at) {
        Value::Object(fields) => fields,
        _ => Map::new(),
    };
    answer.extend(fields.map(|(name, value)| (name.to_owned(), value)));
    Value::Object(answer)
}

fn record(record: &KeyValue) -> Value {
    object([
        ("key", bytes(&record.key)),
        ("create_revision", record.create_revision.into()),
        ("mod_revision", record.mod_revision.into()),
        ("version", record.version.into()),
        ("value", bytes(&record.value)),
        ("lease", record.lease.into()),
    ])
}

fn optional(found: Option<&KeyValue>) -> Value {
    found.map_or(Value::Null, record)
}

pub fn range(answer: &pb::RangeResponse) -> Value {
    let fields =
        [("kvs", list(&answer.kvs, record)), ("more", answer.more.into()), ("count", answer.count.into())];
    with(answer.header.as_ref(), fields)
}

pub fn put(answer: &pb::PutResponse) -> Value {
    with(answer.header.as_ref(), [("prev_kv", optional(answer.prev_kv.as_ref()))])
}

pub fn delete(answer: &pb::DeleteRangeResponse) -> Value {
    let fields = [("deleted", answer.deleted.into()), ("prev_kvs", list(&answer.prev_kvs, record))];
    with(answer.header.as_ref(), fields)
}

pub fn txn(answer: &pb::TxnResponse) -> Value {
    let one = |op: &pb::ResponseOp| {
        let (name, answer) = match &op.response {
            Some(Op::ResponseRange(answer)) => ("response_range", range(answer)),
            Some(Op::ResponsePut(answer)) => ("response_put", put(answer)),
            Some(Op::ResponseDeleteRange(answer)) => ("response_delete_range", delete(answer)),
            Some(Op::ResponseTxn(answer)) => ("response_txn", txn(answer)),
            None => return json!({}),
        };
        json!({ "Response": { name: answer } })
    };
    let fields = [("succeeded", answer.succeeded.into()), ("responses", list(&answer.responses, one))];
    with(answer.header.as_ref(), fields)
}

pub fn watch(answer: &pb::WatchResponse) -> Value {
    let event = |event: &Event| {
        object([
            ("type", event.r#type.into()),
            ("kv", optional(event.kv.as_ref())),
            ("prev_kv", optional(event.prev_kv.as_ref())),
        ])
    };
    json!({
        "Header": header(answer.header.as_ref()),
        "Events": list(&answer.events, event),
        "CompactRevision": answer.compact_revision,
        "Canceled": answer.canceled,
        "Created": answer.created,
    })
}

fn member(member: &pb::Member) -> Value {
    object([
        ("ID", member.id.into()),
        ("name", member.name.as_str().into()),
        ("peerURLs", member.peer_ur_ls.as_slice().into()),
        ("clientURLs", member.client_ur_ls.as_slice().into()),
        ("isLearner", member.is_learner.into()),
    ])
}

/// Builds the answer to any request about members; `added` is the new member.
pub fn members(at: Option<&pb::ResponseHeader>, added: Option<&pb::Member>, members: &[pb::Member]) -> Value {
    let added = added.map_or(Value::Null, member);
    with(at, [("member", added), ("members", list(members, member))])
}

pub fn status(answer: &pb::StatusResponse) -> Value {
    let fields = [
        ("version", answer.version.as_str().into()),
        ("dbSize", answer.db_size.into()),
        ("leader", answer.leader.into()),
        ("raftIndex", answer.raft_index.into()),
        ("raftTerm", answer.raft_term.into()),
        ("raftAppliedIndex", answer.raft_applied_index.into()),
        ("errors", answer.errors.as_slice().into()),
        ("dbSizeInUse", answer.db_size_in_use.into()),
        ("isLearner", answer.is_learner.into()),
        ("storageVersion", answer.storage_version.as_str().into()),
        ("dbSizeQuota", answer.db_size_quota.into()),
    ];
    with(answer.header.as_ref(), fields)
}

pub fn hash(answer: &pb::HashKvResponse) -> Value {
    let fields = [
        ("hash", answer.hash.into()),
        ("compact_revision", answer.compact_revision.into()),
        ("hash_revision", answer.hash_revision.into()),
    ];
    with(answer.header.as_ref(), fields)
}

pub fn alarms(at: Option<&pb::ResponseHeader>, alarms: &[pb::AlarmMember]) -> Value {
    let one = |alarm: &pb::AlarmMember| {
        object([("memberID", alarm.member_id.into()), ("alarm", alarm.alarm.into())])
    };
    with(at, [("alarms", list(alarms, one))])
}

pub fn permissions(answer: &pb::AuthRoleGetResponse) -> Value {
    let one = |permission: &Permission| {
        object([
            ("permType", permission.perm_type.into()),
            ("key", bytes(&permission.key)),
            ("range_end", bytes(&permission.range_end)),
        ])
    };
    with(answer.header.as_ref(), [("perm", list(&answer.perm, one))])
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: pb::ResponseHeader =
        pb::ResponseHeader { cluster_id: 4, member_id: u64::MAX, revision: 15, raft_term: 2 };

    /// The expected text is the output of etcdctl 3.5.1 for the same answers, with shorter ids.
    #[test]
    fn answers_are_written_as_etcdctl_writes_them() {
        let record = KeyValue {
            key: "k1".into(),
            create_revision: 14,
            mod_revision: 15,
            version: 2,
            value: "v2".into(),
            lease: 0,
        };
        let found = pb::RangeResponse { header: Some(HEADER), kvs: vec![record], more: false, count: 1 };
        let due = concat!(
            r#"{"header":{"cluster_id":4,"member_id":18446744073709551615,"revision":15,"raft_term":2},"#,
            r#""kvs":[{"key":"azE=","create_revision":14,"mod_revision":15,"version":2,"value":"djI="}],"count":1}"#
        );
        assert_eq!(range(&found).to_string(), due);
        let fields = [("ID", 7.into()), ("TTL", 100.into()), ("Error", "".into())];
        let due = concat!(
            r#"{"cluster_id":4,"member_id":18446744073709551615,"revision":15,"raft_term":2,"#,
            r#""ID":7,"TTL":100,"Error":""}"#
        );
        assert_eq!(lease(Some(&HEADER), fields).to_string(), due);
        assert_eq!(alarms(None, &[]).to_string(), "{}");
    }
}
