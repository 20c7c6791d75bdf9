//! What etcd 3.5.1 answered to one sequence of requests, and what is answered here.
//!
//! Each line of `recorded.txt` is a request and its answer: the store's revision and what else the response says, or code and
//! text of the error. [`NEWER`] lists where a later release of etcd, which is followed, answers otherwise.

use std::fmt::Write;

use quorate_api::proto::{authpb, etcdserverpb as pb};
use tonic::{Request, Response, Status};

use super::{Auth, Kv, Single, put, with};
use crate::services;

const NOT_KNOWN: &str = "InvalidArgument etcdserver: user name is empty";
const DENIED: &str = "PermissionDenied etcdserver: permission denied";

/// Request, answer, reason.
const NEWER: [(&str, &str, &str); 23] = [
    ("grantperm bad range", "InvalidArgument etcdserver: invalid auth management", "3.6: it covers no key"),
    ("grantperm empty key", "InvalidArgument etcdserver: invalid auth management", "3.6: it covers no key"),
    (
        "revokeperm",
        "FailedPrecondition etcdserver: permission is not granted to the role",
        "as it was not granted",
    ),
    ("authstatus before", "14 off 11", "three changes fewer, likewise below"),
    ("authstatus no token", "14 on 11", "3.7: everybody may ask"),
    ("compact no token", NOT_KNOWN, "3.6.9: root only"),
    ("memberlist no token", NOT_KNOWN, "3.6.9: users only"),
    ("status no token", NOT_KNOWN, "3.6.9: users only"),
    ("alarm no token", NOT_KNOWN, "3.6.9: users only"),
    ("hashkv no token", NOT_KNOWN, "the error has its code"),
    ("grant lease no token", NOT_KNOWN, "3.6.9: users only"),
    (ONE_MORE, "16", "3.6.13: the scheme is understood"),
    ("u1 compact", DENIED, "3.6.9: root only"),
    ("u1 roleget own", "17 READWRITE:k/..k0 READ:ro", "without the range that covers no key"),
    ("u1 hashkv", DENIED, "the error has its code"),
    ("u1 ttl 555 keys", DENIED, "3.6: its keys are not readable"),
    ("u1 leases", DENIED, "3.6.9: likewise"),
    (
        "watch no token",
        "18 rpc error: code = InvalidArgument desc = etcdserver: user name is empty",
        "3.6: the reason is told",
    ),
    (
        "watch bad token",
        "18 rpc error: code = Unauthenticated desc = etcdserver: invalid auth token",
        "3.6: likewise",
    ),
    ("root roleget root", "18 READWRITE:..\0", "3.6: what the role permits"),
    ("root roleget r1", "18 READWRITE:k/..k0 READ:ro", "without the range that covers no key"),
    ("root authstatus", "18 on 14", ""),
    ("authstatus after", "18 off 15", ""),
];

/// The put that was refused then: from here on the store is one revision ahead of the recorded one.
const ONE_MORE: &str = "u1 put bearer authorization";

struct Replay<'a> {
    single: &'a Single,
    answers: Vec<(String, String)>,
}

impl Replay<'_> {
    fn auth(&self) -> Auth {
        self.single.auth()
    }

    fn kv(&self) -> Kv {
        self.single.kv()
    }

    /// Note an answer, as `describe` sums it up.
    fn note<T>(
        &mut self,
        label: &str,
        call: impl Future<Output = Result<Response<T>, Status>>,
        describe: impl FnOnce(T) -> String,
    ) {
        let answer = match self.single.block_on(call) {
            Ok(answer) => describe(answer.into_inner()),
            Err(status) => format!("{:?} {}", status.code(), status.message()),
        };
        self.answers.push((label.to_owned(), answer));
    }
}

/// Note an answer of which only the header counts.
macro_rules! note {
    ($replay:ident, $label:literal, $client:ident.$method:ident($request:expr)) => {{
        let mut client = $replay.$client();
        let call = client.$method($request);
        $replay.note($label, call, |answer| at(answer.header))
    }};
}

fn at(header: Option<pb::ResponseHeader>) -> String {
    header.expect("a header").revision.to_string()
}

fn user(name: &str, password: &str) -> pb::AuthUserAddRequest {
    pb::AuthUserAddRequest { name: name.into(), password: password.into(), ..Default::default() }
}

