//! Tests that the common name in a client's certificate is taken as the client's user name, as in a genuine
//! etcd.
//!
//! The test looks for a genuine etcd in `$ETCD_BIN` and on PATH. If there is none, the answers are only
//! compared with those recorded from etcd 3.5.1.

use std::fmt::Write;

use quorate_api::proto::authpb;
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::v3lockpb::LockRequest;
use quorate_harness::cluster::bare;
use quorate_harness::raw::{self, Raw};
use quorate_harness::{etcd, run_async};
use quorate_tls::ClientSettings;
use tonic::Status;

use super::office::{Office, channel, exchange, secure};
use crate::common::free_ports;

const DENIED: &str = "etcdserver: permission denied";
const EMPTY: &str = "etcdserver: user name is empty";

/// The lease of all locks.
const LEASE: i64 = 1;

/// Each row has the common name of the client's certificate, the user whose token is sent, and the results of
/// five calls: a put of `a`, a put of `z`, a lock on `b…`, a watch on `a`, and a listing of all users.
/// `alice` may use `a` and `b…`.
const ANSWERS: [(&str, &str, [&str; 5]); 6] = [
    ("alice", "", ["ok", DENIED, "ok", "ok", DENIED]),
    ("bob", "", [DENIED, DENIED, DENIED, DENIED, "etcdserver: user name not found"]),
    ("root", "", ["ok"; 5]),
    // The token takes precedence over the certificate.
    ("alice", "root", ["ok"; 5]),
    ("root", "alice", ["ok", DENIED, "ok", "ok", DENIED]),
    ("root", "forged", ["etcdserver: invalid auth token"; 5]),
];

fn told<T>(answer: Result<T, Status>) -> String {
    answer.map_or_else(|status| status.message().to_owned(), |_| "ok".into())
}

/// Grants [`LEASE`], adds the users `root` and `alice`, and turns authentication on.
async fn declare(raw: &Raw) {
    raw.call(pb::LeaseGrantRequest { ttl: 600, id: LEASE }).await.expect("a lease");
    for (name, role) in [("root", "root"), ("alice", "r")] {
        let password = format!("{name}'s");
        let user = pb::AuthUserAddRequest { name: name.into(), password, ..Default::default() };
        raw.call(user).await.expect("a user");
        if role == "r" {
            raw.call(pb::AuthRoleAddRequest { name: role.into() }).await.expect("a role");
            let perm = Some(authpb::Permission { perm_type: 2, key: "a".into(), range_end: "c".into() });
            let grant = pb::AuthRoleGrantPermissionRequest { name: role.into(), perm };
            raw.call(grant).await.expect("a permission");
        }
        let grant = pb::AuthUserGrantRoleRequest { user: name.into(), role: role.into() };
        raw.call(grant).await.expect("a role");
    }
    raw.call(pb::AuthEnableRequest {}).await.expect("authentication");
}

async fn token(raw: &Raw, name: &str) -> String {
    if name.is_empty() || name == "forged" {
        return name.into();
    }
    let request = pb::AuthenticateRequest { name: name.into(), password: format!("{name}'s") };
    raw.call(request).await.expect("a token").token
}

/// Makes five calls with `token`, and returns their outcomes: put `a`, put `z`, take the lock `lock` (which
/// must be free), watch `a`, and list the users.
async fn calls(raw: &Raw, token: &str, lock: String) -> [String; 5] {
    let raw = raw.with_token(token);
    let put = |key: &str| raw::put(key, "");
    let watch = raw::create(pb::WatchCreateRequest { key: "a".into(), ..Default::default() });
    let watched = match raw.converse(&watch).await {
        Ok(mut answers) => match answers.next().await {
            Ok(answer) => answer.expect("an answer").cancel_reason,
            Err(status) => status.message().to_owned(),
        },
        Err(status) => status.message().to_owned(),
    };
    let watched =
        watched.rsplit(" desc = ").next().filter(|reason| !reason.is_empty()).unwrap_or("ok").into();
    [
        told(raw.call(put("a")).await),
        told(raw.call(put("z")).await),
        told(raw.call(LockRequest { name: lock.into(), lease: LEASE }).await),
        watched,
        told(raw.call(pb::AuthUserListRequest {}).await),
    ]
}

/// Puts `a` through the JSON gateway. Returns the whole answer.
async fn post(port: u16, settings: ClientSettings, token: &str) -> String {
    let settings = ClientSettings { protocols: &["http/1.1"], ..settings };
    let mut request =
        "POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Length: 14\r\n".to_owned();
    if !token.is_empty() {
        write!(request, "Authorization: {token}\r\n").expect("a string grows");
    }
    exchange(
        secure(port, settings).await.expect("a connection"),
        format!("{request}\r\n{{\"key\":\"YQ==\"}}").as_bytes(),
    )
    .await
}

/// Turns authentication on at a member, and checks the member's answers against [`ANSWERS`]. `names_users` is
/// true if the member takes a certificate's common name as the user name.
async fn check(office: &Office, port: u16, names_users: bool, is_genuine: bool, who: &str) {
    let alice = office.trusting(Some(&office.client("alice")));
    let first = raw::Raw::new(channel(port, alice.clone()).await.expect("a connection"));
    declare(&first).await;
    for (at, (name, token_of, due)) in ANSWERS.into_iter().enumerate() {
        let certificate = office.client(name);
        let raw = raw::Raw::new(channel(port, office.trusting(Some(&certificate))).await.expect("served"));
        let token = token(&raw, token_of).await;
        let due = if names_users || !token.is_empty() { due } else { [EMPTY; 5] };
        let mut got = calls(&raw, &token, format!("b{at}")).await;
        // etcd 3.5.1 reports "permission denied" for every refused watch, whatever the reason.
        if is_genuine && due[3] != "ok" && got[3] == DENIED {
            due[3].clone_into(&mut got[3]);
        }
        assert_eq!(got, due, "{who}: {name} with a token of {token_of:?}");
    }
    let root = token(&first, "root").await;
    let (nobody, named) = (post(port, alice.clone(), "").await, post(port, alice, &root).await);
    if names_users && is_genuine {
        let refusal = "CommonName of client sending a request against gateway will be ignored";
        assert!(nobody.contains(refusal) && named.contains(refusal), "{who}: {nobody} {named}");
    } else {
        assert!(nobody.starts_with("HTTP/1.1 400") && nobody.contains(EMPTY), "{who}: {nobody}");
        assert!(named.starts_with("HTTP/1.1 200"), "{who}: {named}");
    }
}

#[test]
fn a_certificate_names_the_user_as_in_etcd() {
    let office = Office::new();
    office.server();
    let files = [("cert-file", "server.pem"), ("key-file", "server.key"), ("trusted-ca-file", "ca.pem")];
    for names_users in [true, false] {
        let mut flags = office.flags(&files);
        flags.push(format!("--client-cert-auth={names_users}"));
        let port = free_ports(1);
        let _member = office.serve(port, &format!("https://127.0.0.1:{port}"), &flags);
        run_async(check(&office, port, names_users, false, "quorate"));
        for binary in etcd::find() {
            let port = free_ports(1);
            let url = format!("https://127.0.0.1:{port}");
            let _member = office.serve_by(bare(&binary), port, &url, &flags);
            run_async(check(&office, port, names_users, true, &binary.display().to_string()));
        }
    }
}
