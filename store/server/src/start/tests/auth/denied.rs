//! Every RPC of the proto files refuses callers that lack permission.

use std::time::Duration;

use axum::body::Body;
use http::{HeaderMap, Request};
use http_body_util::BodyExt;
use prost::Message;
use quorate_api::proto::{etcdserverpb as pb, quorate, v3electionpb as electionpb, v3lockpb as lockpb};
use quorate_kv::{Command, Put};
use tonic::{Code, Status};
use tower::Service;

use super::super::admission::rpcs;
use super::Single;
use quorate_etcd_host::grpc;

const EMPTY: &str = "etcdserver: user name is empty";
const INVALID: &str = "etcdserver: invalid auth token";
const DENIED: &str = "etcdserver: permission denied";

/// The RPCs served to every caller, and why.
const FOR_ALL: [(&str, &str); 4] = [
    ("AuthorityGet", "the certificate of the authority is public"),
    ("Join", "its credential is the join token in the request"),
    ("Authenticate", "this is how a client says who it is"),
    ("AuthStatus", "a client must be able to find out whether it has to"),
];

/// The RPCs that are served even to a user who has no permissions, each with the reason.
const FOR_USERS: [(&str, &str); 8] = [
    ("LogOut", "it ends only the caller's own token"),
    ("LeaseGrant", "a lease alone touches no key"),
    ("MemberList", "clients find the members by it"),
    ("Status", "clients choose a member, and what to ask of it, by it"),
    ("Alarm", "asked what alarms there are"),
    ("TopicList", "it lists only the topics that the user may see"),
    ("ConsumerGroupList", "it lists only the consumer groups that the user may see"),
    ("VirtualHostList", "it lists only the virtual hosts that the user may see"),
];

/// Returns an encoded request for `method` that touches the key `secret`, or the lease 7 to which that
/// key is attached. Locks and campaigns have the lease 8, which no request revokes.
fn message(method: &str) -> Vec<u8> {
    let key = || "secret".into();
    let put = || pb::PutRequest { key: key(), ..Default::default() };
    match method {
        "Range" | "RangeStream" => pb::RangeRequest { key: key(), ..Default::default() }.encode_to_vec(),
        "Put" => put().encode_to_vec(),
        "DeleteRange" => pb::DeleteRangeRequest { key: key(), ..Default::default() }.encode_to_vec(),
        "Txn" => {
            let put = pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put())) };
            pb::TxnRequest { failure: vec![put], ..Default::default() }.encode_to_vec()
        }
        "TransactionCommit" => {
            let put = pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put())) };
            let part = quorate::TransactionPart { failure: vec![put], ..Default::default() };
            quorate::TransactionCommitRequest { parts: vec![part], ..Default::default() }.encode_to_vec()
        }
        "Watch" => {
            let create = pb::WatchCreateRequest { key: key(), ..Default::default() };
            let create = pb::watch_request::RequestUnion::CreateRequest(create);
            pb::WatchRequest { request_union: Some(create) }.encode_to_vec()
        }
        "LeaseRevoke" => pb::LeaseRevokeRequest { id: 7 }.encode_to_vec(),
        "LeaseKeepAlive" => pb::LeaseKeepAliveRequest { id: 7 }.encode_to_vec(),
        "LeaseTimeToLive" => pb::LeaseTimeToLiveRequest { id: 7, keys: true }.encode_to_vec(),
        "Lock" => lockpb::LockRequest { name: key(), lease: 8 }.encode_to_vec(),
        "Unlock" => lockpb::UnlockRequest { key: key() }.encode_to_vec(),
        "Campaign" => {
            electionpb::CampaignRequest { name: "election".into(), lease: 8, value: key() }.encode_to_vec()
        }
        "Leader" | "Observe" => electionpb::LeaderRequest { name: "election".into() }.encode_to_vec(),
        "Proclaim" | "Resign" => {
            let leader = Some(electionpb::LeaderKey { key: key(), ..Default::default() });
            electionpb::ResignRequest { leader }.encode_to_vec()
        }
        "UserAdd" => pb::AuthUserAddRequest { name: "new".into(), ..Default::default() }.encode_to_vec(),
        _ => Vec::new(),
    }
}

