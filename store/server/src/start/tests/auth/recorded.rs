//! Compares Quorate's answers to a sequence of requests with the recorded answers of etcd 3.5.1.
//!
//! Each line of `recorded.txt` is a request and its answer. The answer is either the store's revision and a
//! summary of the response, or the code and text of the error. [`NEWER`] lists the requests that a later
//! release of etcd answers differently. Quorate follows the later release.

use std::fmt::Write;

use axum::Router;
use quorate_api::proto::{authpb, etcdserverpb as pb};
use quorate_client::Raw;
use tonic::Status;

use super::{Single, put};

const NOT_KNOWN: &str = "InvalidArgument etcdserver: user name is empty";
const DENIED: &str = "PermissionDenied etcdserver: permission denied";

/// The answers that differ from the recorded answers of etcd 3.5.1, as (request, answer, reason).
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

/// The label of a put that etcd 3.5.1 refused and Quorate accepts. After this put, Quorate's revision is one
/// higher than the revision in the recording.
const ONE_MORE: &str = "u1 put bearer authorization";

struct Replay<'a> {
    single: &'a Single,
    answers: Vec<(String, String)>,
}

impl Replay<'_> {
    /// Runs a call, and records its answer under `label`. `describe` summarizes a successful response.
    fn note<T>(
        &mut self,
        label: &str,
        call: impl Future<Output = Result<T, Status>>,
        describe: impl FnOnce(T) -> String,
    ) {
        let answer = match self.single.block_on(call) {
            Ok(answer) => describe(answer),
            Err(status) => format!("{:?} {}", status.code(), status.message()),
        };
        self.answers.push((label.to_owned(), answer));
    }
}

/// Runs a call and records its answer under a label. Of a successful response, only the header is recorded.
macro_rules! note {
    ($replay:ident, $label:literal, $call:expr) => {
        $replay.note($label, $call, |answer| at(answer.header))
    };
}

type Client = Raw<Router>;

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

/// Sets up users and roles while authentication is off.
fn set_up(replay: &mut Replay<'_>, nobody: &Client) {
    replay.note("authstatus", nobody.call(pb::AuthStatusRequest {}), status);
    note!(replay, "authenticate disabled", nobody.call(login("root", "rpw")));
    note!(replay, "enable no root", nobody.call(pb::AuthEnableRequest {}));
    note!(replay, "useradd empty", nobody.call(user("", "x")));
    note!(replay, "useradd root", nobody.call(user("root", "rpw")));
    note!(replay, "useradd dup", nobody.call(user("root", "rpw")));
    note!(replay, "enable root no role", nobody.call(pb::AuthEnableRequest {}));
    note!(replay, "grant root root (role missing)", nobody.call(grant("root", "root")));
    note!(replay, "grant missing role", nobody.call(grant("root", "none")));
    note!(replay, "grant missing user", nobody.call(grant("none", "root")));
    note!(replay, "roleadd root", nobody.call(role("root")));
    note!(replay, "roleadd empty", nobody.call(role("")));
    note!(replay, "roleadd r1", nobody.call(role("r1")));
    note!(replay, "roleadd dup", nobody.call(role("r1")));
    note!(replay, "grantperm", nobody.call(permit("r1", 2, "k/", "k0")));
    let nothing = pb::AuthRoleGrantPermissionRequest { name: "r1".into(), perm: None };
    note!(replay, "grantperm nil", nobody.call(nothing));
    note!(replay, "grantperm bad range", nobody.call(permit("r1", 2, "k", "a")));
    note!(replay, "grantperm norole", nobody.call(permit("none", 2, "k", "")));
    note!(replay, "grantperm read single", nobody.call(permit("r1", 0, "ro", "")));
    note!(replay, "grantperm empty key", nobody.call(permit("r1", 0, "", "")));
    note!(replay, "revokeperm missing", nobody.call(forbid("r1", "zz", "")));
    note!(replay, "revokeperm", nobody.call(forbid("r1", "", "")));
    note!(replay, "useradd u1", nobody.call(user("u1", "p1")));
    let options = Some(authpb::UserAddOptions { no_password: true });
    note!(replay, "useradd nopw", nobody.call(pb::AuthUserAddRequest { options, ..user("nopw", "") }));
    note!(replay, "useradd empty pw", nobody.call(user("emptypw", "")));
    note!(replay, "grant u1", nobody.call(grant("u1", "r1")));
    note!(replay, "grant u1 dup", nobody.call(grant("u1", "r1")));
    note!(replay, "revoke not granted", nobody.call(revoke("u1", "root")));
    replay.note("authstatus before", nobody.call(pb::AuthStatusRequest {}), status);
    note!(replay, "enable", nobody.call(pb::AuthEnableRequest {}));
}

