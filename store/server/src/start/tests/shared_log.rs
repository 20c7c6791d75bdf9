//! Tests a cluster of three members that each hold two keyspaces. The keyspaces share each member's log, and
//! the connection between each pair of members.
//!
//! Each member is a process of its own, so that it can be killed. The process is this test binary, started
//! again with [`NODE`] set. It takes commands on its standard input, and exits when the input is closed.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_kv::{Command as KvCommand, DirectoryChange, KeyRange, Put, Range};

use super::{config, free_ports, wait_until};
use crate::start::running::Node;
use quorate_config::Config;
use quorate_etcd_host::keyspace::KeyspaceReplica;
use quorate_node::replica::checkpoint::checkpoint;

/// The environment variable that makes this test binary run as a member. Its value lists the member's number,
/// the directory, and all ports.
const NODE: &str = "QUORATE_TEST_NODE";

/// The prefix with which a member's process prints each answer, to tell it from the test runner's output.
const ANSWER: &str = "answer: ";

const TEST: &str = "start::tests::shared_log::a_killed_node_recovers_both";

struct Process {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Process {
    fn start(own: usize, directory: &Path, ports: &[u16]) -> Process {
        let ports: Vec<String> = ports.iter().map(ToString::to_string).collect();
        let mut child = Command::new(std::env::current_exe().expect("this binary"))
            .args(["--exact", TEST, "--nocapture"])
            .env(NODE, format!("{own} {} {}", directory.display(), ports.join(" ")))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("a process");
        let input = child.stdin.take().expect("piped");
        let output = BufReader::new(child.stdout.take().expect("piped"));
        Process { child, input, output }
    }

    /// Sends a command and waits for its answer.
    fn ask(&mut self, command: &str) -> String {
        writeln!(self.input, "{command}").expect("the node runs");
        let mut line = String::new();
        loop {
            line.clear();
            assert_ne!(self.output.read_line(&mut line).expect("text"), 0, "the node ended at {command}");
            if let Some((_, answer)) = line.trim_end().split_once(ANSWER) {
                return answer.to_owned();
            }
        }
    }

    /// Repeats a command until it succeeds: a group without a leader answers with an error.
    fn ask_until_ok(&mut self, command: &str) -> String {
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            match self.ask(command).split_once(' ') {
                Some(("ok", answer)) => return answer.to_owned(),
                _ if Instant::now() > deadline => panic!("{command} never succeeds"),
                _ => std::thread::sleep(Duration::from_millis(50)),
            }
        }
    }

