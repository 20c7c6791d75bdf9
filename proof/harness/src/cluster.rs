//! A cluster of members, each a process.

mod caches;
mod files;
mod hosts;
mod operator;
mod queues;
mod topics;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use etcd_client::{Client, ConnectOptions};
use quorate_protocol::Levels;
use rustix::process::Signal;

pub use self::hosts::Host;
use crate::{Process, TIMEOUT, ports, raw, wait_until};

/// How long to wait for the metrics of a member before requesting them again.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

pub const ADMIN_TOKEN_VARIABLE: &str = "QUORATE_ADMIN_TOKEN_FILE";
pub const ADMIN_TOKEN: &str = include_str!("../admin.token").trim_ascii();

/// The configuration of a cluster.
#[derive(Clone, Debug)]
pub struct Setup {
    pub binary: PathBuf,
    pub members: usize,
    /// Flags for all members, besides names, addresses and directories.
    pub flags: Vec<String>,
    /// If true, members reach each other through proxies, which the caller provides (see
    /// [`Proxies`](crate::proxy::Proxies)).
    pub proxied: bool,
    /// `http` or `https`.
    pub client_scheme: &'static str,
    pub peer_scheme: &'static str,
    /// The scheme of the S3 ports; `None` if the members have none.
    pub s3_scheme: Option<&'static str>,
    /// The scheme of the Kafka ports; `None` if the members have none.
    pub kafka_scheme: Option<&'static str>,
    /// The scheme of the AMQP ports; `None` if the members have none.
    pub amqp_scheme: Option<&'static str>,
    /// If true, each member adds its own offset to the port of a cache or keyspace, so that members on one
    /// host do not conflict.
    pub shifts_ports: bool,
    /// The level that [`Cluster::start`] and [`Cluster::found`] wait for. A new cluster begins at the lowest
    /// level, and raises it only while all members answer. So a test that stops a member too early would
    /// keep the level low.
    pub level: Option<u32>,
    /// The number of replicas that an operator chooses once the cluster has reached `level`.
    pub replicas: Option<u32>,
}

impl Setup {
    pub fn new(binary: impl Into<PathBuf>, members: usize) -> Setup {
        // Use small log segments, since each member preallocates them.
        let mut flags = vec!["--wal-segment-bytes=8388608".into(), "--log-format=console".into()];
        flags.extend(crate::protocol_flag());
        Setup {
            binary: binary.into(),
            members,
            flags,
            proxied: false,
            client_scheme: "http",
            peer_scheme: "http",
            s3_scheme: None,
            kafka_scheme: None,
            amqp_scheme: None,
            shifts_ports: false,
            level: None,
            replicas: None,
        }
    }

    /// Makes starting the cluster wait until it has reached the highest cluster level that this release
    /// supports.
    pub fn at_highest_level(self) -> Setup {
        Setup { level: Some(Levels::OWN.max), ..self }
    }

    pub fn proxied(mut self) -> Setup {
        self.proxied = true;
        self
    }

    pub fn protocol(self, protocol: &str) -> Setup {
        self.flag(&format!("--protocol={protocol}"))
    }

    /// Raises the election timeout, so that a member that stalls for two seconds causes no election. This is
    /// for tests that need one leader throughout. Elections take longer, and the shortest lease lasts 5 s.
    pub fn with_stable_leader(self) -> Setup {
        self.flag("--election-timeout=3000")
    }

    /// Adds a flag.
    pub fn flag(mut self, flag: &str) -> Setup {
        self.flags.push(flag.into());
        self
    }
}

/// A running cluster. Dropping it kills the members and removes their directories.
pub struct Cluster {
    setup: Setup,
    /// The program of each member.
    binaries: Vec<PathBuf>,
    hosts: Vec<Host>,
    home: tempfile::TempDir,
    port: u16,
    members: Vec<Option<Process>>,
    /// For each member, the output of its earlier processes. This output is shown if a test fails.
    past: Vec<String>,
}

impl Cluster {
    /// Chooses ports and directories. Starts no member.
    pub fn prepare(setup: Setup) -> Cluster {
        let port = ports::free_pairs(setup.members as u16);
        Cluster::prepare_at(setup, port)
    }