fn as_nobody(replay: &mut Replay<'_>, nobody: &Client) {
    note!(replay, "enable again no token", nobody.call(pb::AuthEnableRequest {}));
    replay.note("authstatus no token", nobody.call(pb::AuthStatusRequest {}), status);
    note!(replay, "range no token", nobody.call(range("k/", "")));
    note!(replay, "put no token", nobody.call(put("k/1")));
    note!(replay, "compact no token", nobody.call(pb::CompactionRequest { revision: 5, physical: false }));
    note!(replay, "memberlist no token", nobody.call(pb::MemberListRequest { linearizable: false }));
    replay.note("status no token", nobody.call(pb::StatusRequest {}), |_| "ok".into());
    replay.note("alarm no token", nobody.call(pb::AlarmRequest::default()), |answer| at(answer.header));
    replay.note("hashkv no token", nobody.call(pb::HashKvRequest { revision: 0 }), |a| at(a.header));
    note!(replay, "grant lease no token", nobody.call(pb::LeaseGrantRequest { ttl: 10, id: 0 }));
    note!(replay, "bad token", nobody.with_token("abc").call(range("k/", "")));
    note!(replay, "bad token2", nobody.with_token("abcdefghijklmnop.1").call(range("k/", "")));
    note!(replay, "authenticate bad", nobody.call(login("u1", "wrong")));
    note!(replay, "authenticate nouser", nobody.call(login("none", "p1")));
    note!(replay, "authenticate nopw", nobody.call(login("nopw", "x")));
}

/// Logs in as three users and records the answers. Returns the tokens of the users `root` and `u1`.
fn log_in(replay: &mut Replay<'_>, nobody: &Client) -> (String, String) {
    let mut tokens = Vec::new();
    let who = [
        ("authenticate emptypw user", "emptypw", ""),
        ("authenticate root", "root", "rpw"),
        ("authenticate u1", "u1", "p1"),
    ];
    for (label, name, password) in who {
        replay.note(label, nobody.call(login(name, password)), |answer| {
            // Unlike etcd's tokens, these have the time of the login after their 16 letters.
            let (date, index) = answer.token[16..].split_once('.').expect("two parts");
            assert!(date.parse::<u64>().is_ok() && index.parse::<u64>().is_ok(), "{}", answer.token);
            tokens.push(answer.token.clone());
            at(answer.header) + " token"
        });
    }
    (tokens.remove(1), tokens.remove(1))
}

fn as_user(replay: &mut Replay<'_>, nobody: &Client, root: &Client, u1: &str) {
    let authorized = |value: &str| nobody.with("authorization", value).call(put("k/1"));
    let (token, u1) = (u1, nobody.with_token(u1));
    note!(replay, "u1 put k/1", u1.call(put("k/1")));
    note!(replay, "u1 put bearer authorization", authorized(&format!("Bearer {token}")));
    note!(replay, "u1 put authorization", authorized(token));
    note!(replay, "u1 put z", u1.call(put("z")));
    replay.note("u1 range k/", u1.call(range("k/", "k0")), counted);
    replay.note("u1 range k/..l", u1.call(range("k/", "l")), counted);
    replay.note("u1 range ro", u1.call(range("ro", "")), counted);
    note!(replay, "u1 put ro", u1.call(put("ro")));
    let compare = vec![pb::Compare { key: "z".into(), ..Default::default() }];
    note!(replay, "u1 txn cmp z", u1.call(pb::TxnRequest { compare, ..Default::default() }));
    let write = pb::RequestOp { request: Some(pb::request_op::Request::RequestPut(put("z"))) };
    let otherwise = pb::TxnRequest { failure: vec![write], ..Default::default() };
    note!(replay, "u1 txn failure branch z", u1.call(otherwise));
    let compaction = pb::CompactionRequest { revision: 5, physical: false };
    note!(replay, "u1 compact", u1.call(compaction));
    note!(replay, "u1 userlist", u1.call(pb::AuthUserListRequest {}));
    let get = |name: &str| u1.call(pb::AuthUserGetRequest { name: name.into() });
    replay.note("u1 userget self", get("u1"), |a| names(a.header, &a.roles));
    replay.note("u1 userget root", get("root"), |a| names(a.header, &a.roles));
    let get = |role: &str| u1.call(pb::AuthRoleGetRequest { role: role.into() });
    replay.note("u1 roleget own", get("r1"), permissions);
    replay.note("u1 roleget root", get("root"), permissions);
    note!(replay, "u1 hashkv", u1.call(pb::HashKvRequest { revision: 0 }));
    replay.note("u1 status", u1.call(pb::StatusRequest {}), |_| "ok".into());
    note!(replay, "u1 lease grant", u1.call(pb::LeaseGrantRequest { ttl: 60, id: 555 }));
    let leased = |key| pb::PutRequest { lease: 555, ..put(key) };
    note!(replay, "root put z lease 555", root.call(leased("z")));
    note!(replay, "u1 revoke 555", u1.call(pb::LeaseRevokeRequest { id: 555 }));
    note!(replay, "u1 put k/1 lease 555", u1.call(leased("k/1")));
    note!(replay, "u1 ttl 555 keys", u1.call(pb::LeaseTimeToLiveRequest { id: 555, keys: true }));
    note!(replay, "u1 leases", u1.call(pb::LeaseLeasesRequest {}));
}

