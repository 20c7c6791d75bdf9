//! A locked version survives the requests of a key with all rights, the operator's commands, a member whose
//! clock is a year ahead, and a backup and restore.

use std::io::{Read, Write};
use std::net::TcpStream;

use quorate_harness::s3::{Client, Request, Response};
use quorate_harness::{Cluster, TIMEOUT, wait_until};

use super::store::{BUCKET, INLINE_BYTES, Store, content};
use crate::common::program_a_year_ahead;

const VERSIONING: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

const LOCK: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>\
    <DefaultRetention><Mode>COMPLIANCE</Mode><Days>30</Days></DefaultRetention>\
    </Rule></ObjectLockConfiguration>";

const RULES: &str = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>\
    <Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration>\
    <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>\
    </Rule></LifecycleConfiguration>";

/// A bucket policy that allows unsigned requests. The test needs them, because the member with the wrong
/// clock rejects every signature as expired.
const POLICY: &str = r#"{"Statement": [
    {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::bucket/*"}]}"#;

const AHEAD: usize = 2;
const BYPASS: &str = "x-amz-bypass-governance-retention";

fn at<'a>(method: &'a str, path: &str) -> Request<'a> {
    Request::new(method, &format!("/{BUCKET}{path}"))
}

fn data() -> Vec<u8> {
    content("k", INLINE_BYTES + 1)
}

/// Sends a request to the first member, and returns the answer even if it is a refusal.
fn send(store: &Store, request: &Request) -> Response {
    let mut client = store.cluster.s3(0);
    store.roaming(0).retry(|_| match client.send(request) {
        Err(quorate_harness::s3::Failure::Refused(answer)) if answer.status < 500 => Ok(answer),
        result => result,
    })
}

fn succeeds(store: &Store, request: &Request) -> Response {
    let answer = send(store, request);
    assert!(answer.status < 300, "{request:?}: {answer:?}");
    answer
}

fn send_unsigned(store: &Store, line: &str, body: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", store.cluster.s3_port(AHEAD)))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let headers = format!("host: 127.0.0.1\r\nconnection: close\r\ncontent-length: {}", body.len());
    stream.write_all(format!("{line} HTTP/1.1\r\n{headers}\r\n\r\n{body}").as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}

fn assert_locked(store: &Store, version: &str) {
    let named = |method| at(method, "/a/k").query("versionId", version);
    let list = format!("<Delete><Object><Key>a/k</Key><VersionId>{version}</VersionId></Object></Delete>");
    let suspension = VERSIONING.replace("Enabled", "Suspended");
    for (request, code) in [
        (named("DELETE").header(BYPASS, "true"), "AccessDenied"),
        (at("POST", "").query("delete", "").header(BYPASS, "true").body(list.as_bytes()), "AccessDenied"),
        (named("PUT").query("retention", "").header(BYPASS, "true").body(b"<Retention/>"), "AccessDenied"),
        (at("PUT", "").query("versioning", "").body(suspension.as_bytes()), "InvalidBucketState"),
        (at("DELETE", ""), "BucketNotEmpty"),
    ] {
        assert_eq!(send(store, &request).element("Code").as_deref(), Some(code), "{request:?}");
    }
    assert!(succeeds(store, &named("GET")).body == data());
}

#[test]
fn a_locked_version_survives_everything() {
    let mut store = Store::start("raft");
    let Some(ahead) = program_a_year_ahead(store.cluster.home()) else { return };
    store.cluster.stop(AHEAD);
    store.cluster.set_binary(AHEAD, &ahead);
    store.cluster.restart(AHEAD);
    for (setting, text) in [("versioning", VERSIONING), ("object-lock", LOCK), ("policy", POLICY)] {
        succeeds(&store, &at("PUT", "").query(setting, "").body(text.as_bytes()));
    }
    let written = succeeds(&store, &at("PUT", "/a/k").body(&data()));
    let version = written.header("x-amz-version-id").expect("a version");
    for (method, query, body) in [("DELETE", "", ""), ("PUT", "&retention", "<Retention/>")] {
        let ask =
            || send_unsigned(&store, &format!("{method} /{BUCKET}/a/k?versionId={version}{query}"), body);
        wait_until!(ask().is_ok_and(|answer| answer.contains("object lock")), TIMEOUT, "{:?}", ask());
    }
    store.cluster.ok(AHEAD, &["files", "rename", BUCKET, "a/", "b/"]);
    let steps = br#"[{"op": "put", "key": "a/k", "data": ""}, {"op": "delete", "key": "a/k"}]"#;
    succeeds(&store, &at("POST", "").query("transaction", "").body(steps));
    succeeds(&store, &at("PUT", "").query("lifecycle", "").body(RULES.as_bytes()));
    for command in ["sweep", "sweep", "sweep", "scrub", "bucket quota bucket 1"] {
        store.cluster.ok(AHEAD, &Vec::from_iter(["files"].into_iter().chain(command.split(' '))));
    }
    let folder = store.cluster.home().join("backup");
    let folder = folder.to_str().expect("a path");
    store.cluster.ok(0, &["backup", folder]);
    for words in [
        ["files", "bucket", "delete", BUCKET, "--force"].as_slice(),
        &["keyspace", "delete", "bucket/bucket", "--force"],
        &["restore", folder, "--only", BUCKET],
    ] {
        let output = store.cluster.run(&[AHEAD], words);
        assert_eq!(output.status.code(), Some(1), "{words:?}: {output:?}");
    }
    assert_locked(&store, version);

    // The bucket is restored although it is above its quota.
    let restored = Store { cluster: Cluster::start(Store::setup(1, "raft")) };
    restored.cluster.ok(0, &["restore", folder]);
    assert_locked(&restored, version);
    assert_eq!(
        send(&restored, &at("PUT", "/more").body(b"x")).element("Code").as_deref(),
        Some("QuotaExceeded")
    );
    assert_eq!(
        send(&restored, &at("GET", "").query("object-lock", "")).element("Days").as_deref(),
        Some("30")
    );
}

#[test]
fn a_key_that_may_only_write_weakens_no_lock() {
    const SECRET: &str = "the-secret-of-the-writer";
    let store = Store::of(Cluster::start(Store::setup(1, "raft")));
    let words = ["files", "key", "create", "writer", "--write", BUCKET, "--id", "WRITER", "--secret", SECRET];
    store.cluster.ok(0, &words);
    let mut writer = Client::new(store.cluster.s3_port(0), "WRITER", SECRET);
    let mut status = |request: &Request| match writer.send(request) {
        Ok(answer) => Some(answer.status),
        Err(failure) => failure.status(),
    };
    let hundred_years = LOCK.replace("<Days>30</Days>", "<Years>100</Years>");
    for (setting, text) in [("versioning", VERSIONING), ("object-lock", hundred_years.as_str())] {
        succeeds(&store, &at("PUT", "").query(setting, "").body(text.as_bytes()));
    }
    let hold = |text: &'static str| at("PUT", "/k").query("legal-hold", "").body(text.as_bytes());
    let locked = |request: Request<'static>, mode, year: u32| {
        request
            .header("x-amz-object-lock-mode", mode)
            .header("x-amz-object-lock-retain-until-date", &format!("{year}-01-01T00:00:00Z"))
    };
    assert_eq!(status(&locked(at("PUT", "/k"), "COMPLIANCE", 3000)), Some(200));
    assert_eq!(status(&hold("<LegalHold><Status>ON</Status></LegalHold>")), Some(200));

    let weakening = [
        hold("<LegalHold><Status>OFF</Status></LegalHold>"),
        locked(at("PUT", "/short"), "COMPLIANCE", 2100),
        locked(at("PUT", "/mild"), "GOVERNANCE", 3000),
        locked(at("PUT", "/copy").header("x-amz-copy-source", "bucket/k"), "COMPLIANCE", 2100),
        locked(at("POST", "/parts").query("uploads", ""), "COMPLIANCE", 2100),
    ];
    assert_eq!(weakening.each_ref().map(&mut status), [Some(403); 5]);
    weakening.iter().for_each(|request| _ = succeeds(&store, request));
    let policy = r#"{"Statement": [{"Effect": "Allow", "Principal": {"AWS": "WRITER"},
        "Action": ["s3:PutObjectLegalHold", "s3:PutObjectRetention"], "Resource": "arn:aws:s3:::bucket/*"}]}"#;
    succeeds(&store, &at("PUT", "").query("policy", "").body(policy.as_bytes()));
    assert_eq!(weakening.each_ref().map(&mut status), [Some(200); 5]);
}
