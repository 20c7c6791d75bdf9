//! The command line: flags, signals, and `quorate mirror status`.

use std::os::unix::net::UnixDatagram;
use std::path::Path;

use quorate_harness::{Process, TIMEOUT, process::output};
use rustix::process::Signal;
use serde_json::Value;

use super::client::Download;
use super::node::{Node, command, ring};
use super::origin::Origin;
use super::{PIECE, content};

/// Runs `quorate mirror`, asserts its exit code, and returns what it has printed.
pub fn run(home: &Path, line: &str, code: i32) -> String {
    let output = output(&mut command(home, &Vec::from_iter(line.split_whitespace())));
    assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    String::from_utf8(if code == 0 { output.stdout } else { output.stderr }).expect("text")
}

#[test]
fn a_refusal_names_the_flag() {
    let running = Node::start(&["--store=localhost:0", "--max-bytes=1Gi"]);
    let home = tempfile::tempdir().expect("a directory");
    std::fs::write(home.path().join("short"), "secret").expect("a file");
    for (line, code, flag) in [
        ("", 2, "--origin"),
        ("--origin 0", 2, "--origin"),
        ("--origin http://127.0.0.1", 2, "--origin"),
        ("--origin 0=ftp://127.0.0.1", 2, "--origin"),
        ("--origin 0=http://user:password@127.0.0.1", 2, "--origin"),
        ("--store 70000", 2, "--store"),
        ("--store 0,readonly", 2, "--store"),
        ("--store 0 --max-bytes much", 2, "--max-bytes"),
        ("--store 0 --max-bytes 10", 2, "--max-bytes"),
        ("--store 0 --join 127.0.0.1:port --peer-address 127.0.0.1:0", 2, "--join"),
        ("--store 0 --allow-redirect https://localhost", 2, "--allow-redirect"),
        ("--origin 0=http://127.0.0.1/a,0=http://127.0.0.1/b", 2, "--origin"),
        ("--store 0 --peer-address 0.0.0.0:0", 1, "--peer-address"),
        ("--store 0 --peer-address 127.0.0.1:0", 1, "--secret-file is required"),
        ("--store 0 --peer-address 127.0.0.1:0 --secret-file short", 1, "--secret-file"),
        ("--store 0 --peer-address 127.0.0.1:0 --secret-file none", 1, "--secret-file"),
        ("--origin 0=https://127.0.0.1 --origin-ca-file none", 1, "--origin-ca-file"),
        ("--store 0 --data-dir short", 1, "--data-dir"),
        (&format!("--store 0 --data-dir {}", running.data_dir().display()), 1, "--data-dir"),
        (&format!("--store {}", running.address()), 1, "--store"),
    ] {
        let message = run(home.path(), line, code);
        let (reason, _) = message.split_once("Usage").unwrap_or((&message, ""));
        assert!(reason.contains(flag), "{line}: {message}");
    }
    run(running.home.path(), "status", 0);
}

#[test]
fn the_status_is_found_by_user_directory_port_or_address() {
    let mut nodes = ring(2, &["--store=0"]);
    nodes[0].put("/name", &[0; 2048]);
    let home = nodes[0].home.path().to_owned();
    let address = nodes[0].address();
    let text = run(&home, "status", 0);
    assert!(text.contains(&nodes[1].peer_address()) && text.contains("KB of 10GB"), "{text}");
    let port = address.replace("127.0.0.1:", "");
    let directory = format!("--data-dir {}", nodes[0].data_dir().display());
    for place in [&port, &address, &format!("http://{address}/"), &directory] {
        let json = run(nodes[1].home.path(), &format!("status {place} -w json"), 0);
        let status: Value = serde_json::from_str(&json).expect("JSON");
        assert_eq!(status["ring"]["address"], nodes[0].peer_address());
    }
    nodes[0].process.kill();
    assert!(run(&home, &format!("status {directory}"), 1).contains("no running mirror"));
    let other = Origin::of(b"{}");
    assert!(run(&home, &format!("status {}", other.address), 1).contains(&other.address.to_string()));
}

#[test]
fn ctrl_c_ends_a_mirror_whose_client_does_not_read() {
    let origin = Origin::of(&content(1, 4 * PIECE));
    let mut node = Node::start(&[&origin.flag()]);
    assert_eq!(node.process.output(), format!("http://{}  {}\nready\n", node.address(), origin.url));
    assert!(node.address().starts_with("127.0.0.1:"));
    assert!(run(node.home.path(), "status", 0).contains("alone"));
    let _download = Download::begin(&node.address(), "GET /file", &[], b"");
    node.process.stop(Signal::INT);
}

#[test]
fn systemd_is_notified_and_the_log_can_be_json() {
    let home = tempfile::tempdir().expect("a directory");
    let path = home.path().join("notify");
    let socket = UnixDatagram::bind(&path).expect("a socket");
    socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let mut mirror =
        Process::start(command(home.path(), &["--store=0", "--log-format=json"]).env("NOTIFY_SOCKET", path));
    let mut state = [0; 7];
    socket.recv(&mut state).expect("a notification");
    assert_eq!(&state, b"READY=1");
    mirror.stop(Signal::TERM);
    mirror.says("received SIGTERM");
    assert!(
        mirror.said().lines().all(|line| serde_json::from_str::<Value>(line).is_ok()),
        "{}",
        mirror.said()
    );
}
