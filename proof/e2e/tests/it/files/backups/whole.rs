//! Backs up a whole cluster while clients write, with TLS and authentication on, and restores all its data.

use std::os::unix::fs::PermissionsExt;
use std::process::Output;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use quorate_harness::s3::{Client, KEY_ID, Request, SECRET, elements};
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};
use serde_json::{Value, json};

use super::{json, said, text};
use crate::common::free_ports;
use crate::files::store::{BLOCK_BYTES, INLINE_BYTES, SetOnDrop, Store, content};
use crate::tls::office::Office;

const ROOT: &str = "--user=root:secret";
const TENANT: [&str; 2] = ["--keyspace=own-users", "--user=root:other"];
const KEYSPACES: [&str; 4] = ["default", "plain", "empty", "own-users"];

const LIFECYCLE: &str = "<LifecycleConfiguration><Rule><ID>old</ID><Filter><Prefix>tmp/</Prefix></Filter>\
    <Status>Enabled</Status><Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>";

/// A cluster whose clients and peers use TLS.
struct Secure {
    store: Store,
    authority: String,
}

impl Secure {
    fn start(office: &Office, members: usize) -> Secure {
        let mut setup =
            Setup { client_scheme: "https", peer_scheme: "https", ..Store::setup(members, "raft") };
        setup.flags.push("--bcrypt-cost=4".into());
        setup.flags.extend(office.flags(&[
            ("cert-file", "server.pem"),
            ("key-file", "server.key"),
            ("peer-cert-file", "server.pem"),
            ("peer-key-file", "server.key"),
            ("peer-trusted-ca-file", "ca.pem"),
        ]));
        let authority = office.flags(&[("cacert", "ca.pem")]).remove(0);
        Secure { store: Store { cluster: Cluster::start(setup) }, authority }
    }

    fn run(&self, at: usize, words: &[&str]) -> Output {
        self.store.cluster.run(&[at], &[words, &[&self.authority, "--command-timeout=30s"]].concat())
    }

