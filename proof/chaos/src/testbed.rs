//! The cluster under test, with TLS on all ports and authentication, and the commands of its operator.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_harness::cluster::{Host, bare};
use quorate_harness::dial::Dialer;
use quorate_harness::{Cluster, Setup, TIMEOUT, process};
use quorate_tls::issue::{Authority, Subject};
use quorate_tls::{ClientSettings, KeyPair};
use serde_json::Value;

use crate::faults::Part;
use crate::history::{Group, Status};
use crate::machines::Machine;
use crate::{MEMBERS, Options, Result, retry};

/// The login of all clients. The operator is `root`, by its certificate.
pub const USER: &str = "app";
pub const PASSWORD: &str = "secret-of-the-app";

/// How long replicas may take to move or to catch up.
pub const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);

pub struct Testbed {
    /// Empty without namespaces. Dropped before the cluster, whose members cannot end on a frozen disk.
    pub machines: Vec<Machine>,
    pub cluster: Cluster,
    /// How often each member has been started.
    pub starts: Arc<[AtomicU64; MEMBERS]>,
    /// How long a client waits for an answer.
    pub timeout: Duration,
    /// The time between two writes of one client.
    pub interval: Duration,
    pub has_erasure: bool,
    pub binary: PathBuf,
    /// False if the members run a release without AMQP.
    pub has_amqp: bool,
    ids: [u64; MEMBERS],
    logs: Option<PathBuf>,
}

impl Testbed {
    /// Starts at most [`MEMBERS`] members, with the words of `launcher` before their program, and `flags`
    /// before those of `options`.
    pub fn start(options: &Options, members: usize, launcher: &[&str], flags: &[&str]) -> Testbed {
        let has_amqp = has_flag(&options.binary, "--listen-amqp-urls");
        let mut setup = Setup {
            client_scheme: "https",
            peer_scheme: "https",
            s3_scheme: Some("https"),
            kafka_scheme: Some("https"),
            amqp_scheme: has_amqp.then_some("https"),
            ..Setup::new(&options.binary, members)
                .with_caches()
                .flag("--bcrypt-cost=4")
                .flag("--client-cert-auth")
        };
        setup.flags.extend(flags.iter().map(|flag| flag.to_string()));
        setup.flags.extend_from_slice(&options.flags);
        let mut testbed = Testbed {
            machines: Vec::new(),
            cluster: match options.isolation {
                // The members' ids follow from their URLs, so the seed also decides where replicas are.
                Some(_) => Cluster::prepare_at(setup, 10_000 + (options.plan.seed % 200) as u16 * 100),
                None => Cluster::prepare(setup),
            },
            starts: Arc::default(),
            timeout: options.timeout,
            interval: options.interval,
            has_erasure: options.has_erasure,
            binary: options.binary.clone(),
            has_amqp,
            ids: [0; MEMBERS],
            logs: options.logs.clone(),
        };
        let has_own_clocks = options.plan.faults.iter().any(|fault| fault.part == Part::Clock);
        for at in 0..members {
            let machine =
                options.isolation.as_ref().map(|it| Machine::create(it, testbed.cluster.home(), at));
            let local = || Host { address: Ipv4Addr::LOCALHOST, launcher: Vec::new() };
            let mut host = machine.as_ref().map_or_else(local, |machine| machine.host(has_own_clocks));
            host.launcher.extend(launcher.iter().map(|word| word.to_string()));
            testbed.cluster.set_host(at, host);
            testbed.machines.extend(machine);
        }
        testbed.issue_certificates().expect("certificates");
        (0..members).for_each(|at| testbed.launch(at, &[]));
        (0..members).for_each(|at| testbed.cluster.await_ready(at));
        testbed.read_ids().and_then(|()| testbed.create_users()).expect("the cluster is set up");
        testbed
    }

    fn authority(&self) -> PathBuf {
        self.cluster.home().join("ca.pem")
    }

    pub fn key_pair(&self, name: &str) -> KeyPair {
        let path = self.cluster.home().join(name);
        KeyPair { cert_file: path.with_extension("pem"), key_file: path.with_extension("key") }
    }