    /// Works like `prepare`, with the ports from this one on.
    pub fn prepare_at(setup: Setup, port: u16) -> Cluster {
        let home = tempfile::Builder::new().prefix("quorate-test-").tempdir().expect("directory");
        let members = (0..setup.members).map(|_| None).collect();
        let past = vec![String::new(); setup.members];
        let binaries = vec![setup.binary.clone(); setup.members];
        let hosts = vec![Host::default(); setup.members];
        Cluster { setup, binaries, hosts, home, port, members, past }
    }

    pub fn start(setup: Setup) -> Cluster {
        let mut cluster = Cluster::prepare(setup);
        cluster.start_all();
        cluster.await_level();
        cluster
    }

    /// Starts the first `founders` members as a cluster, which the others may join.
    pub fn found(setup: Setup, founders: usize) -> Cluster {
        let (mut cluster, founders) = (Cluster::prepare(setup), Vec::from_iter(0..founders));
        founders.iter().for_each(|&at| cluster.launch_among(at, &founders, &[]));
        founders.iter().for_each(|&at| cluster.await_ready(at));
        cluster.await_level();
        cluster
    }

    /// Waits until every running member has reached [`Setup::level`].
    pub fn await_level(&mut self) {
        let Some(level) = self.setup.level else { return };
        for member in self.members.iter_mut().flatten() {
            member.says(&format!("the cluster is at level {level}"));
        }
        self.choose_replicas();
    }

    /// Starts all members that are not running, and waits until every member serves clients.
    pub fn start_all(&mut self) {
        for at in 0..self.members.len() {
            if self.members[at].is_none() {
                self.launch(at);
            }
        }
        (0..self.members.len()).for_each(|at| self.await_ready(at));
    }

    /// Starts a member without waiting.
    pub fn launch(&mut self, at: usize) {
        self.launch_with(at, &[]);
    }

    /// Starts a member with additional flags, without waiting. A running member is killed first.
    pub fn launch_with(&mut self, at: usize, flags: &[&str]) {
        self.bury(at);
        self.members[at] = Some(Process::start(self.program(at).args(self.words(at)).args(flags)));
    }

    /// Works like `launch_with`, but `--initial-cluster` names only `members`, which must include `at`.
    pub fn launch_among(&mut self, at: usize, members: &[usize], flags: &[&str]) {
        let members = self.initial_cluster(members);
        self.launch_with(at, &[&[members.as_str()], flags].concat());
    }

    fn initial_cluster(&self, members: &[usize]) -> String {
        let peers: Vec<String> = members.iter().map(|&at| format!("m{at}={}", self.peer_url(at))).collect();
        format!("--initial-cluster={}", peers.join(","))
    }

    fn all(&self) -> Vec<usize> {
        (0..self.len()).collect()
    }

    /// Waits until a member serves.
    pub fn await_ready(&mut self, at: usize) {
        self.member_mut(at).says("ready to serve client requests");
    }

    /// Starts a member and waits until it serves.
    pub fn restart(&mut self, at: usize) {
        self.launch(at);
        self.await_ready(at);
    }

    /// Returns the command-line arguments of a member.
    pub fn words(&self, at: usize) -> Vec<String> {
        let mut words = vec![
            "serve".into(),
            format!("--name=m{at}"),
            format!("--data-dir={}", self.data_dir(at).display()),
            format!("--listen-client-urls={}", self.endpoint(at)),
            format!("--advertise-client-urls={}", self.endpoint(at)),
            format!(
                "--listen-peer-urls={}://{}:{}",
                self.setup.peer_scheme,
                self.address(at),
                self.peer_port(at)
            ),
            format!("--initial-advertise-peer-urls={}", self.peer_url(at)),
            self.initial_cluster(&self.all()),
        ];
        words.extend(self.setup.s3_scheme.map(|_| format!("--listen-s3-urls={}", self.s3_url(at))));
        words.extend(self.setup.kafka_scheme.map(|_| self.kafka_flag(at)));
        words.extend(self.setup.amqp_scheme.map(|_| self.amqp_flag(at)));
        words.extend(self.setup.shifts_ports.then(|| format!("--first-client-port={}", self.port)));
        words.extend(self.setup.flags.iter().cloned());
        words
    }

