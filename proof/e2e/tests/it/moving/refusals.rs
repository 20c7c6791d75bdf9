//! A `quorate follow` that does not move the clients leaves them where they are.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use quorate_harness::etcd::{self, Etcd};
use quorate_harness::{Cluster, Process, TIMEOUT, wait_until};

use super::Follower;
use crate::common::{ok, quorate, refused, run, start};

/// Returns an old cluster, and the new one to which its clients have moved.
fn moved() -> [Cluster; 2] {
    let [old, new] = [0, 1].map(|_| start(1));
    old.ok(0, &["put", "k", "v"]);
    ok(&["follow", "--from", &old.endpoint(0), "--to", &new.endpoint(0), "--switch"]);
    [old, new]
}

fn assert_refused(from: &Cluster, to: &Cluster, why: &str) {
    let said = refused(&["follow", "--from", &from.endpoint(0), "--to", &to.endpoint(0), "--switch"], 1);
    assert!(said.contains(why), "{said}");
}

#[track_caller]
fn assert_closed(cluster: &Cluster) {
    let said = refused(&["put", "stray", "v", "--endpoints", &cluster.endpoint(0)], 1);
    assert!(said.contains("corrupt cluster"), "{said}");
}

#[test]
fn a_refused_move_back_leaves_the_old_cluster_closed() {
    let [old, new] = moved();
    assert_refused(&start(1), &old, "another history");
    assert_closed(&old);
    new.ok(0, &["role", "add", "late"]);
    assert_refused(&new, &old, "users or roles have changed");
    assert_closed(&old);
    new.ok(0, &["put", "k", "open"]);
}

#[test]
fn a_stopped_move_back_leaves_the_old_cluster_closed() {
    let [old, new] = moved();
    new.ok(0, &["put", "k", "new"]);
    let follower = Follower::start(&new.endpoint(0), &old.endpoint(0));
    assert_closed(&old);
    follower.stop();
    assert_closed(&old);
    ok(&["follow", "--from", &new.endpoint(0), "--to", &old.endpoint(0), "--switch"]);
    assert_closed(&new);
    old.ok(0, &["put", "k", "open"]);
}

#[test]
fn a_leftover_command_does_not_close_the_cluster_that_the_clients_have_moved_to() {
    let [old, new] = moved();
    let leftover = Follower::start(&new.endpoint(0), &old.endpoint(0));
    ok(&["follow", "--from", &new.endpoint(0), "--to", &old.endpoint(0), "--switch"]);
    leftover.stop();
    old.ok(0, &["put", "k", "open"]);
}

#[test]
fn a_failed_switch_does_not_open_a_source_that_was_closed() {
    let [old, _new] = moved();
    assert_refused(&old, &old, "the same cluster");
    assert_closed(&old);
    let alias = old.endpoint(0).replace("127.0.0.1", "localhost");
    Process::start(quorate().args(["follow", "--from", &old.endpoint(0), "--to", &alias]))
        .ends_with(1, &["the same cluster"]);
    assert_closed(&old);
}

#[test]
fn no_etcd_is_left_while_the_target_has_a_password_that_was_replaced() {
    for binary in etcd::find() {
        let old = Etcd::start(&binary);
        let new = start(1);
        let from = old.endpoint();
        ok(&["user", "add", "ann:leaked", "--endpoints", &from]);
        ok(&["put", "k", "v", "--endpoints", &from]);
        Follower::start(&from, &new.endpoint(0)).stop();
        ok(&["user", "delete", "ann", "--endpoints", &from]);
        ok(&["user", "add", "ann:secret", "--endpoints", &from]);
        let said = refused(&["follow", "--from", &from, "--to", &new.endpoint(0), "--switch"], 1);
        assert!(said.contains("since the target was filled"), "{}: {said}", old.version);
        ok(&["put", "k", "open", "--endpoints", &from]);
    }
}

#[test]
fn the_printed_ways_back_name_the_keyspace() {
    let cluster = start(1);
    let at = cluster.endpoint(0);
    cluster.ok(0, &["keyspace", "create", "shop"]);
    cluster.retry(&[0], &["put", "k", "v", "--keyspace=shop"], TIMEOUT);
    let output = run(&["follow", "--from", &at, "--from-keyspace=shop", "--to", &at, "--switch"]);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains(&format!("--from {at} --to {at} --to-keyspace shop --switch")), "{said}");
    assert!(said.contains(&format!("disarm --reopen --endpoints {at} --keyspace shop")), "{said}");
}

/// Forwards a connection. The first request to disarm an alarm gets no answer, and sets `is_held`.
/// Before an alarm is raised, it adds a role, so that the switch fails.
fn hold_first_disarm(mut client: &TcpStream, port: u16, is_held: &AtomicBool) -> io::Result<()> {
    let server = TcpStream::connect(("127.0.0.1", port))?;
    let [mut from, mut to] = [server.try_clone()?, client.try_clone()?];
    thread::spawn(move || io::copy(&mut from, &mut to));
    let mut chunk = [0; 4096];
    loop {
        let count = client.read(&mut chunk)?;
        // These bytes are gRPC's prefix, the action DEACTIVATE, and the tag of the member's id.
        let disarms = chunk[..count].windows(8).any(|it| matches!(it, [0, 0, 0, 0, _, 8, 2, 16]));
        if count == 0 || disarms && !is_held.swap(true, Ordering::SeqCst) {
            return Ok(());
        }
        if chunk[..count].windows(8).any(|it| matches!(it, [0, 0, 0, 0, _, 8, 1, 16])) {
            ok(&["role", "add", "late", "--endpoints", &format!("http://127.0.0.1:{port}")]);
        }
        (&server).write_all(&chunk[..count])?;
    }
}

#[test]
fn a_signal_during_a_rollback_does_not_leave_the_source_closed() {
    let cluster = start(1);
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let from = format!("http://{}", listener.local_addr().expect("bound"));
    let port = cluster.client_port(0);
    let is_held = Arc::new(AtomicBool::new(false));
    let shared = Arc::clone(&is_held);
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let is_held = Arc::clone(&shared);
            thread::spawn(move || hold_first_disarm(&client, port, &is_held));
        }
    });
    let new = start(1);
    let words = ["follow", "--from", &from, "--to", &new.endpoint(0), "--switch", "--command-timeout=1h"];
    let mut switch = Process::start(quorate().args(words));
    wait_until!(is_held.load(Ordering::SeqCst), TIMEOUT, "{}", switch.everything());
    switch.signal(rustix::process::Signal::TERM);
    switch.ends_with(1, &["takes writes again"]);
    cluster.ok(0, &["put", "k", "open"]);
}

#[test]
fn an_etcd_that_the_switch_would_open_to_strangers_is_closed_only_on_request() {
    for binary in etcd::find() {
        let old = Etcd::start(&binary);
        if !old.version.starts_with("3.5.") {
            continue;
        }
        let new = start(1);
        let [from, to] = [old.endpoint(), new.endpoint(0)];
        for line in ["put k v", "user add root:secret", "user grant-role root root", "auth enable"] {
            ok(&Vec::from_iter(line.split(' ').chain(["--endpoints", &from])));
        }
        let switch = ["follow", "--from", &from, "--to", &to, "--user", "root:secret", "--switch"];
        let stranger = ["user", "add", "eve:secret", "--endpoints", &from];
        assert!(refused(&switch, 1).contains("--accept-open-source"));
        refused(&stranger, 1);
        let mut moving = Process::start(quorate().args(switch).arg("--accept-open-source"));
        moving.says("Stop etcd now");
        drop(old);
        moving.ends_with(0, &["moved at revision"]);
    }
}