fn role(name: &str) -> pb::AuthRoleAddRequest {
    pb::AuthRoleAddRequest { name: name.into() }
}

fn grant(user: &str, role: &str) -> pb::AuthUserGrantRoleRequest {
    pb::AuthUserGrantRoleRequest { user: user.into(), role: role.into() }
}

fn revoke(name: &str, role: &str) -> pb::AuthUserRevokeRoleRequest {
    pb::AuthUserRevokeRoleRequest { name: name.into(), role: role.into() }
}

fn permit(role: &str, kind: i32, key: &str, end: &str) -> pb::AuthRoleGrantPermissionRequest {
    let perm =
        authpb::Permission { perm_type: kind, key: key.to_owned().into(), range_end: end.to_owned().into() };
    pb::AuthRoleGrantPermissionRequest { name: role.into(), perm: Some(perm) }
}

fn forbid(role: &str, key: &str, end: &str) -> pb::AuthRoleRevokePermissionRequest {
    let (key, range_end) = (key.to_owned().into(), end.to_owned().into());
    pb::AuthRoleRevokePermissionRequest { role: role.into(), key, range_end }
}

fn login(name: &str, password: &str) -> pb::AuthenticateRequest {
    pb::AuthenticateRequest { name: name.into(), password: password.into() }
}

fn range(key: &str, end: &str) -> pb::RangeRequest {
    let (key, range_end) = (key.to_owned().into(), end.to_owned().into());
    pb::RangeRequest { key, range_end, ..Default::default() }
}

fn counted(answer: pb::RangeResponse) -> String {
    let count = if answer.count > 0 { format!(" count {}", answer.count) } else { String::new() };
    at(answer.header) + &count
}

fn status(answer: pb::AuthStatusResponse) -> String {
    let state = if answer.enabled { "on" } else { "off" };
    format!("{} {state} {}", at(answer.header), answer.auth_revision)
}

fn permissions(answer: pb::AuthRoleGetResponse) -> String {
    let mut text = at(answer.header);
    for permission in answer.perm {
        let kind = ["READ", "WRITE", "READWRITE"][permission.perm_type as usize];
        let _ = write!(text, " {kind}:{}", String::from_utf8_lossy(&permission.key));
        if !permission.range_end.is_empty() {
            let _ = write!(text, "..{}", String::from_utf8_lossy(&permission.range_end));
        }
    }
    text
}

fn names(header: Option<pb::ResponseHeader>, names: &[String]) -> String {
    [&[at(header)], names].concat().join(" ")
}

/// Users and roles while authentication is off.
fn set_up(replay: &mut Replay<'_>) {
    let mut auth = replay.auth();
    replay.note("authstatus", auth.auth_status(pb::AuthStatusRequest {}), status);
    note!(replay, "authenticate disabled", auth.authenticate(login("root", "rpw")));
    note!(replay, "enable no root", auth.auth_enable(pb::AuthEnableRequest {}));
    note!(replay, "useradd empty", auth.user_add(user("", "x")));
    note!(replay, "useradd root", auth.user_add(user("root", "rpw")));
    note!(replay, "useradd dup", auth.user_add(user("root", "rpw")));
    note!(replay, "enable root no role", auth.auth_enable(pb::AuthEnableRequest {}));
    note!(replay, "grant root root (role missing)", auth.user_grant_role(grant("root", "root")));
    note!(replay, "grant missing role", auth.user_grant_role(grant("root", "none")));
    note!(replay, "grant missing user", auth.user_grant_role(grant("none", "root")));
    note!(replay, "roleadd root", auth.role_add(role("root")));
    note!(replay, "roleadd empty", auth.role_add(role("")));
    note!(replay, "roleadd r1", auth.role_add(role("r1")));
    note!(replay, "roleadd dup", auth.role_add(role("r1")));
    note!(replay, "grantperm", auth.role_grant_permission(permit("r1", 2, "k/", "k0")));
    let nothing = pb::AuthRoleGrantPermissionRequest { name: "r1".into(), perm: None };
    note!(replay, "grantperm nil", auth.role_grant_permission(nothing));
    note!(replay, "grantperm bad range", auth.role_grant_permission(permit("r1", 2, "k", "a")));
    note!(replay, "grantperm norole", auth.role_grant_permission(permit("none", 2, "k", "")));
    note!(replay, "grantperm read single", auth.role_grant_permission(permit("r1", 0, "ro", "")));
    note!(replay, "grantperm empty key", auth.role_grant_permission(permit("r1", 0, "", "")));
    note!(replay, "revokeperm missing", auth.role_revoke_permission(forbid("r1", "zz", "")));
    note!(replay, "revokeperm", auth.role_revoke_permission(forbid("r1", "", "")));
    note!(replay, "useradd u1", auth.user_add(user("u1", "p1")));
    let options = Some(authpb::UserAddOptions { no_password: true });
    note!(replay, "useradd nopw", auth.user_add(pb::AuthUserAddRequest { options, ..user("nopw", "") }));
    note!(replay, "useradd empty pw", auth.user_add(user("emptypw", "")));
    note!(replay, "grant u1", auth.user_grant_role(grant("u1", "r1")));
    note!(replay, "grant u1 dup", auth.user_grant_role(grant("u1", "r1")));
    note!(replay, "revoke not granted", auth.user_revoke_role(revoke("u1", "root")));
    replay.note("authstatus before", auth.auth_status(pb::AuthStatusRequest {}), status);
    note!(replay, "enable", auth.auth_enable(pb::AuthEnableRequest {}));
}