    pub fn len(&self) -> usize {
        self.members.len()
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the parent of the members' data directories.
    pub fn home(&self) -> &Path {
        self.home.path()
    }

    pub fn data_dir(&self, at: usize) -> PathBuf {
        self.home.path().join(format!("m{at}"))
    }

    pub fn client_port(&self, at: usize) -> u16 {
        self.port + at as u16 * 10
    }

    pub fn peer_port(&self, at: usize) -> u16 {
        self.client_port(at) + 1
    }

    /// Returns the client URL of a member.
    pub fn endpoint(&self, at: usize) -> String {
        format!("{}://{}:{}", self.setup.client_scheme, self.address(at), self.client_port(at))
    }

    /// Returns the port of the proxy in front of a member's peer port, if the cluster is proxied.
    pub fn proxy_port(&self, at: usize) -> u16 {
        self.client_port(at) + 2
    }

    /// Returns the advertised peer URL of a member.
    pub fn peer_url(&self, at: usize) -> String {
        let port = if self.setup.proxied { self.proxy_port(at) } else { self.peer_port(at) };
        format!("{}://{}:{port}", self.setup.peer_scheme, self.address(at))
    }

    /// Returns the client URLs of all members.
    pub fn endpoints(&self) -> Vec<String> {
        (0..self.len()).map(|at| self.endpoint(at)).collect()
    }

    /// Returns the value of `--endpoints` for these members.
    pub fn endpoints_of(&self, members: &[usize]) -> String {
        members.iter().map(|&at| self.endpoint(at)).collect::<Vec<_>>().join(",")
    }

    /// Returns an unused URL for a member, for example to serve its metrics or as a new peer URL. The URL
    /// uses the port reserved for the member's proxy, so it is free only in a cluster without proxies.
    pub fn spare_url(&self, at: usize) -> String {
        format!("http://{}:{}", self.address(at), self.proxy_port(at))
    }

    /// Returns true if a member was started and the test has not ended it. The process may still have exited
    /// by itself.
    pub fn runs(&self, at: usize) -> bool {
        self.members[at].is_some()
    }

    pub fn member(&self, at: usize) -> &Process {
        self.members[at].as_ref().expect("the member runs")
    }

    pub fn member_mut(&mut self, at: usize) -> &mut Process {
        self.members[at].as_mut().expect("the member runs")
    }

    pub fn kill(&mut self, at: usize) {
        self.member_mut(at).kill();
        self.bury(at);
    }

    /// Sets the binary that a member runs from its next start on.
    pub fn set_binary(&mut self, at: usize, binary: &Path) {
        self.binaries[at] = binary.to_owned();
    }

    /// Sends SIGTERM and waits for the graceful shutdown.
    pub fn stop(&mut self, at: usize) {
        self.member_mut(at).stop(Signal::TERM);
        self.bury(at);
    }

    /// Pauses member `at` with SIGSTOP if `hang` is true, and otherwise resumes it with SIGCONT.
    pub fn hang(&self, at: usize, hang: bool) {
        self.member(at).signal(if hang { Signal::STOP } else { Signal::CONT });
    }

    /// Forgets a member's process and keeps its output. If the process still runs, it is killed first.
    pub fn bury(&mut self, at: usize) {
        if let Some(mut process) = self.members[at].take() {
            process.kill();
            process.await_output();
            self.past[at].push_str(&process.said());
        }
    }

    /// Returns all output of a member, earlier processes included.
    pub fn log(&self, at: usize) -> String {
        let now = self.members[at].as_ref().map_or(String::new(), Process::said);
        format!("{}{now}", self.past[at])
    }

    /// Waits until the metrics of a member contain this line.
    pub fn shows(&self, at: usize, line: &str) {
        shows(&self.endpoint(at), line);
    }

    /// Waits until each of these members has written another checkpoint.
    pub async fn await_checkpoint(&self, members: &[usize]) {
        let count = |at| {
            let metrics = metrics(&self.endpoint(at)).expect("metrics");
            let prefix = "quorate_checkpoint_duration_seconds_count ";
            let count = metrics.lines().find_map(|line| line.strip_prefix(prefix)?.parse::<u64>().ok());
            count.expect("a count of checkpoints")
        };
        let before: Vec<u64> = members.iter().map(|&at| count(at)).collect();
        // Grant a lease to change the state, because an unchanged state gets no checkpoint. Unlike a put, the
        // grant leaves the revision as it is.
        self.client(members[0]).await.lease_grant(3600, None).await.expect("a lease");
        for (&at, before) in members.iter().zip(before) {
            wait_until!(count(at) > before, TIMEOUT, "m{at} writes no checkpoint");
        }
    }

    /// Returns a client of one member.
    pub async fn client(&self, at: usize) -> Client {
        connect(&self.endpoint(at)).await
    }

    pub fn raw(&self, at: usize) -> raw::Raw {
        raw::at(&self.endpoint(at))
    }

    /// Waits until a running member reports that it leads. Returns the member.
    pub async fn leader(&self) -> usize {
        self.leader_among(&self.all()).await
    }

    pub async fn leader_among(&self, members: &[usize]) -> usize {
        let begun = Instant::now();
        loop {
            for &at in members.iter().filter(|&&at| self.runs(at)) {
                if let Some(status) = raw::status(&self.endpoint(at)).await
                    && status.leader != 0
                    && status.header.is_some_and(|header| header.member_id == status.leader)
                {
                    return at;
                }
            }
            assert!(begun.elapsed() < TIMEOUT, "nobody leads: {}", self.post_mortem());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Waits until all members have the same history. Returns its hash and revision.
    pub async fn agree(&self) -> (u32, i64) {
        self.agree_among(&self.all()).await
    }

    /// Waits until all members have the same history up to the current revision of member 0. This suits a
    /// cluster under load, whose members may never be observed at the same revision.
    pub async fn agree_so_far(&self) {
        let (hash, revision, _) = raw::hash_kv(&self.endpoint(0), 0).await.expect("the first member answers");
        let begun = Instant::now();
        for at in self.all() {
            while raw::hash_kv(&self.endpoint(at), revision).await.is_none_or(|seen| seen.0 != hash) {
                assert!(begun.elapsed() < TIMEOUT, "m{at} differs at {revision}: {}", self.post_mortem());
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }

    pub async fn agree_among(&self, members: &[usize]) -> (u32, i64) {
        let begun = Instant::now();
        loop {
            let mut seen = Vec::new();
            for &at in members {
                seen.push(raw::hash_kv(&self.endpoint(at), 0).await);
            }
            if let Some(first) = seen[0]
                && seen.iter().all(|hash| *hash == Some(first))
            {
                return (first.0, first.1);
            }
            assert!(begun.elapsed() < TIMEOUT, "the members differ: {seen:?}: {}", self.post_mortem());
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Returns the last 40 lines of each member's output.
    pub fn post_mortem(&self) -> String {
        let tail = |at| {
            let log = self.log(at);
            let lines: Vec<&str> = log.lines().collect();
            format!("--- m{at}\n{}\n", lines[lines.len().saturating_sub(40)..].join("\n"))
        };
        (0..self.len()).map(tail).collect()
    }
}

/// Prints the end of each member's log if the test has failed.
impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.post_mortem());
        }
    }
}

/// Returns a command for the binary, without etcd's variables from the environment. Members and commands
/// share one admin token.
pub fn bare(binary: &Path) -> Command {
    let mut command = Command::new(binary);
    command.env(ADMIN_TOKEN_VARIABLE, concat!(env!("CARGO_MANIFEST_DIR"), "/admin.token"));
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("ETCD") {
            command.env_remove(name);
        }
    }
    command
}

/// Waits until the metrics at this endpoint contain this line.
pub fn shows(endpoint: &str, line: &str) {
    let metrics = || metrics(endpoint).unwrap_or_default();
    wait_until!(
        metrics().lines().any(|shown| shown == line),
        TIMEOUT,
        "it never shows {line:?}: {}",
        metrics()
    );
}

/// Reads `/metrics`.
pub fn metrics(endpoint: &str) -> std::io::Result<String> {
    let authority = endpoint.replace("http://", "");
    let mut socket = TcpStream::connect(&authority)?;
    // A member that is not ready yet accepts connections but does not answer.
    socket.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    write!(socket, "GET /metrics HTTP/1.1\r\nHost: {authority}\r\nConnection: close\r\n\r\n")?;
    let mut text = String::new();
    socket.read_to_string(&mut text)?;
    Ok(text)
}

/// Connects a client to this endpoint, and waits until that succeeds. No call waits longer than [`TIMEOUT`]
/// for an answer.
pub async fn connect(endpoint: &str) -> Client {
    let begun = Instant::now();
    loop {
        let options = ConnectOptions::new().with_timeout(TIMEOUT);
        match Client::connect([endpoint], Some(options)).await {
            Ok(client) => return client,
            Err(error) => assert!(begun.elapsed() < TIMEOUT, "cannot connect to {endpoint}: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
