//! Tests that `bench` overwrites nobody's keys, and that `txn` drops none of its input.

use std::io::Write;
use std::process::Output;

use quorate_harness::{Cluster, process};

use crate::common::{quorate, start};

/// Runs `quorate txn`, whose input stays open.
fn txn(cluster: &Cluster, script: &str) -> Output {
    let (input, mut writer) = std::io::pipe().expect("a pipe");
    writer.write_all(script.as_bytes()).expect("room");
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