    fn issue_certificates(&self) -> Result<()> {
        let authority = Authority::new("chaos")?;
        authority.write_certificate(&self.authority())?;
        for name in ["root", "client"] {
            authority.issue(&Subject::new(name, &[]))?.write(&self.key_pair(name))?;
        }
        for at in 0..self.cluster.len() {
            let name = format!("m{at}");
            let subject = Subject::new(&name, &[&self.cluster.address(at).to_string()]);
            authority.issue(&subject)?.write(&self.key_pair(&name))?;
        }
        Ok(())
    }

    fn create_users(&self) -> Result<()> {
        // The faults are aimed at groups of three replicas.
        retry(TIMEOUT, || self.operate("replicas 3"))?;
        for line in [
            "user add root --no-password",
            "user grant-role root root",
            &format!("user add {USER}:{PASSWORD}"),
            &format!("role add {USER}"),
            &format!("user grant-role {USER} {USER}"),
            "auth enable --all-keyspaces",
        ] {
            self.operate(line)?;
        }
        Ok(())
    }

    /// Lets the clients read and write the keys with this prefix.
    pub fn grant(&self, prefix: &str) -> Result<()> {
        self.operate(&format!("role grant-permission {USER} readwrite {prefix} --prefix")).map(drop)
    }

    /// Like `grant`, for Kafka's resources, such as `topic/NAME`. Release 0.5 has no command for ACLs, and
    /// takes a permission for keys instead.
    pub fn grant_acl(&self, prefix: &str) -> Result<()> {
        let line = format!("role grant-acl {USER} readwrite {prefix}*");
        match self.ask(&line) {
            Err(error) if error.to_string().contains("unrecognized subcommand") => {
                self.grant(&format!("kafka/{prefix}"))
            }
            _ => self.operate(&line).map(drop),
        }
    }

