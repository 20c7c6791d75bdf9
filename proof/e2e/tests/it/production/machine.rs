//! A machine of a cluster. The ports of `quorate init` are fixed, so each has a loopback address of its own.

use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::process::{Command, Stdio};

use quorate_harness::cluster::bare;
use quorate_harness::process;
use quorate_tls::KeyPair;
use serde_json::{Value, json};

use super::application::App;
use super::calls::{Grpc, Port};
use super::{Result, items, retry};
use crate::common::{Process, program, quorate};

pub const CLIENT_PORT: u16 = 2379;
/// The process that listens on this port of an address has reserved the address.
const RESERVATION_PORT: u16 = 2378;
const SETTINGS: &str = "--set=wal-segment-bytes=8388608 --set=bcrypt-cost=4 --set=cache-memory=512MB";

pub struct Machine {
    pub address: IpAddr,
    process: Option<Process>,
    folder: tempfile::TempDir,
    _reservation: TcpListener,
}

/// Returns a command's standard output, or its error message.
fn finish(command: &mut Command) -> Result<String> {
    let output = process::output(command.stdin(Stdio::null()));
    match output.status.success() {
        true => Ok(String::from_utf8(output.stdout).expect("text")),
        false => Err(String::from_utf8(output.stderr).expect("text")),
    }
}

/// Returns the token in the line that `init` and `token` print.
pub fn token_of(line: &str) -> String {
    line.split(' ').find(|word| word.starts_with("Q1.")).expect(line).into()
}

/// Starts a cluster, and waits until all members vote. The flags are for `init`.
pub fn cluster<const N: usize>(flags: &str) -> [Machine; N] {
    let mut machines = std::array::from_fn(|_| Machine::new());
    machines[0].start(&format!("init {flags}"));
    machines[0].process().prints("HOST");
    let token = token_of(&machines[0].process().output());
    machines[1..].iter_mut().for_each(|machine| machine.launch(&format!("join {token}")));
    machines.iter_mut().for_each(Machine::await_ready);
    machines.iter().for_each(|machine| machine.await_voters(N));
    machines
}

impl Machine {
    pub fn new() -> Machine {
        let [.., high, low] = std::process::id().to_be_bytes();
        let reserve = |host| TcpListener::bind((Ipv4Addr::new(127, high | 128, low, host), RESERVATION_PORT));
        let reservation = (1..255).find_map(|host| reserve(host).ok()).expect("a free address");
        Machine {
            address: reservation.local_addr().expect("an address").ip(),
            process: None,
            folder: tempfile::tempdir().expect("a directory"),
            _reservation: reservation,
        }
    }

    /// Returns the path of a file in the data directory.
    pub fn path(&self, name: &str) -> String {
        format!("{}/data/{name}", self.folder.path().display())
    }