/// Creates watches with the token `u1`, no token and a bad token, and records the first answer to each.
fn watches(replay: &mut Replay<'_>, nobody: &Client, u1: &str) {
    for (label, token, key) in [
        ("u1 watch k/", u1, "k/"),
        ("u1 watch z", u1, "z"),
        ("watch no token", "", "k/"),
        ("watch bad token", "abc", "k/"),
    ] {
        let create = pb::WatchCreateRequest { key: key.into(), ..Default::default() };
        let create = pb::watch_request::RequestUnion::CreateRequest(create);
        let request = pb::WatchRequest { request_union: Some(create) };
        let first = async {
            Ok(nobody.with_token(token).converse(&request).await?.next().await?.expect("an answer"))
        };
        replay.note(label, first, |answer| {
            let outcome = if answer.canceled { answer.cancel_reason } else { "created".into() };
            at(answer.header) + " " + &outcome
        });
    }
}

fn as_root(replay: &mut Replay<'_>, nobody: &Client, root: &Client, u1: &Client) {
    let name = |name: &str| name.to_owned();
    note!(replay, "root useradd u2", root.call(user("u2", "p2")));
    replay.note("u1 range after auth rev bump", u1.call(range("k/", "k0")), counted);
    let delete = pb::AuthUserDeleteRequest { name: name("root") };
    note!(replay, "root userdel root", root.call(delete));
    let delete = |role: &str| root.call(pb::AuthRoleDeleteRequest { role: role.into() });
    note!(replay, "root roledel root", delete("root"));
    note!(replay, "root revoke root", root.call(revoke("root", "root")));
    let password =
        pb::AuthUserChangePasswordRequest { name: name("u1"), password: name("p3"), ..Default::default() };
    note!(replay, "root changepw u1", root.call(password));
    note!(replay, "u1 range after pw change", u1.call(range("k/", "")));
    let get = |role: &str| root.call(pb::AuthRoleGetRequest { role: role.into() });
    replay.note("root roleget root", get("root"), permissions);
    replay.note("root roleget r1", get("r1"), permissions);
    let list = root.call(pb::AuthRoleListRequest {});
    replay.note("root rolelist", list, |answer| names(answer.header, &answer.roles));
    note!(replay, "root roledel r1", delete("r1"));
    let get = root.call(pb::AuthUserGetRequest { name: name("u1") });
    replay.note("root userget u1", get, |answer| names(answer.header, &answer.roles));
    replay.note("root authstatus", root.call(pb::AuthStatusRequest {}), status);
    note!(replay, "root disable", root.call(pb::AuthDisableRequest {}));
    note!(replay, "disable again", nobody.call(pb::AuthDisableRequest {}));
    replay.note("authstatus after", nobody.call(pb::AuthStatusRequest {}), status);
}

#[test]
fn answers_are_the_recorded_ones() {
    let single = Single::start(|_| {});
    // Advance the store to revision 14, where etcd's store was when the recording began.
    while single.group().revision() < 14 {
        single.block_on(single.client().call(put("z"))).expect("a put");
    }
    let mut replay = Replay { single: &single, answers: Vec::new() };
    let nobody = single.client();
    set_up(&mut replay, &nobody);
    as_nobody(&mut replay, &nobody);
    let (root, u1) = log_in(&mut replay, &nobody);
    let root = nobody.with_token(&root);
    as_user(&mut replay, &nobody, &root, &u1);
    watches(&mut replay, &nobody, &u1);
    as_root(&mut replay, &nobody, &root, &nobody.with_token(&u1));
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