    /// Returns the TLS settings of a client that offers these application protocols.
    pub fn tls(&self, protocols: &'static [&'static str]) -> quorate_tls::Client {
        self.tls_of("client", protocols)
    }

    /// Works like `tls`, with the certificate of this name.
    pub fn tls_of(&self, name: &str, protocols: &'static [&'static str]) -> quorate_tls::Client {
        let settings = ClientSettings {
            certificate: Some(self.key_pair(name)),
            trusted_ca_file: Some(self.authority()),
            protocols,
            ..ClientSettings::default()
        };
        quorate_tls::Client::new(settings).expect("valid settings")
    }

    /// Returns the way to one port of each member.
    pub fn dialers(&self, port: fn(&Cluster, usize) -> u16) -> Vec<Dialer> {
        Vec::from_iter((0..self.cluster.len()).map(|at| Dialer {
            address: (self.cluster.address(at), port(&self.cluster, at)).into(),
            tls: Some(self.tls(&[]).config()),
            timeout: self.timeout,
        }))
    }

    fn data_dir(&self, at: usize) -> PathBuf {
        self.machines.get(at).map_or(self.cluster.data_dir(at), |machine| machine.disk().join("data"))
    }

    /// Starts a member without waiting.
    pub fn launch(&mut self, at: usize, more: &[&str]) {
        let pair = self.key_pair(&format!("m{at}"));
        let mut flags = vec![
            format!("--data-dir={}", self.data_dir(at).display()),
            format!("--listen-metrics-urls={}", self.cluster.spare_url(at)),
        ];
        for side in ["", "peer-"] {
            flags.push(format!("--{side}cert-file={}", pair.cert_file.display()));
            flags.push(format!("--{side}key-file={}", pair.key_file.display()));
            flags.push(format!("--{side}trusted-ca-file={}", self.authority().display()));
        }
        let flags = Vec::from_iter(flags.iter().map(String::as_str).chain(more.iter().copied()));
        self.cluster.launch_with(at, &flags);
        self.starts[at].fetch_add(1, Ordering::Relaxed);
    }

    pub fn is_running(&mut self, at: usize) -> bool {
        self.cluster.runs(at) && self.cluster.member_mut(at).ended().is_none()
    }

    /// Sends SIGTERM, and waits. A member that does not end is killed, which is an error.
    pub fn stop(&mut self, at: usize) -> Result<()> {
        if self.is_running(at) {
            self.cluster.member(at).signal(rustix::process::Signal::TERM);
        }
        self.await_end(at)
    }

    fn await_end(&mut self, at: usize) -> Result<()> {
        let ended = retry(TIMEOUT, || match self.is_running(at) {
            true => Err(format!("m{at} does not end").into()),
            false => Ok(()),
        });
        self.cluster.bury(at);
        ended
    }

    pub fn drain(&self, at: usize) -> Result<()> {
        retry(RECOVERY_TIMEOUT, || self.ask(&format!("node drain m{at}"))).map(drop)
    }

    /// Drains and removes a member, and lets a new one join at its address.
    pub fn replace(&mut self, at: usize) -> Result<()> {
        self.drain(at)?;
        self.remove(at)?;
        self.await_end(at)?;
        self.add(at)
    }

    fn remove(&self, at: usize) -> Result<()> {
        let other = (at + 1) % self.cluster.len();
        retry(RECOVERY_TIMEOUT, || {
            // An earlier attempt may have failed after it had taken effect.
            let members = answer(&self.run(other, "member list"))?;
            if list(&members["members"]).any(|row| row["ID"] == self.ids[at]) {
                answer(&self.run(other, &format!("member remove m{at}")))?;
            }
            Ok(())
        })
    }

    fn add(&mut self, at: usize) -> Result<()> {
        std::fs::remove_dir_all(self.data_dir(at))?;
        self.operate(&format!("member add m{at} --peer-urls {}", self.cluster.peer_url(at)))?;
        self.launch(at, &["--initial-cluster-state=existing"]);
        self.read_ids()?;
        self.await_placement()
    }

    /// Empties the disk of a member that does not run.
    pub fn wipe(&self, at: usize) {
        std::fs::remove_dir_all(self.data_dir(at)).expect("the member has a directory");
    }

    /// Starts the members that do not run. The one with the empty disk is replaced, if it has been refused.
    pub fn restart_all(&mut self, wiped: usize) -> Result<()> {
        let others = Vec::from_iter((0..self.cluster.len()).filter(|at| *at != wiped));
        for &at in &others {
            if !self.is_running(at) {
                self.launch(at, &[]);
            }
        }
        retry(TIMEOUT, || others.iter().try_for_each(|at| self.check_ready(*at)))?;
        // A member that was replaced before has now taken its founder's id. It is refused for that id, and
        // not for its disk, so its directory does not count as lost.
        if self.check_ready(wiped).is_err()
            && !self.cluster.member(wiped).said().contains("with another disk")
        {
            self.cluster.bury(wiped);
            self.wipe(wiped);
        }
        retry(RECOVERY_TIMEOUT, || {
            if !self.is_running(wiped) {
                self.launch(wiped, &["--replace-lost-disk"]);
            }
            self.check_ready(wiped)
        })?;
        self.read_ids()
    }

    fn check_ready(&self, at: usize) -> Result<()> {
        let said = self.cluster.member(at).said();
        match said.contains("ready to serve client requests") {
            true => Ok(()),
            false => {
                Err(format!("m{at} does not return: {}", said.lines().last().unwrap_or_default()).into())
            }
        }
    }

    /// Waits until every member has replicas, and none moves.
    pub fn await_placement(&self) -> Result<()> {
        let mut previous = Vec::new();
        retry(RECOVERY_TIMEOUT, || {
            std::thread::sleep(Duration::from_secs(1));
            let nodes = self.ask("node list")?;
            let counts = |node: &Value| ["replicas", "moving", "leads"].map(|field| node[field].as_u64());
            let counts = Vec::from_iter(list(&nodes["nodes"]).map(counts));
            let is_placed = list(&nodes["nodes"]).all(|node| node["moving"] == 0 && node["replicas"] != 0);
            match std::mem::replace(&mut previous, counts) == previous && is_placed {
                true => Ok(()),
                false => Err(format!("the placement does not settle: {nodes}").into()),
            }
        })
    }

    /// Waits until no blocks are left under an earlier erasure code, and no fragment is missing.
    pub fn await_conversion(&self, timeout: Duration) -> Result<()> {
        retry(timeout, || {
            let status = self.ask("files erasure")?;
            let is_done = list(&status["earlier_codes"]).next().is_none() && status["degraded_bytes"] == 0;
            if is_done { Ok(()) } else { Err(format!("the conversion does not end: {status}").into()) }
        })
    }

    /// Runs `quorate` with these words and all endpoints, of which that of `first` is the first.
    pub fn run(&self, first: usize, line: &str) -> Output {
        process::output(&mut self.command(first, line))
    }

    /// Like `ask`, but a command that takes longer than `timeout` is killed.
    pub fn ask_within(&self, first: usize, line: &str, timeout: Duration) -> Result<Value> {
        let output = process::output_within(&mut self.command(first, line), timeout);
        answer(&output.ok_or_else(|| format!("killed after {timeout:?}"))?)
    }

    fn command(&self, first: usize, line: &str) -> Command {
        let root = self.key_pair("root");
        let files = [("cacert", self.authority()), ("cert", root.cert_file), ("key", root.key_file)];
        let members = Vec::from_iter((first..self.cluster.len()).chain(0..first));
        let mut command = bare(&self.binary);
        command.args(line.split(' ')).args(["-w", "json", "--command-timeout=20s"]);
        command.args(files.map(|(flag, file)| format!("--{flag}={}", file.display())));
        command.args(["--endpoints", &self.cluster.endpoints_of(&members)]).stdin(Stdio::null());
        command
    }

    /// Runs a command once, and returns its output.
    pub fn ask(&self, line: &str) -> Result<Value> {
        answer(&self.run(0, line))
    }

    /// Repeats a command until it succeeds, or finds that an earlier attempt has.
    pub fn operate(&self, line: &str) -> Result<Value> {
        retry(TIMEOUT, || match self.ask(line) {
            Err(error) if error.to_string().contains("already") => Ok(Value::Null),
            result => result.map_err(|error| format!("`quorate {line}`: {error}").into()),
        })
    }

    fn read_ids(&mut self) -> Result<()> {
        let members = self.operate("member list")?;
        for at in 0..self.cluster.len() {
            let row = list(&members["members"]).find(|row| row["peerURLs"][0] == self.cluster.peer_url(at));
            self.ids[at] = row.and_then(|row| row["ID"].as_u64()).ok_or("a member is not listed")?;
        }
        Ok(())
    }

    /// Returns the member that has this id.
    pub fn member(&self, id: &Value) -> Option<usize> {
        self.ids.iter().position(|own| id == own)
    }

    pub fn status(&self, first: usize) -> Status {
        let output = self.run(first, "status --groups");
        let json: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let group = |group: &Value| Group {
            name: format!("{} {}", text(&group["kind"]), text(&group["name"])),
            state: text(&group["state"]),
            wanted: group["wanted"].as_u64().unwrap_or_default() as usize,
            current: list(&group["current"]).filter_map(|id| self.member(id)).collect(),
        };
        let down = list(&json["members"]).filter(|member| member["state"] == "down");
        Status {
            is_success: output.status.success(),
            down: down.filter_map(|member| self.member(&member["id"])).collect(),
            groups: list(&json["groups"]).map(group).collect(),
            findings: String::from_utf8_lossy(&output.stderr).trim().to_owned(),
        }
    }

    /// Writes a file into the folder of logs, if there is one.
    pub fn save(&self, name: &str, text: &str) {
        if let Some(folder) = &self.logs
            && let Err(error) = std::fs::write(folder.join(name), text)
        {
            eprintln!("cannot write {name} into {}: {error}", folder.display());
        }
    }

    pub fn save_logs(&self) {
        (0..self.cluster.len()).for_each(|at| self.save(&format!("m{at}.log"), &self.cluster.log(at)));
    }
}

impl Drop for Testbed {
    fn drop(&mut self) {
        self.save_logs();
    }
}

fn has_flag(binary: &Path, flag: &str) -> bool {
    let help = process::output(bare(binary).args(["serve", "--help"]));
    String::from_utf8_lossy(&help.stdout).contains(flag)
}

pub fn answer(output: &Output) -> Result<Value> {
    match output.status.success() {
        true => Ok(serde_json::from_slice(&output.stdout).unwrap_or_default()),
        false => Err(String::from_utf8_lossy(&output.stderr).trim().into()),
    }
}

/// Returns the elements of a JSON array, and none of another value.
pub fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}