fn status(headers: &HeaderMap) -> Option<Status> {
    Status::from_header_map(headers)
}

impl Single {
    /// Returns the text of the error that a call ends with; empty if it succeeds.
    fn call(&self, service: &str, method: &str, token: &str) -> String {
        let message = message(method);
        let length = u32::try_from(message.len()).expect("short").to_be_bytes();
        let body = [&[0][..], &length, &message].concat();
        let mut request = Request::post(format!("http://node/{service}/{method}"));
        request = request.header("content-type", "application/grpc");
        if !token.is_empty() {
            request = request.header("token", token);
        }
        let request = request.body(Body::from(body)).expect("a request");
        let mut routes = grpc::routes(&self.group());
        self.block_on(async {
            let response = routes.call(request).await.expect("infallible");
            if let Some(status) = status(response.headers()) {
                return status.message().to_owned();
            }
            let mut body = response.into_body();
            while let Ok(frame) = tokio::time::timeout(Duration::from_secs(20), body.frame()).await {
                let frame = frame.expect("a status").expect("a frame");
                if let Some(trailers) = frame.trailers_ref() {
                    let status = status(trailers).unwrap_or_else(|| Status::new(Code::Ok, ""));
                    return status.message().to_owned();
                }
                if method == "Observe" {
                    return String::new();
                }
                if method == "Watch" {
                    let data = frame.into_data().expect("data");
                    let answer = pb::WatchResponse::decode(&data[5..]).expect("an answer");
                    assert!(answer.created && answer.canceled != answer.cancel_reason.is_empty());
                    let reason = answer.cancel_reason;
                    return reason.split_once(" desc = ").map_or(reason.clone(), |(_, text)| text.to_owned());
                }
            }
            panic!("{service}/{method} is not answered")
        })
    }
}

fn is_listed(list: &[(&str, &str)], method: &str) -> bool {
    list.iter().any(|(listed, _)| *listed == method)
}

#[test]
fn every_rpc_refuses_who_may_not_call_it() {
    let ttl = Duration::from_secs(3);
    let single = Single::start(|config| config.auth_token_ttl = ttl);
    single.add_users();
    single.apply(Command::LeaseGrant { id: 7, ttl: 600 });
    single.apply(Command::LeaseGrant { id: 8, ttl: 600 });
    single.apply(Command::Put(Put { key: "secret".into(), lease: 7, ..Put::default() }));
    single.change(quorate_kv::AuthChange::Enable);

    let all = rpcs();
    assert!(all.len() > 45, "{all:?}");
    let user = single.token("u");
    for (service, method) in &all {
        let call = |token: &str| single.call(service, method, token);
        let is_for_all = is_listed(&FOR_ALL, method);
        let (nobody, forged) =
            if is_for_all { (call(""), call("")) } else { (call(""), call("abcdefghijklmnop.1")) };
        let denied = if method == "LogOut" { call(&single.token("u")) } else { call(&user) };
        if is_for_all {
            assert!(![EMPTY, INVALID, DENIED].contains(&&*nobody), "{service}/{method}: {nobody}");
            continue;
        }
        assert_eq!(nobody, EMPTY, "{service}/{method} by nobody");
        assert_eq!(forged, INVALID, "{service}/{method} with a forged token");
        match is_listed(&FOR_USERS, method) {
            true => assert_eq!(denied, "", "{service}/{method} by a user"),
            false => assert_eq!(denied, DENIED, "{service}/{method} by a user without the right"),
        }
    }
    std::thread::sleep(ttl);
    for (service, method) in all.iter().filter(|(_, method)| !is_listed(&FOR_ALL, method)) {
        assert_eq!(single.call(service, method, &user), INVALID, "{service}/{method} with an expired token");
    }
    // The same calls are not refused for root, so the refusals above were due to the caller's credentials,
    // not to the content of the requests.
    let root = single.token("root");
    for (service, method) in all.iter().filter(|(_, method)| method != "AuthDisable") {
        let token = if method == "LogOut" { &single.token("root") } else { &root };
        let answer = single.call(service, method, token);
        assert!(![EMPTY, INVALID, DENIED].contains(&&*answer), "{service}/{method} by root: {answer}");
    }
    single.node.shutdown();
}
