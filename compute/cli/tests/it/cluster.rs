//! Starts a compute cluster of real processes, and a Quorate server for it to use. A [`Gate`] blocks a job's
//! tasks until the test lets them continue.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::{LazyLock, mpsc};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::data::{folder, names};

/// The path of the store's program: `QUORATE_TEST_PROGRAM`, or else the `quorate` binary of the main
/// workspace, which Cargo first brings up to date.
pub static STORE: LazyLock<PathBuf> = LazyLock::new(|| {
    if let Some(program) = std::env::var_os("QUORATE_TEST_PROGRAM") {
        return program.into();
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut build = Command::new(env!("CARGO"));
    build.args(["build", "--bin", "quorate", "--target-dir", "target"]).current_dir(&root);
    // Some build scripts watch the variables that describe this package, and would run again.
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            build.env_remove(name);
        }
    }
    assert!(build.status().unwrap().success());
    root.join("target/debug/quorate")
});

/// Returns the path of the program in `examples/stages.rs`.
pub fn stages() -> PathBuf {
    PathBuf::from(env!("CARGO_BIN_EXE_quorate-compute")).with_file_name("examples").join("stages")
}

pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < Duration::from_secs(60), "never: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Waits for a command's output, for at most five minutes. The limit is needed because a client would wait
/// forever if the only scheduler has lost its lease and exited.
pub fn wait_for_output(child: Child) -> Output {
    let id = child.id().to_string();
    let (sender, ended) = mpsc::channel();
    std::thread::spawn(move || {
        let _ = sender.send(child.wait_with_output());
    });
    let Ok(output) = ended.recv_timeout(Duration::from_secs(300)) else {
        let _ = Command::new("kill").args(["-s", "KILL", &id]).status();
        panic!("never: the command ends");
    };
    output.unwrap()
}

/// A process that is killed when this value is dropped.
pub struct Process(pub Child);

impl Process {
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    pub fn signal(&self, name: &str) {
        let sent = Command::new("kill").args(["-s", name, &self.id().to_string()]).status();
        assert!(sent.unwrap().success());
    }

