//! Formats answers as etcdctl's `--write-out fields` does: one field per line.

use std::fmt::Write;

use quorate_api::proto::authpb::Permission;
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::response_op::Response as Op;
use quorate_api::proto::mvccpb::{KeyValue, event::EventType};
use serde_json::Value;

use super::output::quoted;

/// Appends a line `"name" : value` for each pair.
macro_rules! lines {
    ($out:expr, $($name:expr => $value:expr),* $(,)?) => {{
        $(let _ = writeln!($out, "\"{}\" : {}", $name, $value);)*
    }};
}

pub fn header(header: Option<pb::ResponseHeader>) -> String {
    let (mut out, header) = (String::new(), header.unwrap_or_default());
    lines!(out,
        "ClusterID" => header.cluster_id,
        "MemberID" => header.member_id,
        "Revision" => header.revision,
        "RaftTerm" => header.raft_term,
    );
    out
}

fn record(prefix: &str, record: &KeyValue) -> String {
    let mut out = String::new();
    lines!(out,
        format_args!("{prefix}Key") => quoted(&record.key),
        format_args!("{prefix}CreateRevision") => record.create_revision,
        format_args!("{prefix}ModRevision") => record.mod_revision,
        format_args!("{prefix}Version") => record.version,
        format_args!("{prefix}Value") => quoted(&record.value),
        format_args!("{prefix}Lease") => record.lease,
    );
    out
}

pub fn range(answer: &pb::RangeResponse) -> String {
    let mut out = header(answer.header);
    answer.kvs.iter().for_each(|found| out.push_str(&record("", found)));
    lines!(out, "More" => answer.more, "Count" => answer.count);
    out
}

pub fn put(answer: &pb::PutResponse) -> String {
    header(answer.header) + &answer.prev_kv.as_ref().map_or(String::new(), |before| record("Prev", before))
}

pub fn delete(answer: &pb::DeleteRangeResponse) -> String {
    let mut out = header(answer.header);
    lines!(out, "Deleted" => answer.deleted);
    answer.prev_kvs.iter().for_each(|before| out.push_str(&record("Prev", before)));
    out
}

pub fn txn(answer: &pb::TxnResponse) -> String {
    let mut out = header(answer.header);
    lines!(out, "Succeeded" => answer.succeeded);
    for op in &answer.responses {
        out.push_str(&match &op.response {
            Some(Op::ResponseRange(answer)) => range(answer),
            Some(Op::ResponsePut(answer)) => put(answer),
            Some(Op::ResponseDeleteRange(answer)) => delete(answer),
            Some(Op::ResponseTxn(answer)) => txn(answer),
            None => String::new(),
        });
    }
    out
}