fn as_nobody(replay: &mut Replay<'_>) {
    let routes = || services::routes(replay.single.group());
    let mut cluster = pb::cluster_client::ClusterClient::new(routes());
    let mut maintenance = pb::maintenance_client::MaintenanceClient::new(routes());
    let mut lease = pb::lease_client::LeaseClient::new(routes());
    let mut auth = replay.auth();
    note!(replay, "enable again no token", auth.auth_enable(pb::AuthEnableRequest {}));
    replay.note("authstatus no token", auth.auth_status(pb::AuthStatusRequest {}), status);
    note!(replay, "range no token", kv.range(range("k/", "")));
    note!(replay, "put no token", kv.put(put("k/1")));
    note!(replay, "compact no token", kv.compact(pb::CompactionRequest { revision: 5, physical: false }));
    let list = cluster.member_list(pb::MemberListRequest { linearizable: false });
    replay.note("memberlist no token", list, |answer| at(answer.header));
    replay.note("status no token", maintenance.status(pb::StatusRequest {}), |_| "ok".into());
    replay.note("alarm no token", maintenance.alarm(pb::AlarmRequest::default()), |answer| at(answer.header));
    replay.note("hashkv no token", maintenance.hash_kv(pb::HashKvRequest { revision: 0 }), |a| at(a.header));
    let grant = lease.lease_grant(pb::LeaseGrantRequest { ttl: 10, id: 0 });
    replay.note("grant lease no token", grant, |answer| at(answer.header));
    note!(replay, "bad token", kv.range(with("abc", range("k/", ""))));
    note!(replay, "bad token2", kv.range(with("abcdefghijklmnop.1", range("k/", ""))));
    note!(replay, "authenticate bad", auth.authenticate(login("u1", "wrong")));
    note!(replay, "authenticate nouser", auth.authenticate(login("none", "p1")));
    note!(replay, "authenticate nopw", auth.authenticate(login("nopw", "x")));
}

/// The tokens of `root` and `u1`.
fn log_in(replay: &mut Replay<'_>) -> (String, String) {
    let mut tokens = Vec::new();
    let who = [
        ("authenticate emptypw user", "emptypw", ""),
        ("authenticate root", "root", "rpw"),
        ("authenticate u1", "u1", "p1"),
    ];
    for (label, name, password) in who {
        let mut auth = replay.auth();
        replay.note(label, auth.authenticate(login(name, password)), |answer| {
            let (letters, index) = answer.token.split_once('.').expect("two parts");
            assert!(letters.len() == 16 && index.parse::<u64>().is_ok(), "{}", answer.token);
            tokens.push(answer.token.clone());
            at(answer.header) + " token"
        });
    }
    (tokens.remove(1), tokens.remove(1))
}