    pub fn kill(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub struct Cluster {
    pub program: PathBuf,
    pub schedulers: Vec<Process>,
    pub executors: Vec<Process>,
    /// The environment variables for all processes that start from now on.
    pub variables: Vec<(&'static str, String)>,
    pub s3_port: u16,
    pub kafka_port: u16,
    url: String,
    store: Process,
    folder: TempDir,
}

impl Cluster {
    /// Starts a cluster. Executors have one processor each, so that a waiting task occupies a whole executor.
    pub fn start(program: PathBuf, executors: usize) -> Self {
        Self::without_processes(program).with_processes(executors)
    }

    /// Starts a cluster that accepts job records which a test has written.
    pub fn without_secret(program: PathBuf, executors: usize) -> Self {
        let mut cluster = Self::without_processes(program);
        cluster.variables.push(("QUORATE_COMPUTE_NO_SECRET", "true".into()));
        cluster.with_processes(executors)
    }

    fn with_processes(mut self, executors: usize) -> Self {
        self.add_scheduler();
        wait_until("a scheduler leads", || self.says("scheduler-0", "leads"));
        for _ in 0..executors {
            self.add_executor(&["--allow-commands"]);
        }
        self
    }

    /// Starts only the store.
    pub fn without_processes(program: PathBuf) -> Self {
        let folder = folder(&[]);
        let ([port, s3_port, kafka_port], store) = start_store(folder.path());
        let url = format!("http://127.0.0.1:{port}");
        let (schedulers, executors, variables) = (vec![], vec![], vec![]);
        Cluster { program, schedulers, executors, variables, url, s3_port, kafka_port, store, folder }
    }

    /// Ends all processes, and starts an empty store with the same flags.
    pub fn replace_store(&mut self) {
        self.schedulers.clear();
        self.executors.clear();
        self.store.kill();
        fs::remove_dir_all(self.folder.path().join("store")).unwrap();
        let ports = [self.url.rsplit_once(':').unwrap().1.parse().unwrap(), self.s3_port, self.kafka_port];
        let mut store = None;
        wait_until("the ports are free", || {
            store = start_store_at(self.folder.path(), ports);
            store.is_some()
        });
        self.store = store.unwrap();
    }

    /// Returns the store's URL.
    pub fn url(&self) -> &str {
        &self.url
    }

    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        self.configure(command.args(arguments));
        command
    }

    /// Sets the environment variables of a command, so that it reaches this store and no other.
    pub fn configure(&self, command: &mut Command) {
        command.env("ETCDCTL_ENDPOINTS", &self.url).env_remove("QUORATE_COMPUTE_SECRET_FILE");
        command.env("XDG_STATE_HOME", self.folder.path());
        for (name, _) in std::env::vars_os() {
            if ["AWS_", "KAFKA_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
                command.env_remove(name);
            }
        }
        command.env("QUORATE_KAFKA_SERVER", format!("127.0.0.1:{}", self.kafka_port));
        command.envs(self.variables.iter().cloned());
    }

    pub fn add_scheduler(&mut self) {
        let folder = self.folder.path().to_str().unwrap().to_owned();
        self.start_scheduler(&["--folder", &folder]);
    }

    pub fn start_scheduler(&mut self, flags: &[&str]) {
        let name = format!("scheduler-{}", self.schedulers.len());
        let mut command = self.command(&[&["scheduler"], flags].concat());
        self.schedulers.push(start(&mut command, self.folder.path(), &name));
    }

    /// Starts an executor, and waits until its log says that it works for the scheduler.
    pub fn add_executor(&mut self, flags: &[&str]) {
        let name = self.start_executor(flags);
        wait_until("an executor serves the scheduler", || self.says(&name, "serves"));
    }

    /// Starts an executor, and returns the name of its log.
    pub fn start_executor(&mut self, flags: &[&str]) -> String {
        let name = format!("executor-{}", self.executors.len());
        let mut command = self.command(&["executor", "--cores", "1", "--memory", "256", "--scratch"]);
        command.arg(self.folder.path()).args(flags);
        self.executors.push(start(&mut command, self.folder.path(), &name));
        name
    }

    /// Returns the port of an executor.
    pub fn port(&self, executor: usize) -> String {
        let log = fs::read_to_string(self.folder.path().join(format!("executor-{executor}.log"))).unwrap();
        let (_, rest) = log.split_once("the executor 127.0.0.1:").unwrap();
        rest.split(' ').next().unwrap().to_owned()
    }

    /// Counts the folders that executors have for data between stages.
    pub fn scratch_folders(&self) -> usize {
        names(self.folder.path()).iter().filter(|name| name.starts_with("quorate-executor-")).count()
    }

    pub fn says(&self, process: &str, text: &str) -> bool {
        says(self.folder.path(), process, text)
    }

    pub fn run(&self, arguments: &[&str]) -> Output {
        let mut command = self.command(arguments);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        wait_for_output(command.spawn().unwrap())
    }

    /// Runs a client command of the `quorate` binary against the store, and returns its output.
    pub fn store(&self, arguments: &[&str]) -> String {
        let output = Command::new(&*STORE).args(arguments).args(["--endpoints", &self.url]).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    /// Runs a command that must fail, and returns the last line of its standard error.
    #[track_caller]
    pub fn error(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        assert!(!output.status.success());
        let text = String::from_utf8(output.stderr).unwrap();
        text.lines().next_back().unwrap_or_default().to_owned()
    }

    /// Runs a command that must succeed, and returns its output.
    #[track_caller]
    pub fn printed(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let logs = fs::read_dir(self.folder.path()).unwrap().map(|entry| entry.unwrap().path());
            for log in logs.filter(|path| path.extension().is_some_and(|extension| extension == "log")) {
                println!("== {}\n{}", log.display(), fs::read_to_string(&log).unwrap());
            }
        }
    }
}

/// Starts the store, and returns its ports for etcd, S3 and Kafka. The store also needs the first plus 1
/// for its peers. That port may be in use, so a failed start is retried with other ports.
fn start_store(folder: &Path) -> ([u16; 3], Process) {
    for _ in 0..20 {
        let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let ports = listeners.map(|listener| listener.local_addr().unwrap().port());
        if let Some(store) = start_store_at(folder, ports) {
            return (ports, store);
        }
    }
    panic!("the store does not start: {}", fs::read_to_string(folder.join("store.log")).unwrap());
}

fn start_store_at(folder: &Path, ports: [u16; 3]) -> Option<Process> {
    let [port, s3_port, kafka_port] = ports.map(|port| port.to_string());
    let mut store = Command::new(&*STORE);
    store.args(["dev", "--nodes", "1", "--client-port", &port]);
    store.args(["--s3-port", &s3_port, "--kafka-port", &kafka_port, "--data-dir"]);
    let mut store = start(store.arg(folder.join("store")), folder, "store");
    let (mut is_ready, mut has_ended) = (false, false);
    wait_until("the store is ready, or has ended", || {
        is_ready = says(folder, "store", "Ctrl-C");
        has_ended = store.0.try_wait().unwrap().is_some();
        is_ready || has_ended
    });
    (is_ready && !has_ended).then_some(store)
}

fn start(command: &mut Command, logs: &Path, name: &str) -> Process {
    let log = File::create(logs.join(name).with_extension("log")).unwrap();
    let command = command.stdout(log.try_clone().unwrap()).stderr(log).stdin(Stdio::null());
    Process(command.spawn().unwrap())
}

fn says(logs: &Path, name: &str, text: &str) -> bool {
    fs::read_to_string(logs.join(name).with_extension("log")).unwrap().contains(text)
}

/// A shell command that holds the tasks of a stage until the test opens the gate, and then copies its input
/// to its output.
pub struct Gate(TempDir);

impl Gate {
    pub fn new() -> Self {
        Gate(folder(&[]))
    }

    /// Returns the gate's shell command. The first `free` tasks pass without waiting. The others also stop
    /// waiting when the gate is dropped, so that none outlives the test.
    pub fn command(&self, free: usize) -> String {
        let gate = self.0.path().display();
        format!(
            "at=1; while ! mkdir {gate}/began-$at 2>/dev/null; do [ -d {gate} ] || exit; at=$((at+1)); done; \
             echo $PPID >{gate}/began-$at/new; mv {gate}/began-$at/new {gate}/began-$at/executor; \
             [ $at -le {free} ] || while [ -d {gate} ] && [ ! -e {gate}/open ]; do sleep 0.02; done; \
             cat; mkdir {gate}/ended-$at"
        )
    }

    /// Returns true if at least `began` tasks have reached the gate, and the first `ended` of them have
    /// passed it and copied their input.
    pub fn has(&self, began: usize, ended: usize) -> bool {
        let is_there = |name: String| self.0.path().join(name).exists();
        (1..=began).all(|at| is_there(format!("began-{at}/executor")))
            && (1..=ended).all(|at| is_there(format!("ended-{at}")))
    }

    /// Returns the process id of the executor that ran the `at`-th task to reach the gate. `at` counts from
    /// 1.
    pub fn executor(&self, at: usize) -> u32 {
        let id = fs::read_to_string(self.0.path().join(format!("began-{at}/executor"))).unwrap();
        id.trim().parse().unwrap()
    }

    pub fn open(&self) {
        File::create(self.0.path().join("open")).unwrap();
    }
}