    pub fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).expect(name)
    }

    /// A token in the line is passed in a file.
    fn setup_command(&self, line: &str) -> Command {
        let argument = |word: &str| {
            if !word.starts_with("Q1.") {
                return word.to_owned();
            }
            let file = self.folder.path().join("token");
            std::fs::write(&file, word).expect("written");
            format!("--token-file={}", file.display())
        };
        let mut command = quorate();
        command.args(line.split_whitespace().map(argument)).args(SETTINGS.split(' '));
        command.args(["--data-dir", &self.path(""), "--address", &self.address.to_string()]);
        command
    }

    /// Runs `init` or `join` with `--no-start`.
    pub fn set_up(&self, line: &str) -> Result<String> {
        finish(self.setup_command(line).arg("--no-start"))
    }

    /// Runs the line that `init` or `token` has printed in a shell, with `--no-start`.
    pub fn set_up_as_printed(&self, line: &str) -> Result<String> {
        let (token, join) = line.trim().split_once(" | quorate ").expect("no token among the arguments");
        let join = join.replace("DIR", &self.path("")).replace("HOST", &self.address.to_string());
        finish(
            bare("sh".as_ref())
                .args(["-c", &format!("{token} | {} {join} {SETTINGS} --no-start", program())]),
        )
    }

    fn launch(&mut self, line: &str) {
        self.process = Some(Process::start(&mut self.setup_command(line)));
    }

    /// Runs `init` or `join`, and waits until the member serves.
    pub fn start(&mut self, line: &str) {
        self.launch(line);
        self.await_ready();
    }

    /// Like [`start`](Self::start), with the program of an earlier release.
    pub fn start_release(&mut self, program: &std::path::Path, line: &str) {
        self.process = Some(Process::start(bare(program).args(self.setup_command(line).get_args())));
        self.await_ready();
    }

    /// Starts the member as a service manager does, without waiting.
    pub fn serve(&mut self) {
        let file = self.path("quorate.yaml");
        self.process = Some(Process::start(quorate().args(["serve", "--config-file", &file])));
    }

    pub fn await_ready(&mut self) {
        self.process().says("ready to serve client requests");
    }

    pub fn process(&mut self) -> &mut Process {
        self.process.as_mut().expect("it has been started")
    }

    pub fn kill(&mut self) {
        self.process().kill();
    }

    pub fn log(&self) -> String {
        self.process.as_ref().map(Process::said).unwrap_or_default()
    }

    /// Returns a command that runs with `admin.env`.
    pub fn command(&self, line: &str) -> Command {
        let mut shell = bare("sh".as_ref());
        shell.args(["-c", r#". "$0" && exec "$@""#, &self.path("admin.env"), program()]);
        shell.args(line.split_whitespace()).arg("--command-timeout=50s");
        shell
    }

    pub fn run(&self, line: &str) -> Result<String> {
        finish(&mut self.command(line))
    }

    #[track_caller]
    pub fn ok(&self, line: &str) -> String {
        self.run(line).expect(line)
    }

    #[track_caller]
    pub fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} -w json"))).expect("JSON")
    }

    /// Creates an application, which then creates its topic.
    #[track_caller]
    pub fn create_app(&self, name: &str) -> App {
        let app = App::parse(&self.ok(&format!("app create {name}")));
        retry(|| app.create_topic(&app.topic(), 1));
        app
    }

    /// Returns the certificate `admin` or `member`.
    pub fn certificate(&self, name: &str) -> KeyPair {
        KeyPair {
            cert_file: self.path(&format!("tls/{name}.pem")).into(),
            key_file: self.path(&format!("tls/{name}-key.pem")).into(),
        }
    }

    pub fn port(&self, port: u16) -> Port {
        Port {
            address: (self.address, port).into(),
            ca_file: Some(self.path("tls/ca.pem")),
            certificate: None,
        }
    }

    pub fn root(&self) -> Result<Grpc> {
        self.port(CLIENT_PORT).presenting(self.certificate("admin")).grpc()
    }

    pub fn metrics(&self) -> String {
        let (status, text) =
            self.port(CLIENT_PORT).presenting(self.certificate("admin")).http("GET /metrics", &[], "");
        assert_eq!(status, 200, "{text}");
        text
    }

    /// Waits until the cluster has this many members, and all of them vote.
    #[track_caller]
    pub fn await_voters(&self, count: usize) {
        retry(|| {
            let list = self.root()?.call("MemberList", json!({}))?;
            let members = items(&list["members"]);
            let is_done = members.len() == count && members.iter().all(|it| it["isLearner"] != true);
            is_done.then_some(()).ok_or_else(|| list.to_string())
        });
    }

    /// Waits until every group has all its replicas, and the cluster survives this many losses.
    #[track_caller]
    pub fn await_tolerance(&self, losses: u32) {
        retry(|| {
            let status = self.root()?.call("ClusterStatus", json!({}))?;
            let is_healthy = items(&status["groups"]).iter().all(|it| it["state"] == "HEALTHY");
            let is_done = is_healthy && status["tolerance"].as_str() == Some(&losses.to_string());
            is_done.then_some(()).ok_or_else(|| status.to_string())
        });
    }

    /// Waits for an event with this action, whose detail contains this text.
    #[track_caller]
    pub fn await_event(&self, action: &str, detail: &str) -> Value {
        let has_detail = |it: &Value| it["detail"].as_str().unwrap_or_default().contains(detail);
        retry(|| {
            let list = self.root()?.call("EventList", json!({}))?;
            let found = items(&list["events"]).iter().find(|it| it["action"] == action && has_detail(it));
            found.cloned().ok_or_else(|| format!("no event `{action}` with {detail:?}: {list}"))
        })
    }
}

/// Kills all members, and starts them again.
pub fn restart(machines: &mut [Machine]) {
    machines.iter_mut().for_each(Machine::kill);
    machines.iter_mut().for_each(Machine::serve);
    machines.iter_mut().for_each(Machine::await_ready);
}

impl Drop for Machine {
    fn drop(&mut self) {
        let log = self.log();
        if std::thread::panicking() {
            let lines = Vec::from_iter(log.lines());
            eprintln!("--- {}\n{}", self.address, lines[lines.len().saturating_sub(12)..].join("\n"));
        } else {
            assert!(!log.contains("panicked"), "{log}");
        }
    }
}