    fn kill(&mut self) {
        self.child.kill().expect("it runs");
        self.child.wait().expect("it ends");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn create(name: &str) -> KvCommand {
    KvCommand::Keyspace(DirectoryChange::Create {
        name: name.to_owned(),
        settings: Default::default(),
        write_quorum: 0,
        replicas: Vec::new(),
    })
}

/// Returns the group of a keyspace that this member serves.
fn group(node: &Node, keyspace: &str) -> Option<Arc<KeyspaceReplica>> {
    match keyspace {
        "default" => Some(Arc::clone(&node.first())),
        name => node.first().shared.keyspaces.get(name),
    }
}

/// Executes `create KEYSPACE`, `put KEYSPACE KEY VALUE` or `get KEYSPACE KEY`.
fn execute(node: &Node, command: &str) -> Result<String, String> {
    let words: Vec<&str> = command.split(' ').collect();
    let propose = |group: &KeyspaceReplica, command: &KvCommand| {
        let applied = node.node.runtime.block_on(group.propose_as_node(command));
        Ok(applied.map_err(|error| error.text())?.revision.to_string())
    };
    if words[0] == "create" {
        return propose(&node.first(), &create(words[1]));
    }
    let group = group(node, words[1]).ok_or("no such keyspace")?;
    let key = words[2].to_owned();
    match words[0] {
        "put" => {
            let put = Put { key: key.into(), value: words[3].to_owned().into(), ..Put::default() };
            propose(&group, &KvCommand::Put(put))
        }
        _ => {
            node.node.runtime.block_on(group.confirm_read()).map_err(|error| error.text())?;
            let found = group.state.read().range(&Range {
                range: KeyRange { key: key.into(), ..KeyRange::default() },
                ..Range::default()
            });
            let found = found.map_err(|error| format!("{error:?}"))?;
            Ok(found.kvs.first().map_or(String::new(), |kv| String::from_utf8_lossy(&kv.value).into_owned()))
        }
    }
}

/// Runs a member until the standard input ends.
fn run_node(parameters: &str) {
    let mut words = parameters.split(' ');
    let own = words.next().and_then(|own| own.parse().ok()).expect("a number");
    let directory = Path::new(words.next().expect("a directory"));
    let ports: Vec<u16> = words.map(|port| port.parse().expect("a port")).collect();
    let node = Node::start(config(own, &ports, directory)).expect("a node");
    for command in std::io::stdin().lines() {
        match execute(&node, &command.expect("text")) {
            Ok(answer) => println!("{ANSWER}ok {answer}"),
            Err(error) => println!("{ANSWER}error {error}"),
        }
    }
    node.shutdown();
}

#[test]
fn a_killed_node_recovers_both() {
    if let Ok(parameters) = std::env::var(NODE) {
        return run_node(&parameters);
    }
    let directory = tempfile::tempdir().expect("a directory");
    let ports = free_ports(6);
    let mut nodes: Vec<Process> = (0..3).map(|own| Process::start(own, directory.path(), &ports)).collect();

    nodes[1].ask_until_ok("create b");
    // The keyspaces share nothing: the same key has a separate value in each.
    nodes[0].ask_until_ok("put default k first");
    nodes[1].ask_until_ok("put b k second");
    assert_eq!(nodes[2].ask_until_ok("get default k"), "first");
    assert_eq!(nodes[2].ask_until_ok("get b k"), "second");

    nodes[2].kill();
    for n in 0..200 {
        nodes[0].ask_until_ok(&format!("put default k{n} {n}"));
        nodes[1].ask_until_ok(&format!("put b k{n} -{n}"));
    }
    nodes[2] = Process::start(2, directory.path(), &ports);
    for n in [0, 77, 199] {
        assert_eq!(nodes[2].ask_until_ok(&format!("get default k{n}")), n.to_string());
        assert_eq!(nodes[2].ask_until_ok(&format!("get b k{n}")), format!("-{n}"));
    }

    // Kill member 0. Each group then has a majority only with the restarted member 2, so the puts below show
    // that this member takes part in both groups.
    nodes[0].kill();
    nodes[1].ask_until_ok("put default k third");
    nodes[1].ask_until_ok("put b k fourth");
    assert_eq!(nodes[2].ask_until_ok("get default k"), "third");
    assert_eq!(nodes[2].ask_until_ok("get b k"), "fourth");
    assert!(directory.path().join("n2/state-2").exists() && directory.path().join("n2/state").exists());
}

#[test]
fn a_deleted_keyspace_leaves_nothing() {
    let directory = tempfile::tempdir().expect("a directory");
    let config = config(0, &free_ports(2), directory.path());
    let data_dir = config.data_dir.clone();
    let node = Node::start(config.clone()).expect("a node");
    let propose = |group: &KeyspaceReplica, command: &KvCommand| {
        node.node.runtime.block_on(group.propose_as_node(command)).expect("applied").outcome.expect("valid")
    };
    let wait_for = |node: &Node, is_there: bool| {
        let deadline = Instant::now() + Duration::from_secs(20);
        while group(node, "b").is_some() != is_there {
            assert!(Instant::now() < deadline, "the keyspace is there: {}", !is_there);
            std::thread::sleep(Duration::from_millis(5));
        }
    };
    propose(&node.first(), &create("b"));
    wait_for(&node, true);
    let put = Put { key: "k".into(), value: "v".into(), ..Put::default() };
    propose(&group(&node, "b").expect("served"), &KvCommand::Put(put));
    propose(&node.first(), &KvCommand::Keyspace(DirectoryChange::Delete { name: "b".into() }));
    wait_for(&node, false);
    // A new keyspace of the same name is empty, also after a restart.
    propose(&node.first(), &create("b"));
    wait_for(&node, true);
    assert_eq!(group(&node, "b").expect("served").revision(), 1);
    node.shutdown();
    assert!(!data_dir.join("state-2").exists() && data_dir.join("state-3").exists());
    let node = Node::start(config).expect("a node");
    wait_for(&node, true);
    let served = group(&node, "b").expect("served");
    assert_eq!((served.replica.id, served.revision()), (3, 1));
    node.shutdown();
    assert!(!data_dir.join("state-2").exists(), "the log brings it back");
}

/// Returns the total size of the files in a directory, in bytes.
fn size(directory: &Path) -> u64 {
    let files = std::fs::read_dir(directory).expect("a directory");
    files.map(|file| file.and_then(|file| file.metadata()).map_or(0, |metadata| metadata.len())).sum()
}

#[test]
fn an_idle_keyspace_does_not_pin_the_log() {
    let directory = tempfile::tempdir().expect("a directory");
    let segment_bytes = 2 << 20;
    let config = Config {
        wal_segment_bytes: segment_bytes,
        snapshot_count: 1,
        ..config(0, &free_ports(2), directory.path())
    };
    let wal = config.data_dir.join("wal");
    let node = Node::start(config).expect("a node");
    let propose = |group: &KeyspaceReplica, command: &KvCommand| {
        node.node.runtime.block_on(group.propose_as_node(command)).expect("applied").outcome.expect("valid")
    };
    let put = |group: &KeyspaceReplica, key: String, value: Vec<u8>| {
        propose(group, &KvCommand::Put(Put { key: key.into(), value: value.into(), ..Put::default() }));
    };
    propose(&node.first(), &create("b"));
    wait_until("the keyspace starts", || group(&node, "b").is_some());
    let idle = group(&node, "b").expect("a replica");
    put(&idle, "k".into(), b"v".to_vec());
    let mut largest = 0;
    for n in 0..80 {
        put(&node.first(), format!("k{}", n % 4), vec![b'v'; 1 << 20]);
        // Force a checkpoint. Otherwise, on a fast disk, the busy keyspace itself would pin the log's
        // segments until its next checkpoint.
        checkpoint(&node.first().replica).expect("a checkpoint");
        largest = largest.max(size(&wal));
    }
    node.shutdown();
    // The log must stay small. If the idle keyspace's entry were not written again at the end of the log,
    // that entry would keep all 80 MiB of later segments from being reused.
    assert!(largest < 30 * segment_bytes, "{} segments", largest / segment_bytes);
}
