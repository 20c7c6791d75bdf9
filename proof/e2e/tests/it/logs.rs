//! Tests a member's log messages. Logging must not block the member if nobody reads the output, and JSON
//! lines must have the same fields as etcd's, on which log shippers rely.

use std::io::{PipeReader, Read};
use std::process::{Child, ExitStatus};

use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};
use rustix::process::{Pid, Signal, kill_process};

use crate::common::{full_pipe, quorate, setup};

/// A member whose log messages go into a pipe that is already full.
struct Unread {
    child: Child,
    log: PipeReader,
}

impl Unread {
    fn start(cluster: &Cluster) -> Unread {
        let (log, pipe) = full_pipe();
        let mut command = quorate();
        command.args(cluster.words(0)).args(["--log-level=debug", "--log-format=json"]);
        Unread { child: command.stderr(pipe).spawn().expect("the binary starts"), log }
    }

    fn ends(&mut self) -> ExitStatus {
        let id = Pid::from_raw(self.child.id() as i32).expect("a process");
        kill_process(id, Signal::TERM).expect("it runs");
        wait_until!(self.child.try_wait().expect("a child").is_some(), TIMEOUT, "it does not end");
        self.child.wait().expect("a child")
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn a_member_serves_and_ends_while_nobody_reads_its_log() {
    let cluster = Cluster::prepare(setup(1));
    let mut member = Unread::start(&cluster);
    cluster.retry(&[0], &["put", "a", "1"], TIMEOUT);
    assert_eq!(member.ends().code(), Some(0));

    // Start the member again, and do not read the pipe until the member serves requests. No log line may be
    // missing, not even the last.
    let mut member = Unread::start(&cluster);
    cluster.retry(&[0], &["get", "a"], TIMEOUT);
    let mut log = member.log.try_clone().expect("a pipe");
    let reader = std::thread::spawn(move || {
        let mut text = String::new();
        log.read_to_string(&mut text).expect("text");
        text
    });
    assert_eq!(member.ends().code(), Some(0));
    let text = reader.join().expect("the log");
    for line in ["ready to serve client requests", "received SIGTERM", "stopped"] {
        assert!(text.contains(line), "{line} is missing: {text}");
    }
}

#[test]
fn json_has_etcds_fields() {
    // Replace the test harness's default flags, because they select a log format other than JSON.
    let said = Cluster::start(Setup { flags: vec!["--wal-segment-bytes=4194304".into()], ..setup(1) }).log(0);
    let ready =
        said.lines().find(|line| line.contains("ready to serve client requests")).expect("it is ready");
    let line: serde_json::Map<String, serde_json::Value> = serde_json::from_str(ready).expect("JSON");
    let names: Vec<&str> = line.keys().map(String::as_str).collect();
    assert_eq!(names, ["level", "ts", "caller", "msg", "member", "urls"]);
    assert_eq!((&line["level"], &line["msg"]), (&"info".into(), &"ready to serve client requests".into()));
    let (ts, caller) = (line["ts"].as_str().expect("text"), line["caller"].as_str().expect("text"));
    assert!(ts.len() == "2026-01-31T12:00:00.000Z".len() && ts.ends_with('Z'), "{ts}");
    assert!(caller.starts_with("service/readiness.rs:"), "{caller}");
}

#[test]
fn the_log_and_the_tables_call_members_by_their_names() {
    let mut cluster = Cluster::start(setup(3));
    let ids = [0, 1, 2].map(|at| cluster.id(at, 0));
    for command in ["status", "upgrade"] {
        let table = cluster.retry(&[0], &[command], TIMEOUT);
        let column = Vec::from_iter(table.lines().filter_map(|row| row.split_whitespace().nth(1)));
        assert_eq!(column, ["MEMBER", "m0"], "{table}");
        assert!(cluster.retry(&[0], &[command, "-w", "simple"], TIMEOUT).contains(&ids[0]));
    }
    for command in [&["keyspace"][..], &["files", "bucket"]] {
        cluster.retry(&[0], &[command, &["create", "new"]].concat(), TIMEOUT);
        let table = || cluster.retry(&[0], &[command, &["list"]].concat(), TIMEOUT);
        assert!(table().contains("m2") && !table().contains(&ids[2]), "{}", table());
    }
    cluster.retry(&[0, 1, 2], &["move-leader", "m1"], TIMEOUT);
    cluster.retry(&[0], &["member", "remove", "m2"], TIMEOUT);
    cluster.ends_as_removed(2);
    cluster.await_write(&[0]);
    let log = cluster.log(0);
    for id in &ids {
        let decimal = u64::from_str_radix(id, 16).expect("an id").to_string();
        let line = log.lines().find(|line| line.contains(id) || line.contains(&decimal));
        assert_eq!(line, None);
    }
}

/// If a new member takes over an old member's address, peers may keep dialling the old member there. To
/// simulate this, the test adds a learner whose peer URL leads to member 0.
#[test]
fn calls_for_another_member_at_this_address_are_logged_once() {
    let cluster = Cluster::start(setup(2));
    let url = format!("http://localhost:{}", cluster.peer_port(0));
    cluster.retry(&[0], &["member", "add", "former", "--learner", "--peer-urls", &url], TIMEOUT);
    let lines = || {
        let log = cluster.log(0);
        (log.matches("peers expect member").count(), log.matches("belongs to member").count())
    };
    wait_until!(lines() != (0, 0), TIMEOUT, "nobody calls");
    // During this second, the peers dial again about ten times. That must add no log line.
    std::thread::sleep(std::time::Duration::from_secs(1));
    assert_eq!(lines(), (1, 0), "{}", cluster.log(0));
}