fn as_user(replay: &mut Replay<'_>, root: &str, u1: &str) {
    let routes = || services::routes(replay.single.group());
    let mut maintenance = pb::maintenance_client::MaintenanceClient::new(routes());
    let mut lease = pb::lease_client::LeaseClient::new(routes());
    let (mut kv, mut auth) = (replay.kv(), replay.auth());
    let authorized = |value: String| {
        let mut request = Request::new(put("k/1"));
        request.metadata_mut().insert("authorization", value.parse().expect("text"));
        request
    };
    note!(replay, "u1 put k/1", kv.put(with(u1, put("k/1"))));
    note!(replay, "u1 put bearer authorization", kv.put(authorized(format!("Bearer {u1}"))));
    note!(replay, "u1 put authorization", kv.put(authorized(u1.to_owned())));
    note!(replay, "u1 put z", kv.put(with(u1, put("z"))));
    replay.note("u1 range k/", kv.range(with(u1, range("k/", "k0"))), counted);
    replay.note("u1 range k/..l", kv.range(with(u1, range("k/", "l"))), counted);
    replay.note("u1 range ro", kv.range(with(u1, range("ro", ""))), counted);
    note!(replay, "u1 put ro", kv.put(with(u1, put("ro"))));
    let compare = vec![pb::Compare { key: "z".into(), ..Default::default() }];
    note!(replay, "u1 txn cmp z", kv.txn(with(u1, pb::TxnRequest { compare, ..Default::default() })));
    let write = pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put("z"))) };
    let otherwise = pb::TxnRequest { failure: vec![write], ..Default::default() };
    note!(replay, "u1 txn failure branch z", kv.txn(with(u1, otherwise)));
    let compaction = pb::CompactionRequest { revision: 5, physical: false };
    note!(replay, "u1 compact", kv.compact(with(u1, compaction)));
    note!(replay, "u1 userlist", auth.user_list(with(u1, pb::AuthUserListRequest {})));
    let get = |name: &str| with(u1, pb::AuthUserGetRequest { name: name.into() });
    replay.note("u1 userget self", auth.user_get(get("u1")), |a| names(a.header, &a.roles));
    replay.note("u1 userget root", auth.user_get(get("root")), |a| names(a.header, &a.roles));
    let get = |role: &str| with(u1, pb::AuthRoleGetRequest { role: role.into() });
    replay.note("u1 roleget own", auth.role_get(get("r1")), permissions);
    replay.note("u1 roleget root", auth.role_get(get("root")), permissions);
    let hash = maintenance.hash_kv(with(u1, pb::HashKvRequest { revision: 0 }));
    replay.note("u1 hashkv", hash, |answer| at(answer.header));
    replay.note("u1 status", maintenance.status(with(u1, pb::StatusRequest {})), |_| "ok".into());
    let grant = lease.lease_grant(with(u1, pb::LeaseGrantRequest { ttl: 60, id: 555 }));
    replay.note("u1 lease grant", grant, |answer| at(answer.header));
    let leased = |key| pb::PutRequest { lease: 555, ..put(key) };
    note!(replay, "root put z lease 555", kv.put(with(root, leased("z"))));
    let revoke = lease.lease_revoke(with(u1, pb::LeaseRevokeRequest { id: 555 }));
    replay.note("u1 revoke 555", revoke, |answer| at(answer.header));
    note!(replay, "u1 put k/1 lease 555", kv.put(with(u1, leased("k/1"))));
    let ask = lease.lease_time_to_live(with(u1, pb::LeaseTimeToLiveRequest { id: 555, keys: true }));
    replay.note("u1 ttl 555 keys", ask, |answer| at(answer.header));
    let list = lease.lease_leases(with(u1, pb::LeaseLeasesRequest {}));
    replay.note("u1 leases", list, |answer| at(answer.header));
}

/// The first answer to a watch.
fn watches(replay: &mut Replay<'_>, u1: &str) {
    for (label, token, key) in [
        ("u1 watch k/", u1, "k/"),
        ("u1 watch z", u1, "z"),
        ("watch no token", "", "k/"),
        ("watch bad token", "abc", "k/"),
    ] {
        let mut client = pb::watch_client::WatchClient::new(services::routes(replay.single.group()));
        let create = pb::WatchCreateRequest { key: key.into(), ..Default::default() };
        let create = pb::watch_request::RequestUnion::CreateRequest(create);
        let requests = tokio_stream::once(pb::WatchRequest { request_union: Some(create) });
        let first = async {
            let answer = client.watch(with(token, requests)).await?.into_inner().message().await?;
            Ok(Response::new(answer.expect("an answer")))
        };
        replay.note(label, first, |answer| {
            let outcome = if answer.canceled { answer.cancel_reason } else { "created".into() };
            at(answer.header) + " " + &outcome
        });
    }
}

