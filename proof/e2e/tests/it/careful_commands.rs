//! Tests that `bench` overwrites nobody's keys, that `txn` drops none of its input, and that no command takes
//! old data for current.

use std::io::Write;
use std::process::Output;

use quorate_harness::{Cluster, process};

use crate::common::{quorate, start};

fn txn(cluster: &Cluster, script: &str) -> Output {
    let (input, mut writer) = std::io::pipe().expect("a pipe");
    writer.write_all(script.as_bytes()).expect("room");
    drop(writer);
    process::output(quorate().args(["--endpoints", &cluster.endpoint(0), "txn"]).stdin(input))
}

#[track_caller]
fn assert_refused(output: &Output, why: &str) {
    assert!(
        output.status.code() == Some(1) && String::from_utf8_lossy(&output.stderr).contains(why),
        "{output:?}"
    );
}

#[test]
fn every_load_stays_below_its_guarded_prefix() {
    let cluster = start(1);
    cluster.ok(0, &["keyspace", "create", "other"]);
    let bench = |load: &str| {
        let line = format!("bench {load} --total=4 --warmup=0 --key-space=2 --keys=sequential");
        cluster.run(&[0], &Vec::from_iter(line.split(' ')))
    };
    let get = |keyspace, words: &[&str]| cluster.ok(0, &[&["get", "--keyspace", keyspace], words].concat());
    let loads =
        ["put", "mix --puts=100", "range --fill", "kubernetes update", "transaction --across=default,other"];
    for keyspace in ["default", "other"] {
        cluster.ok(0, &["put", "00000001", "mine", "--keyspace", keyspace]);
        cluster.ok(0, &["put", &format!("/{keyspace}/00000001"), "mine", "--keyspace", keyspace]);
    }
    // Each load also accepts the keys that the others have left.
    for load in loads {
        let output = bench(load);
        assert!(output.status.success(), "{load}: {output:?}");
        assert_eq!(get("default", &["00000001"]), "00000001\nmine\n", "{load}");
        assert_refused(&bench(&format!("{load} --prefix=/default")), "Nothing was written");
    }
    assert_refused(&bench("transaction --across=default,other --prefix=/other"), "Nothing was written");
    for keyspace in ["default", "other"] {
        let outside =
            get(keyspace, &["/", "/quorate-bench/"]) + &get(keyspace, &["/quorate-bench0", "--from-key"]);
        assert_eq!(outside, format!("/{keyspace}/00000001\nmine\n00000001\nmine\n"));
        assert_eq!(get(keyspace, &["/quorate-bench/bench-", "--prefix", "--count-only"]), "2\n");
    }
}

#[test]
fn a_transaction_is_refused_unless_all_its_lines_count() {
    let cluster = start(1);
    cluster.ok(0, &["keyspace", "create", "orders"]);
    for (script, why) in [
        ("\nput a 1\n@orders put k v\n\n\n", "on a line of its own"),
        ("\nput a 1\n@unknown\n\n\n", "keyspace not found"),
        ("\nput a 1\n\n\n\nput b 2\n", "`put b 2`"),
    ] {
        assert_refused(&txn(&cluster, script), why);
    }
    assert_eq!(cluster.ok(0, &["get", "a"]), "");
    assert!(txn(&cluster, "@orders\n\nput a 1\n\n\n\n").status.success());
    assert_eq!(cluster.ok(0, &["get", "a"]), "a\n1\n");
}

#[test]
fn a_transaction_is_not_sent_while_more_lines_may_come() {
    let cluster = start(1);
    let (input, mut writer) = std::io::pipe().expect("a pipe");
    writer.write_all(b"\nput a 1\n\n\n").expect("room");
    let words = ["--endpoints", &cluster.endpoint(0), "txn", "--command-timeout=2s"];
    assert_refused(&process::output(quorate().args(words).stdin(input)), "still open");
    assert_eq!(cluster.ok(0, &["get", "a"]), "");
}

#[test]
fn every_pod_has_the_size_that_is_measured() {
    let cluster = start(1);
    let list = ["bench", "kubernetes", "list", "--total=1", "--warmup=0", "--key-space=3"];
    cluster.ok(0, &list);
    for pod in cluster.ok(0, &["get", "/quorate-bench/", "--prefix", "--keys-only"]).split_whitespace() {
        cluster.ok(0, &["put", pod, "short"]);
        cluster.ok(0, &list);
        assert_ne!(cluster.run(&[0], &["get", pod, "--print-value-only"]).stdout, b"short\n");
    }
}

#[test]
fn a_member_without_a_majority_gives_old_data_only_on_request() {
    let mut cluster = start(2);
    cluster.kill(1);
    let file = cluster.home().join("saved.db");
    let save = ["snapshot", "save", file.to_str().expect("a path")];
    std::thread::scope(|scope| {
        let leases = scope.spawn(|| cluster.run(&[0], &["lease", "list", "--command-timeout=2s"]));
        assert_refused(&cluster.run(&[0], &save), "--consistency any");
        assert!(!leases.join().expect("it has run").status.success());
    });
    assert!(!file.exists());
    cluster.ok(0, &[&save[..], &["--consistency=any"]].concat());
}