    fn ok(&self, words: &[&str]) -> String {
        let output = self.run(0, words);
        assert!(output.status.success(), "{words:?}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    }

    fn s3(&self) -> Client {
        self.store.cluster.s3(0)
    }
}

fn send(s3: &mut Client, request: Request) -> String {
    s3.send(&request).unwrap_or_else(|failure| panic!("{request:?}: {failure}")).text()
}

fn fill_keyspaces(cluster: &Secure, port: u16) {
    wait_until!(cluster.run(0, &["replicas", "5"]).status.success(), TIMEOUT, "the level stays below 6");
    cluster.ok(&[
        "keyspace",
        "create",
        "plain",
        &format!("--port={port}"),
        "--quota=9000000",
        "--replicas=2",
    ]);
    cluster.ok(&["keyspace", "create", "empty", "--writes-per-second=7"]);
    // This keyspace has one replica, so the other members have to relay its calls.
    cluster.ok(&["keyspace", "create", "own-users", "--replicas=1"]);
    for keyspace in ["default", "plain", "own-users"] {
        let ok = |words: &[&str]| cluster.ok(&[words, &["--keyspace", keyspace]].concat());
        ok(&["put", "a", "first"]);
        ok(&["put", "a", keyspace]);
        let granted = ok(&["lease", "grant", "3600"]);
        ok(&["put", "leased", "x", "--lease", granted.split(' ').nth(1).expect("an id")]);
    }
    cluster.ok(&["user", "add", "root:other", TENANT[0]]);
    cluster.ok(&["auth", "enable", TENANT[0]]);
    cluster.ok(&["user", "add", "root:secret"]);
    cluster.ok(&["user", "add", "alice:secret"]);
    cluster.ok(&["auth", "enable"]);
}

fn fill_buckets(cluster: &Secure) {
    cluster.ok(&["files", "key", "create", "tests", "--admin=*", "--id", KEY_ID, "--secret", SECRET, ROOT]);
    for bucket in ["rich", "busy", "void"] {
        cluster.ok(&["files", "bucket", "create", bucket, ROOT]);
    }
    let s3 = &mut cluster.s3();
    s3.put("rich", "versioned", b"the null version").expect("a put");
    let enabled = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    send(s3, Request::new("PUT", "/rich").query("versioning", "").body(enabled));
    send(s3, Request::new("PUT", "/rich").query("lifecycle", "").body(LIFECYCLE.as_bytes()));
    let sizes = [0, 5, 3000, INLINE_BYTES + 1, 2 * BLOCK_BYTES + 7];
    for (key, size) in ["dir", "dir/x", "a//b", "gone", "ü &<"].into_iter().zip(sizes) {
        let body = content(key, size);
        let put = Request::new("PUT", &format!("/rich/{key}")).header("content-type", "text/x-test");
        send(s3, put.header("x-amz-meta-colour", "red").header("x-amz-tagging", "a=b").body(&body));
        s3.put("rich", "versioned", &body).expect("a put");
    }
    s3.delete("rich", "gone").expect("a marker");
    send(s3, Request::new("PUT", "/rich/copy").header("x-amz-copy-source", "/rich/versioned"));
    let id =
        elements(&send(s3, Request::new("POST", "/rich/parts").query("uploads", "")), "UploadId").remove(0);
    let mut list = String::new();
    for (number, size) in [("1", 5 * BLOCK_BYTES), ("2", 10)] {
        let body = content(number, size);
        let put = Request::new("PUT", "/rich/parts").query("uploadId", &id).query("partNumber", number);
        let part = s3.send(&put.body(&body)).expect("a part");
        list += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{}</ETag></Part>", part.etag());
    }
    let list = format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>");
    send(s3, Request::new("POST", "/rich/parts").query("uploadId", &id).body(list.as_bytes()));
    let statement = json!({"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::rich/*"});
    let policy = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    send(s3, Request::new("PUT", "/rich").query("policy", "").body(policy.as_bytes()));
}

/// Describes everything that clients can see of a bucket's versions.
fn describe_versions(s3: &mut Client, bucket: &str) -> Vec<String> {
    let listing = send(s3, Request::new("GET", &format!("/{bucket}")).query("versions", ""));
    let mut lines = Vec::new();
    for version in listing.split("<Version>").skip(1) {
        let [key, id] = ["Key", "VersionId"].map(|name| elements(version, name).remove(0));
        let get = Request::new("GET", &format!("/{bucket}/{key}")).query("versionId", &id);
        let mut object = s3.send(&get).expect("a version");
        object.headers.retain(|(name, _)| !["date", "x-amz-request-id", "x-amz-id-2"].contains(&&**name));
        let tags = send(s3, get.query("tagging", ""));
        lines.push(format!("{key} {:?} {tags} {}", object.headers, quorate_checker::digest(&object.body)));
    }
    assert!(lines.len() == 13 && listing.contains("<DeleteMarker>"), "{listing}");
    lines.push(listing.replace(&format!("<Name>{bucket}</Name>"), ""));
    lines
}

/// Describes everything that clients can see of a cluster, apart from the bucket `busy`.
fn describe(cluster: &Secure) -> Vec<String> {
    let mut lines =
        vec![cluster.ok(&["replicas", ROOT]), cluster.ok(&["files", "key", "list", "-w=json", ROOT])];
    for keyspace in KEYSPACES {
        let user = if keyspace == "own-users" { TENANT[1] } else { ROOT };
        let ok = |words: &[&str]| cluster.ok(&[words, &["--keyspace", keyspace, user]].concat());
        let keys = json(&ok(&["get", "", "--prefix", "-w=json"]));
        lines.push(format!("{keyspace} {} {}", keys["header"]["revision"], keys["kvs"]));
        lines.extend([ok(&["lease", "list"]), ok(&["user", "list"]), ok(&["auth", "status"])]);
        lines.extend((keyspace != "empty").then(|| ok(&["get", "a", "--rev=2"])));
    }
    let listed = json(&cluster.ok(&["keyspace", "list", "-w=json", ROOT]));
    let settings = |it: &Value| {
        format!("{} {} {} {}", it["name"], it["port"], it["quota_bytes"], it["writes_per_second"])
    };
    lines.extend(listed["keyspaces"].as_array().expect("keyspaces").iter().map(settings));
    let s3 = &mut cluster.s3();
    lines.push(send(s3, Request::new("GET", "/")));
    lines.extend(
        ["versioning", "lifecycle", "policy"].map(|it| send(s3, Request::new("GET", "/rich").query(it, ""))),
    );
    lines.extend(describe_versions(s3, "rich"));
    lines
}

/// Writes in a loop until `is_enough` is set. Each iteration puts the object `z` and then `a`, with a size
/// that encodes the iteration's number.
fn write_rounds(mut s3: Client, acknowledged: &AtomicUsize, is_enough: &AtomicBool) {
    for round in (1..).take_while(|_| !is_enough.load(Ordering::SeqCst)) {
        for key in ["z", "a"] {
            let body = content(key, INLINE_BYTES + round);
            wait_until!(s3.put("busy", key, &body).is_ok(), TIMEOUT, "no put succeeds");
        }
        acknowledged.store(round, Ordering::SeqCst);
    }
}

fn check_one_moment(mut s3: Client, least: usize) {
    let [z, a] = ["z", "a"].map(|key| {
        let body = s3.get("busy", key).expect("an answer").expect("an object").body;
        assert!(body == content(key, body.len()), "{key} has other bytes");
        body.len() - INLINE_BYTES
    });
    assert!(a >= least && (z == a || z == a + 1), "rounds {z} and {a}, after round {least}");
}

/// Checks that new versions are listed before the restored ones, and that the bucket's policy is enforced.
fn check_that_it_goes_on(cluster: &Secure, bucket: &str) {
    let s3 = &mut cluster.s3();
    for body in ["new", "newer"] {
        s3.put(bucket, "versioned", body.as_bytes()).expect("a put");
    }
    let listing =
        send(s3, Request::new("GET", &format!("/{bucket}")).query("versions", "").query("prefix", "v"));
    let sizes = elements(&listing, "Size");
    assert!(sizes.len() == 8 && sizes[..2] == ["5", "3"], "{listing}");
    assert_eq!(s3.delete(bucket, "dir").expect_err("the policy denies it").status(), Some(403));
}

#[test]
fn a_backup_under_load_is_restored_into_three_members_and_into_one() {
    let office = Office::new();
    office.server();
    let folder = office.path("backups");
    let source = Secure::start(&office, 3);
    fill_keyspaces(&source, free_ports(1));
    fill_buckets(&source);
    let before = describe(&source);

    for (user, refusal) in
        [("--debug=false", "user name is empty"), ("--user=alice:secret", "permission denied")]
    {
        let output = source.run(0, &["backup", text(&folder), user]);
        assert!(said(&output).contains(refusal) && !folder.exists(), "{output:?}");
    }
    let acknowledged = &AtomicUsize::new(0);
    let is_enough = &AtomicBool::new(false);
    let least = std::thread::scope(|scope| {
        let _ends_the_writer = SetOnDrop(is_enough);
        let s3 = source.s3();
        scope.spawn(move || write_rounds(s3, acknowledged, is_enough));
        wait_until!(acknowledged.load(Ordering::SeqCst) > 2, TIMEOUT, "nothing is written");
        let through = |at| {
            let least = acknowledged.load(Ordering::SeqCst);
            let output = source.run(at, &["backup", text(&folder), ROOT]);
            assert!(output.status.success(), "{output:?}");
            least
        };
        [0, 1, 2].map(through)[2]
    });
    assert_eq!(folder.metadata().expect("a folder").permissions().mode() & 0o777, 0o700);
    assert!(source.ok(&["backup", "verify", text(&folder)]).contains("3 runs"));
    drop(source);

    for members in [3, 1] {
        let target = Secure::start(&office, members);
        let output = target.run(0, &["restore", text(&folder), "--keep-history"]);
        assert!(said(&output).contains("the same command goes on, as their root"), "{output:?}");
        for _ in 0..2 {
            let restored = target.ok(&["restore", text(&folder), "--keep-history", ROOT]);
            assert!(restored.contains("4 keyspaces and 3 buckets"));
        }
        assert_eq!(describe(&target), before);
        check_one_moment(target.s3(), least);
        let listed = json(&target.ok(&["keyspace", "show", "plain", "-w=json", ROOT]));
        assert_eq!(listed["keyspaces"][0]["replicas"].as_array().map(Vec::len), Some(members.min(2)));

        target.ok(&["restore", text(&folder), "--only=rich", "--as=second", ROOT]);
        assert_eq!(
            describe_versions(&mut target.s3(), "second"),
            describe_versions(&mut target.s3(), "rich")
        );
        ["rich", "second"].into_iter().for_each(|bucket| check_that_it_goes_on(&target, bucket));
        target.ok(&["restore", text(&folder), "--only=own-users", "--as=second", ROOT]);
        assert_eq!(target.ok(&["get", "a", "--keyspace=second", TENANT[1]]), "a\nown-users\n");
    }
}