fn as_root(replay: &mut Replay<'_>, root: &str, u1: &str) {
    let (mut kv, mut auth) = (replay.kv(), replay.auth());
    let name = |name: &str| name.to_owned();
    note!(replay, "root useradd u2", auth.user_add(with(root, user("u2", "p2"))));
    replay.note("u1 range after auth rev bump", kv.range(with(u1, range("k/", "k0"))), counted);
    let delete = pb::AuthUserDeleteRequest { name: name("root") };
    note!(replay, "root userdel root", auth.user_delete(with(root, delete)));
    let delete = |role: &str| with(root, pb::AuthRoleDeleteRequest { role: role.into() });
    note!(replay, "root roledel root", auth.role_delete(delete("root")));
    note!(replay, "root revoke root", auth.user_revoke_role(with(root, revoke("root", "root"))));
    let password =
        pb::AuthUserChangePasswordRequest { name: name("u1"), password: name("p3"), ..Default::default() };
    note!(replay, "root changepw u1", auth.user_change_password(with(root, password)));
    note!(replay, "u1 range after pw change", kv.range(with(u1, range("k/", ""))));
    let get = |role: &str| with(root, pb::AuthRoleGetRequest { role: role.into() });
    replay.note("root roleget root", auth.role_get(get("root")), permissions);
    replay.note("root roleget r1", auth.role_get(get("r1")), permissions);
    let list = auth.role_list(with(root, pb::AuthRoleListRequest {}));
    replay.note("root rolelist", list, |answer| names(answer.header, &answer.roles));
    note!(replay, "root roledel r1", auth.role_delete(delete("r1")));
    let get = auth.user_get(with(root, pb::AuthUserGetRequest { name: name("u1") }));
    replay.note("root userget u1", get, |answer| names(answer.header, &answer.roles));
    replay.note("root authstatus", auth.auth_status(with(root, pb::AuthStatusRequest {})), status);
    note!(replay, "root disable", auth.auth_disable(with(root, pb::AuthDisableRequest {})));
    note!(replay, "disable again", auth.auth_disable(pb::AuthDisableRequest {}));
    replay.note("authstatus after", auth.auth_status(pb::AuthStatusRequest {}), status);
}

#[test]
fn answers_are_the_recorded_ones() {
    let single = Single::start(|_| {});
    // The recorded store was at this revision.
    while single.group().revision() < 14 {
        single.block_on(single.kv().put(put("z"))).expect("a put");
    }
    let mut replay = Replay { single: &single, answers: Vec::new() };
    set_up(&mut replay);
    as_nobody(&mut replay);
    let (root, u1) = log_in(&mut replay);
    as_user(&mut replay, &root, &u1);
    watches(&mut replay, &u1);
    as_root(&mut replay, &root, &u1);
    let mut ahead = 0;
    let mut expected = Vec::new();
    for line in include_str!("recorded.txt").lines() {
        let (label, answer) = line.split_once(": ").expect("an answer");
        let newer =
            NEWER.iter().find(|(changed, ..)| *changed == label).map(|(_, newer, _)| (*newer).to_owned());
        let (revision, rest) = answer.split_once(' ').unwrap_or((answer, ""));
        let shifted = revision.parse::<i64>().map(|revision| format!("{} {rest}", revision + ahead));
        let answer = newer.or(shifted.ok()).unwrap_or_else(|| answer.to_owned());
        expected.push((label.to_owned(), answer.trim_end().to_owned()));
        ahead = if label == ONE_MORE { 1 } else { ahead };
    }
    for (ours, theirs) in replay.answers.iter().zip(&expected) {
        assert_eq!(ours, theirs);
    }
    assert_eq!(replay.answers.len(), expected.len());
    single.node.shutdown();
}
