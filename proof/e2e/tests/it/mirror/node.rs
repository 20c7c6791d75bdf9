//! Processes of `quorate mirror`, and rings of them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_harness::{Process, TIMEOUT, wait_until};
use serde_json::Value;
use tempfile::TempDir;

use super::client::{Answer, Download};
use crate::common::quorate;

pub const SECRET: &str = "the secret of a ring, with 32 bytes or more";

pub struct Node {
    pub process: Process,
    /// The working directory, which has the default data directory and the file `ring.key`.
    pub home: TempDir,
    command: Command,
}

impl Node {
    pub fn start(flags: &[&str]) -> Node {
        Node::with_secret(SECRET, flags)
    }

    pub fn with_secret(secret: &str, flags: &[&str]) -> Node {
        Node::of(quorate(), secret, flags)
    }

    pub fn of(program: Command, secret: &str, flags: &[&str]) -> Node {
        let home = tempfile::tempdir().expect("a directory");
        fs::write(home.path().join("ring.key"), secret).expect("a file");
        let mut command = command_of(program, home.path(), flags);
        let mut process = Process::start(&mut command);
        process.prints("ready\n");
        Node { process, home, command }
    }

    /// Kills the process if it runs, and starts another one on its data.
    pub fn restart(&mut self) {
        self.process.kill();
        self.process = Process::start(&mut self.command);
        self.process.prints("ready\n");
    }

    /// Returns the word that follows `prefix` in each line of output that begins with `prefix`.
    pub fn printed(&self, prefix: &str) -> Vec<String> {
        let word = |line: &str| Some(line.strip_prefix(prefix)?.split(' ').next()?.to_owned());
        self.process.output().lines().filter_map(word).collect()
    }

    /// Returns the first HTTP address that the mirror printed when it started.
    pub fn address(&self) -> String {
        self.printed("http://").remove(0)
    }

    pub fn peer_address(&self) -> String {
        self.printed("peers  ").remove(0)
    }

    pub fn ask(&self, request: &str, headers: &[&str]) -> Answer {
        Download::begin(&self.address(), request, headers, b"").finish()
    }

    pub fn get(&self, path: &str) -> Answer {
        self.ask(&format!("GET {path}"), &[])
    }

    /// Sends `value` to the mirror with `PUT path`, and returns the HTTP status.
    pub fn put(&self, path: &str, value: &[u8]) -> u16 {
        Download::begin(&self.address(), &format!("PUT {path}"), &[], value).finish().status
    }

    pub fn status(&self) -> Value {
        serde_json::from_slice(&self.get("/.quorate/status").body).expect("JSON")
    }

    /// Returns the value of `quorate_mirror_NAME`.
    pub fn metric(&self, name: &str) -> usize {
        let metrics = String::from_utf8(self.get("/.quorate/metrics").body).expect("text");
        let prefix = format!("quorate_mirror_{name} ");
        metrics.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok()).expect(name)
    }

    pub fn data_dir(&self) -> PathBuf {
        self.home.path().join("quorate-mirror")
    }

    pub fn pieces(&self) -> Vec<PathBuf> {
        files(&self.data_dir().join("mirror-v1/pieces"))
    }

    /// Flips a bit in every cached piece.
    pub fn damage(&self) {
        assert!(!self.pieces().is_empty());
        for path in self.pieces() {
            let mut bytes = fs::read(&path).expect("a piece");
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            fs::write(&path, bytes).expect("a piece");
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.process.everything());
        }
    }
}

/// Returns a `quorate mirror` command that uses `home` as its working directory and its cache directory.
pub fn command(home: &Path, words: &[&str]) -> Command {
    command_of(quorate(), home, words)
}

fn command_of(mut command: Command, home: &Path, words: &[&str]) -> Command {
    command
        .arg("mirror")
        .args(words)
        .current_dir(home)
        .env("XDG_CACHE_HOME", home)
        .env_remove("NOTIFY_SOCKET");
    command
}

/// Returns all files below a folder.
pub fn files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).expect("a directory").flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

pub const IN_RING: [&str; 2] = ["--peer-address=127.0.0.1:0", "--secret-file=ring.key"];

/// Starts mirrors, and waits until they form a ring.
pub fn ring(size: usize, flags: &[&str]) -> Vec<Node> {
    let flags = [&IN_RING, flags].concat();
    let mut nodes = vec![Node::start(&flags)];
    let seed = nodes[0].peer_address();
    nodes.extend((1..size).map(|_| Node::start(&[&flags[..], &["--join", &seed]].concat())));
    await_ring(&nodes);
    nodes
}

/// Waits until each node's successors are exactly the other nodes, and its predecessor is its last successor.
pub fn await_ring(nodes: &[Node]) {
    let addresses: Vec<Value> = nodes.iter().map(|node| node.peer_address().into()).collect();
    let is_right = |node: &Node| {
        let ring = &node.status()["ring"];
        let successors = ring["successors"].as_array().expect("a list").iter();
        let others: Vec<&Value> = successors.take_while(|peer| peer["id"] != ring["id"]).collect();
        others.len() == nodes.len() - 1
            && others.iter().all(|peer| addresses.contains(&peer["address"]))
            && others.last() == Some(&&ring["predecessor"])
    };
    let is_formed = || {
        // Asking more often would take most of the tests' processor time.
        std::thread::sleep(std::time::Duration::from_millis(200));
        nodes.iter().all(is_right)
    };
    wait_until!(is_formed(), TIMEOUT, "{}", Value::from_iter(nodes.iter().map(Node::status)));
}