pub fn watch(answer: &pb::WatchResponse) -> String {
    let mut out = header(answer.header);
    for event in &answer.events {
        lines!(out, "Type" => if event.r#type == EventType::Delete as i32 { "DELETE" } else { "PUT" });
        event.prev_kv.iter().for_each(|before| out.push_str(&record("Prev", before)));
        event.kv.iter().for_each(|now| out.push_str(&record("", now)));
    }
    out
}

/// Formats a lease with its time to live. The caller may append further fields.
pub fn lease(at: Option<pb::ResponseHeader>, id: i64, ttl: i64) -> String {
    let mut out = header(at);
    lines!(out, "ID" => id, "TTL" => ttl);
    out
}

pub fn time_to_live(answer: &pb::LeaseTimeToLiveResponse) -> String {
    let mut out = lease(answer.header, answer.id, answer.ttl);
    lines!(out, "GrantedTTL" => answer.granted_ttl);
    for key in &answer.keys {
        lines!(out, "Key" => quoted(key));
    }
    out
}

pub fn leases(answer: &pb::LeaseLeasesResponse) -> String {
    let mut out = header(answer.header);
    for lease in &answer.leases {
        lines!(out, "ID" => lease.id);
    }
    out
}

pub fn members(at: Option<pb::ResponseHeader>, members: &[pb::Member]) -> String {
    let mut out = header(at);
    for member in members {
        lines!(out, "ID" => member.id, "Name" => quoted(member.name.as_bytes()));
        for url in &member.peer_ur_ls {
            lines!(out, "PeerURL" => quoted(url.as_bytes()));
        }
        for url in &member.client_ur_ls {
            lines!(out, "ClientURL" => quoted(url.as_bytes()));
        }
        lines!(out, "IsLearner" => member.is_learner);
        out.push('\n');
    }
    out
}

pub fn status(endpoint: &str, status: &pb::StatusResponse) -> String {
    let mut out = header(status.header);
    lines!(out,
        "Version" => quoted(status.version.as_bytes()),
        "StorageVersion" => quoted(status.storage_version.as_bytes()),
        "DBSize" => status.db_size,
        "DBSizeInUse" => status.db_size_in_use,
        "DBSizeQuota" => status.db_size_quota,
        "Leader" => status.leader,
        "IsLearner" => status.is_learner,
        "RaftIndex" => status.raft_index,
        "RaftTerm" => status.raft_term,
        "RaftAppliedIndex" => status.raft_applied_index,
        "Errors" => format_args!("[{}]", status.errors.join(" ")),
        "Endpoint" => quoted(endpoint.as_bytes()),
    );
    out.push('\n');
    out
}

pub fn hash(endpoint: &str, answer: &pb::HashKvResponse) -> String {
    let mut out = header(answer.header);
    lines!(out, "Endpoint" => quoted(endpoint.as_bytes()), "Hash" => answer.hash);
    out.push('\n');
    out
}

/// Formats the permissions of a role.
pub fn permissions(permissions: &[Permission]) -> String {
    let mut out = String::new();
    for permission in permissions {
        // The extra space is deliberate: etcdctl prints two spaces before the value of `PermType`.
        lines!(out,
            "PermType" => format_args!(" {}", permission.perm_type().as_str_name()),
            "Key" => quoted(&permission.key),
            "RangeEnd" => quoted(&permission.range_end),
        );
    }
    out
}

/// Formats a list of names under a title.
pub fn names(title: &str, names: &[String]) -> String {
    let names: String = names.iter().map(|name| format!(" {}", quoted(name.as_bytes()))).collect();
    format!("\"{title}\" :{names}\n")
}

/// Formats an endpoint's health. `error` is empty if there is none.
pub fn health(endpoint: &str, took: &str, error: &str) -> String {
    let mut out = String::new();
    lines!(out,
        "Endpoint" => quoted(endpoint.as_bytes()),
        "Health" => error.is_empty(),
        "Took" => took,
        "Error" => error,
    );
    out.push('\n');
    out
}

/// Converts a result's JSON to the format `fields`. This is for commands for which etcdctl does not define
/// that format. Objects in lists are separated by blank lines.
pub fn of(json: &Value) -> String {
    let mut out = String::new();
    append(&mut out, "", json);
    out
}

fn append(out: &mut String, name: &str, value: &Value) {
    match value {
        Value::Object(fields) => fields.iter().for_each(|(name, value)| append(out, name, value)),
        Value::Array(items) if items.iter().any(Value::is_object) => {
            for item in items {
                append(out, name, item);
                out.push('\n');
            }
        }
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(scalar).collect();
            lines!(out, title(name) => items.join(" "));
        }
        _ => lines!(out, title(name) => scalar(value)),
    }
}

fn scalar(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), |text| quoted(text.as_bytes()))
}

/// Converts a JSON name to a field name: `raft_term` becomes `RaftTerm`.
fn title(name: &str) -> String {
    let word = |word: &str| match word {
        "id" => "ID".to_owned(),
        _ => word[..1].to_ascii_uppercase() + &word[1..],
    };
    name.split(['_', '-']).filter(|part| part.is_char_boundary(1)).map(word).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn json_becomes_fields() {
        let json = json!({
            "header": { "member_id": 7, "raft_term": 2 },
            "roles": ["a", "b \"c\""],
            "alarms": [{ "memberID": 1 }, { "memberID": 2 }],
            "enabled": true,
        });
        let due = "\"Alarms\" : ";
        let text = of(&json);
        assert!(!text.contains(due), "{text}");
        for line in [
            "\"MemberID\" : 7\n",
            "\"RaftTerm\" : 2\n",
            "\"Roles\" : \"a\" \"b \\\"c\\\"\"\n",
            "\"MemberID\" : 1\n\n\"MemberID\" : 2\n\n",
            "\"Enabled\" : true\n",
        ] {
            assert!(text.contains(line), "{line}: {text}");
        }
    }
}
