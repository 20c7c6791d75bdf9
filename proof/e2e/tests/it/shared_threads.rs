//! Tests that groups share a member's threads, and do not wait for each other at a start.

use std::fs;
use std::process::Command;

use quorate_harness::{Cluster, TIMEOUT, wait_until};

use crate::common::setup;
use crate::http::get;

#[test]
#[cfg(target_os = "linux")]
fn the_number_of_threads_does_not_grow_with_groups() {
    const GROUPS: usize = 16;
    let cluster = Cluster::start(setup(1));
    let threads = || fs::read_dir(format!("/proc/{}/task", cluster.member(0).id())).expect("it runs").count();
    let before = threads();
    for number in 0..GROUPS {
        let name = format!("tenant{number}");
        cluster.ok(0, &["keyspace", "create", &name]);
        cluster.retry(&[0], &["put", "k", "v", "--keyspace", &name], TIMEOUT);
    }
    // A few threads for blocking calls come and go.
    wait_until!(threads() < before + GROUPS / 2, TIMEOUT, "{before} threads became {}", threads());
}

#[test]
fn a_group_that_is_slow_to_open_does_not_delay_the_others() {
    let mut cluster = Cluster::start(setup(1));
    let names = ["slow", "large", "small"];
    let states = || {
        let entries = fs::read_dir(cluster.data_dir(0)).expect("a directory").flatten();
        entries.filter(|it| it.file_name().to_string_lossy().starts_with("state-")).map(|it| it.path())
    };
    let mut folders = Vec::new();
    for name in names {
        cluster.ok(0, &["keyspace", "create", name]);
        cluster.retry(&[0], &["put", "k", name, "--keyspace", name], TIMEOUT);
        let new = states().find(|folder| !folders.contains(folder));
        folders.push(new.expect("a new state"));
    }
    cluster.stop(0);
    // Sparse files make two states look large. Opening the first blocks until a pipe is written.
    for folder in &folders[..2] {
        fs::File::create(folder.join("padding")).and_then(|file| file.set_len(1 << 30)).expect("a file");
    }
    let current = folders[0].join("CURRENT");
    let content = fs::read(&current).expect("a file");
    fs::remove_file(&current).expect("removed");
    assert!(Command::new("mkfifo").arg(&current).status().expect("it runs").success());

    cluster.restart(0);
    let serves = |name| cluster.retry(&[0], &["get", "k", "--keyspace", name], TIMEOUT).contains(name);
    assert!(serves("small") && serves("large"));
    let readiness = |query: &str| get(&cluster.endpoint(0), &format!("/readyz{query}")).body;
    assert!(readiness("").contains("[-]replicas failed"));
    assert_eq!(readiness("?exclude=replicas"), "ok\n");

    fs::write(&current, content).expect("written");
    assert!(serves("slow"));
    wait_until!(readiness("") == "ok\n", TIMEOUT, "{}", readiness(""));
}
