//! Tests snapshots in etcd's format. They carry data from one Quorate cluster to a new one, to a real etcd,
//! and back. The first tests cover keys and leases, the later ones users and alarms.
//!
//! The tests look for a real etcd in `$ETCD_BIN` and on PATH. If there is none, they print a note and pass.

use std::path::Path;

use etcd_client::{Client, PutOptions, Txn, TxnOp};
use quorate_api::proto::{authpb, etcdserverpb as pb};
use quorate_harness::Cluster;
use quorate_harness::etcd::{self, Etcd};
use quorate_harness::raw::{self, Raw};
use tonic::Status;

use crate::common::{setup, start};

const KEYS: usize = 10_000;

/// Writes every kind of data that a snapshot holds: several versions of a key, deletions, leases, and values
/// that span several pages of the snapshot file. Also compacts the history.
async fn fill(client: &mut Client) {
    client.lease_grant(1000, Some(etcd_client::LeaseGrantOptions::new().with_id(77))).await.expect("a lease");
    let leased = PutOptions::new().with_lease(77);
    client.put("leased", "x", Some(leased)).await.expect("put");
    for first in (0..KEYS).step_by(100) {
        let put = |number| TxnOp::put(format!("keys/{number:05}"), format!("value {number}"), None);
        let all: Vec<TxnOp> = (first..first + 100).map(put).collect();
        client.txn(Txn::new().and_then(all)).await.expect("txn");
    }
    for bytes in [0, 4000, 4096, 100_000, 1_000_000] {
        client.put("large", vec![b'x'; bytes], None).await.expect("put");
    }
    let deleted = client.delete("keys/00100", None).await.expect("delete");
    let revision = deleted.header().expect("a header").revision();
    client.put("keys/00100", "again", None).await.expect("put");
    client.delete("keys/00200", None).await.expect("delete");
    client.compact(revision, None).await.expect("compact");
    client.put("last", "x", None).await.expect("put");
}

/// Returns the result of [`raw::hash_kv`] and the lease ids. Both must be the same after a restore.
async fn content(endpoint: &str) -> (Option<(u32, i64, i64)>, Vec<i64>) {
    let mut client = Client::connect([endpoint], None).await.expect("a client");
    let leased = client.get("leased", None).await.expect("get");
    let leases = client.leases().await.expect("leases");
    let leases = leases.leases().iter().map(|lease| lease.id()).chain([leased.kvs()[0].lease()]).collect();
    // The hash covers all stored versions of keys, and their revisions.
    (raw::hash_kv(endpoint, 0).await, leases)
}

