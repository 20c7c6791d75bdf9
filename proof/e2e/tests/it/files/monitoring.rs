//! Tests what an operator sees and sets: logs, metrics, the probe, quotas and master keys.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use quorate_harness::s3::{KEY_ID, Request};
use quorate_harness::{Cluster, TIMEOUT, wait_until};
use serde_json::{Value, json};

use super::store::{BUCKET, Store};
use crate::common::ok;
use crate::http::get;

pub fn metric(cluster: &Cluster, at: usize, series: &str) -> u64 {
    let all = get(&cluster.endpoint(at), "/metrics").body;
    all.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok()).unwrap_or(0)
}

fn await_line(log: &Path, field: &str, value: &Value) -> Value {
    let text = || fs::read_to_string(log).unwrap_or_default();
    let find = || text().lines().flat_map(serde_json::from_str::<Value>).find(|line| line[field] == *value);
    wait_until!(find().is_some(), TIMEOUT, "{}", text());
    find().expect("a line")
}

fn files(cluster: &Cluster, line: &str) -> String {
    cluster.retry(&[0], &Vec::from_iter(["files"].into_iter().chain(line.split(' '))), TIMEOUT)
}

fn assert_refused(cluster: &Cluster, words: &[&str], why: &str) {
    let run = || cluster.run(&[0], &[&["files", "master-key"], words].concat());
    let is_refused = || {
        let output = run();
        assert!(!output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).contains(why)
    };
    wait_until!(is_refused(), TIMEOUT, "{:?}", run());
}

#[test]
fn requests_are_logged_and_counted_and_the_probe_needs_a_majority() {
    let mut cluster = Cluster::prepare(Store::setup(2, "raft"));
    for flag in ["--s3-access-log", "--s3-master-key-file", "--s3-trusted-proxies"] {
        cluster.launch_with(0, &[flag, &cluster.home().join("no/file").display().to_string()]);
        cluster.member_mut(0).ends_with(1, &[flag]);
    }
    let log = cluster.home().join("s3.log");
    cluster
        .launch_with(0, &["--s3-trusted-proxies=127.0.0.0/8", &format!("--s3-access-log={}", log.display())]);
    cluster.launch_with(1, &["--s3-access-log=/dev/full"]);
    cluster.start_all();
    let mut store = Store::of(cluster);
    let cluster = &mut store.cluster;

    let put = Request::new("PUT", "/bucket/a\"\nb").header("x-forwarded-for", "192.0.2.7").body(b"12345");
    let answer = cluster.s3(0).send(&put).expect("a put");
    let line = await_line(&log, "id", &json!(answer.header("x-amz-request-id")));
    let fields = ["operation", "bucket", "key", "access_key", "source", "status", "received_bytes"];
    assert_eq!(
        json!(fields.map(|name| &line[name])),
        json!(["PutObject", BUCKET, "a\"\nb", KEY_ID, "192.0.2.7", 200, 5])
    );
    fs::rename(&log, log.with_extension("1")).expect("a file");
    let refusal = get(&cluster.s3_url(0), "/bucket/private");
    assert_eq!(await_line(&log, "error", &json!("AccessDenied"))["access_key"], Value::Null);
    for (series, count) in [
        (r#"requests_total{operation="GetObject",status="403"}"#, 1),
        (r#"sent_bytes_total{operation="GetObject"}"#, refusal.body.len() as u64),
        (r#"received_bytes_total{operation="PutObject"}"#, 5),
        (r#"request_duration_seconds_count{operation="PutObject"}"#, 1),
    ] {
        assert_eq!(metric(cluster, 0, &format!("quorate_s3_{series}")), count, "{series}");
    }

    files(cluster, "bucket quota bucket 8");
    assert!(files(cluster, "bucket list").contains("quota 8B"));
    assert_eq!(cluster.s3(1).put(BUCKET, "b", b"1234").expect_err("a quota").status(), Some(403));
    files(cluster, "bucket quota bucket 0");
    cluster.s3(1).put(BUCKET, "b", b"1234").expect("no quota");
    wait_until!(
        metric(cluster, 1, "quorate_s3_access_log_dropped_lines_total") >= 2,
        TIMEOUT,
        "none dropped"
    );

    wait_until!(get(&cluster.s3_url(0), "/_health").status == 200, TIMEOUT, "not ready");
    cluster.kill(1);
    wait_until!(get(&cluster.s3_url(0), "/_health").status == 503, TIMEOUT, "ready without a majority");
}

#[test]
fn a_rotation_needs_the_new_key_at_every_member_and_a_member_without_it_is_shown() {
    let mut cluster = Cluster::prepare(Store::setup(2, "raft"));
    let paths = [0, 1].map(|at| cluster.home().join(format!("{at}.key")).display().to_string());
    let generate = || {
        ok(&["files", "master-key", "generate", &paths[0]]);
        fs::read_to_string(&paths[0]).expect("a file")
    };
    let install = |at: usize, text: &str| fs::write(&paths[at], text).expect("a file");
    let old = generate();
    assert_eq!(fs::metadata(&paths[0]).expect("a file").permissions().mode() & 0o077, 0);
    install(1, "something else");
    assert_refused(&cluster, &["generate", &paths[1]], "not a file of master keys");
    install(1, &old);
    let log = cluster.home().join("s3.log");
    let flag = format!("--s3-access-log={}", log.display());
    (0..2).for_each(|at| cluster.launch_with(at, &["--s3-master-key-file", &paths[at], &flag]));
    cluster.start_all();
    let mut store = Store::of(cluster);
    let put = Request::new("PUT", "/bucket/a").header("x-amz-server-side-encryption", "AES256").body(b"text");
    // Put through m0. Otherwise m1 would cache the bucket's key, and its read below would not fail.
    wait_until!(store.cluster.s3(0).send(&put).is_ok(), TIMEOUT, "nothing is stored");
    let cluster = &mut store.cluster;
    let states = |cluster: &Cluster| {
        let shown: Value = serde_json::from_str(&files(cluster, "master-key status -w json")).expect("JSON");
        json!([0, 1].map(|at| &shown["keys"][at]["state"]))
    };

    let both = generate();
    assert_refused(cluster, &["rotate", "--force"], "not the first key of m1");
    assert_eq!(states(cluster), json!(["unused", "current"]));
    install(1, &both);
    assert!(files(cluster, "master-key rotate").contains("1 bucket switched"));
    assert_eq!(states(cluster), json!(["current", "unused"]));

    install(0, both.strip_suffix(&old).expect("the old key is kept"));
    install(1, &old);
    assert_refused(cluster, &["status"], "m1 lacks the master key");
    assert!(files(cluster, "status").contains("m1 lacks the master key"));
    assert_eq!(cluster.s3(1).get(BUCKET, "a").err().and_then(|failure| failure.status()), Some(503));
    let line = await_line(&log, "operation", &json!("GetObject"));
    cluster.member_mut(1).says(line["id"].as_str().expect("an id"));

    install(0, "a typo");
    cluster.member_mut(0).says("the last keys stay");
    assert_eq!(cluster.s3(0).get(BUCKET, "a").expect("an answer").expect("an object").text(), "text");
}
