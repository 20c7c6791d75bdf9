//! Runs an operator's commands in tests. Each command is run with the same `quorate` binary as the member
//! that receives it.

use std::path::Path;
use std::process::{Output, Stdio};
use std::time::{Duration, Instant};

use super::{Cluster, Setup, bare};
use crate::{TIMEOUT, process};

impl Cluster {
    /// Runs a client command with these members as its endpoints.
    pub fn run(&self, members: &[usize], words: &[&str]) -> Output {
        let mut command = bare(&self.binaries[members[0]]);
        command.args(words).args(["--endpoints", &self.endpoints_of(members)]);
        process::output(command.stdin(Stdio::null()))
    }

    /// Runs a command that must succeed. Returns its standard output.
    pub fn ok(&self, at: usize, words: &[&str]) -> String {
        let output = self.run(&[at], words);
        assert!(output.status.success(), "{words:?}: {output:?}");
        String::from_utf8(output.stdout).expect("text")
    }

    /// Repeats a command until it succeeds, for example to outlast an election. Returns its standard output.
    pub fn retry(&self, members: &[usize], words: &[&str], timeout: Duration) -> String {
        let begun = Instant::now();
        loop {
            let output = self.run(members, words);
            if output.status.success() {
                return String::from_utf8(output.stdout).expect("text");
            }
            assert!(begun.elapsed() < timeout, "{words:?}: {output:?}: {}", self.post_mortem());
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Sets [`Setup::replicas`](super::Setup::replicas), once.
    pub(super) fn choose_replicas(&mut self) {
        if let Some(replicas) = self.setup.replicas.take() {
            self.retry(&[0], &["replicas", &replicas.to_string()], TIMEOUT);
        }
    }

    /// Waits until one of these members has acknowledged a write.
    pub fn await_write(&self, members: &[usize]) {
        self.retry(members, &["put", "needed", "x"], TIMEOUT);
    }

    /// Returns the id of the member `at`, read from the member list of the member `by`.
    pub fn id(&self, at: usize, by: usize) -> String {
        let (url, list) = (self.peer_url(at), self.ok(by, &["member", "list", "-w", "simple"]));
        let row = list.lines().find(|row| row.contains(&url));
        row.and_then(|row| row.split(',').next()).unwrap_or_else(|| panic!("{url}: {list}")).to_owned()
    }

    /// Adds the member `at` to the cluster, by a request to the member `by`. Then starts the new member with
    /// `members` as its initial cluster, and waits until it serves.
    pub fn grow(&mut self, at: usize, by: usize, members: &[usize]) {
        let said = self.ok(by, &["member", "add", &format!("m{at}"), "--peer-urls", &self.peer_url(at)]);
        assert!(said.contains("ETCD_INITIAL_CLUSTER_STATE=\"existing\""), "{said}");
        self.launch_among(at, members, &["--initial-cluster-state=existing"]);
        self.await_ready(at);
    }

    /// Starts a member whose metrics can be read at its [spare URL](Self::spare_url) before it serves
    /// clients.
    pub fn launch_monitored(&mut self, at: usize) {
        self.launch_with(at, &[&format!("--listen-metrics-urls={}", self.spare_url(at))]);
    }

    /// Founds a cluster whose last member has met the others, but has never taken part.
    pub fn found_without_last(setup: Setup) -> Cluster {
        let mut cluster = Cluster::prepare(setup);
        let last = cluster.len() - 1;
        cluster.launch(last);
        for at in 0..last {
            cluster.launch(at);
            cluster
                .member_mut(at)
                .says(&format!("founding members that have not answered yet: {}", last - 1));
            cluster.stop(at);
        }
        cluster.kill(last);
        (0..last).for_each(|at| cluster.launch(at));
        (0..last).for_each(|at| cluster.await_ready(at));
        cluster
    }

    /// Waits until a removed member exits. The member must report its removal with the same message as etcd.
    pub fn ends_as_removed(&mut self, at: usize) {
        self.member_mut(at).ends_with(0, &["the member has been permanently removed from the cluster"]);
    }

    /// Restores a snapshot into the data directory of a member that has not run yet.
    pub fn restore(&self, at: usize, snapshot: &Path, more: &[&str]) -> Output {
        let founding =
            ["--name=", "--data-dir=", "--initial-cluster=", "--initial-advertise-peer-urls=", "--protocol="];
        let mut flags = self.words(at);
        flags.retain(|word| founding.iter().any(|flag| word.starts_with(flag)));
        process::output(
            bare(&self.binaries[at]).args(["snapshot", "restore"]).arg(snapshot).args(flags).args(more),
        )
    }
}