/// Starts a cluster from a snapshot, at its revision.
pub fn restored(members: usize, snapshot: &Path) -> Cluster {
    let mut cluster = Cluster::prepare(setup(members));
    for at in 0..members {
        let [first, again] = [(); 2].map(|()| cluster.restore(at, snapshot, &["--keep-history"]));
        assert!(first.status.success() && again.status.code() == Some(1), "{first:?} {again:?}");
        assert!(String::from_utf8_lossy(&again.stderr).contains("is not empty"), "{again:?}");
    }
    cluster.start_all();
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_restored_from_its_snapshot_and_moves_to_etcd_and_back() {
    let directory = tempfile::tempdir().expect("a directory");
    let (saved, back) = (directory.path().join("saved.db"), directory.path().join("back.db"));
    let old = start(1);
    let mut client = old.client(0).await;
    fill(&mut client).await;
    let due = content(&old.endpoint(0)).await;
    raw::save_snapshot(&old.endpoint(0), "", &saved).await.expect("a snapshot");

    let new = restored(3, &saved);
    for at in 0..3 {
        assert_eq!(content(&new.endpoint(at)).await, due, "member {at}");
    }
    new.client(1).await.put("more", "x", None).await.expect("it goes on");
    assert_eq!(new.agree().await.1, due.0.expect("a hash").1 + 1, "at the next revision");

    for binary in etcd::find() {
        let status = etcd::snapshot_tool(&binary).arg("status").arg(&saved).output().expect("it runs");
        assert!(status.status.success(), "{}: {status:?}", binary.display());
        let theirs = Etcd::start_restored(&binary, Some(&saved));
        assert_eq!(content(&theirs.endpoint()).await, due, "etcd {}", theirs.version);
        raw::save_snapshot(&theirs.endpoint(), "", &back).await.expect("a snapshot of etcd");
        let again = restored(1, &back);
        assert_eq!(content(&again.endpoint(0)).await, due, "back from etcd {}", theirs.version);
    }
}

const PASSWORDS: [(&str, &str); 4] = [("root", "secret"), ("u", "pass word"), ("empty", ""), ("keyed", "x")];

async fn log_in(raw: &Raw, name: &str, password: &str) -> Result<String, Status> {
    let request = pb::AuthenticateRequest { name: name.into(), password: password.into() };
    Ok(raw.call(request).await?.token)
}

/// Adds users with and without passwords, one of them with a role, raises an alarm, and turns authentication
/// on.
async fn declare(endpoint: &str) {
    let raw = raw::at(endpoint);
    for key in ["k/1", "z"] {
        raw.call(raw::put(key, "")).await.expect("a key");
    }
    for (name, password) in PASSWORDS {
        let no_password = name == "keyed";
        let user = pb::AuthUserAddRequest {
            name: name.into(),
            password: if no_password { "" } else { password }.into(),
            options: Some(authpb::UserAddOptions { no_password }),
            ..Default::default()
        };
        raw.call(user).await.expect("a user");
    }
    raw.call(pb::AuthRoleAddRequest { name: "r".into() }).await.expect("a role");
    for (perm_type, key, range_end) in [(2, "k/", "k0"), (0, "ro", ""), (1, "x", "\0")] {
        let perm = Some(authpb::Permission { perm_type, key: key.into(), range_end: range_end.into() });
        let grant = pb::AuthRoleGrantPermissionRequest { name: "r".into(), perm };
        raw.call(grant).await.expect("a permission");
    }
    for (user, role) in [("root", "root"), ("u", "r")] {
        let grant = pb::AuthUserGrantRoleRequest { user: user.into(), role: role.into() };
        raw.call(grant).await.expect("a role");
    }
    let alarm = pb::AlarmRequest { action: 1, member_id: 7, alarm: 1 };
    raw.call(alarm).await.expect("an alarm");
    raw.call(pb::AuthEnableRequest {}).await.expect("authentication");
}

/// Describes the users, the alarm, and the results of each user's requests once the alarm is cleared. The
/// auth revision is returned separately, because etcd 3.4 does not report it.
async fn access(endpoint: &str) -> (String, Option<u64>) {
    fn told<T: std::fmt::Debug>(answer: Result<T, Status>, what: impl Fn(T) -> String) -> String {
        match answer {
            Ok(answer) => what(answer),
            Err(status) => format!("{:?} {}", status.code(), status.message()),
        }
    }
    let raw = raw::at(endpoint);
    let root = log_in(&raw, "root", "secret").await.expect("root");
    let mut seen = vec![
        told(raw.with_token(&root).call(pb::AuthUserListRequest {}).await, |a| a.users.join(" ")),
        told(raw.with_token(&root).call(pb::AuthRoleGetRequest { role: "r".into() }).await, |answer| {
            format!("{:?}", answer.perm)
        }),
        told(raw.with_token(&root).call(pb::AlarmRequest::default()).await, |answer| {
            format!("{:?}", answer.alarms)
        }),
    ];
    let alarm = pb::AlarmRequest { action: 2, member_id: 7, alarm: 1 };
    raw.with_token(&root).call(alarm).await.expect("it is cleared");
    for (name, password) in PASSWORDS {
        let wrong = log_in(&raw, name, "wrong").await.expect_err("a wrong password");
        seen.push(format!("{name} is refused: {}", wrong.message()));
        let Ok(token) = log_in(&raw, name, password).await else { continue };
        for key in ["k/1", "ro", "z"] {
            let range = raw::range(key, "");
            let read = told(raw.with_token(&token).call(range).await, |answer| answer.count.to_string());
            let written = told(raw.with_token(&token).call(raw::put(key, "")).await, |_| "done".into());
            seen.push(format!("{name} {key}: {read}, {written}"));
        }
    }
    let status = raw.with_token(&root).call(pb::AuthStatusRequest {}).await;
    (seen.join("\n"), status.ok().map(|status| status.auth_revision))
}

/// Saves a snapshot as `root`.
async fn save(endpoint: &str, path: &Path) {
    let token = log_in(&raw::at(endpoint), "root", "secret").await.expect("a token");
    raw::save_snapshot(endpoint, &token, path).await.expect("a snapshot");
}

/// Asserts that two results of `access` are equal. Compares the auth revisions only if both servers report
/// one.
fn compare(got: &(String, Option<u64>), due: &(String, Option<u64>), what: &str) {
    assert_eq!(got.0, due.0, "{what}");
    assert!(got.1.is_none() || due.1.is_none() || got.1 == due.1, "{what}: auth revision {got:?}");
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn users_and_alarms_come_with_a_snapshot_to_etcd_and_back() {
        let directory = tempfile::tempdir().expect("a directory");
        let saved = directory.path().join("saved.db");

        let old = Cluster::start(setup(1).flag("--bcrypt-cost=4"));
        declare(&old.endpoint(0)).await;
        save(&old.endpoint(0), &saved).await;
        let due = access(&old.endpoint(0)).await;
        for told in ["empty keyed root u", "member_id: 7", "u z: PermissionDenied", "u k/1: 1, done"] {
            assert!(due.0.contains(told), "{told}: {}", due.0);
        }
        compare(&access(&restored(1, &saved).endpoint(0)).await, &due, "restored here");

        for binary in etcd::find() {
            let theirs = Etcd::start_restored(&binary, Some(&saved));
            compare(&access(&theirs.endpoint()).await, &due, &format!("restored by etcd {}", theirs.version));
            let theirs = Etcd::start(&binary);
            declare(&theirs.endpoint()).await;
            let back = directory.path().join("back.db");
            save(&theirs.endpoint(), &back).await;
            let due = access(&theirs.endpoint()).await;
            compare(
                &access(&restored(1, &back).endpoint(0)).await,
                &due,
                &format!("from etcd {}", theirs.version),
            );
        }
    }
}
