//! The two sides of a comparison: the engine, and a server in a process of its own.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use quorate_commands::{ClientId, commands};
use quorate_resp::{Frame, encode_request};

use super::request::Request;
use crate::common::{Driver, show};
use crate::skip::skip;

const CLIENTS: usize = 3;

/// This limit only ends a test that would hang.
const PATIENCE: Duration = Duration::from_secs(120);

pub trait Server {
    fn serves(&self, name: &str) -> bool;

    /// Forgets all data and sessions. A server without a clock of its own keeps its time fixed at `now_ms`.
    fn reset(&mut self, now_ms: u64);

    fn call(&mut self, client: usize, request: &Request) -> Frame;

    fn send(&mut self, client: usize, request: &Request);

    /// Returns all that has been sent to a client, which must not be in a transaction.
    fn receive(&mut self, client: usize) -> Vec<Frame>;

    fn begin_rewrite(&mut self) {}

    fn assert_replicated(&mut self) {}
}

pub struct Quorate {
    driver: Driver,
    clients: [ClientId; CLIENTS],
}

impl Quorate {
    pub fn new() -> Self {
        let mut driver = Driver::new();
        Quorate { clients: [(); CLIENTS].map(|()| driver.connect()), driver }
    }
}

impl Server for Quorate {
    fn serves(&self, name: &str) -> bool {
        let mut all = commands().flat_map(|command| command.subcommands().iter().chain([command]));
        all.any(|command| command.name == name && command.refusal().is_none())
    }

    fn reset(&mut self, now_ms: u64) {
        *self = Quorate::new();
        self.driver.set_time(now_ms);
    }

    fn call(&mut self, client: usize, request: &Request) -> Frame {
        self.driver.call(self.clients[client], &request.0)
    }

    fn send(&mut self, client: usize, request: &Request) {
        self.driver.send(self.clients[client], &request.0);
    }

    fn receive(&mut self, client: usize) -> Vec<Frame> {
        [self.driver.replies(self.clients[client]), self.driver.pushes(self.clients[client])].concat()
    }

    fn begin_rewrite(&mut self) {
        self.driver.begin_rewrite();
    }

    fn assert_replicated(&mut self) {
        self.driver.assert_replicated();
    }
}

/// A server that listens only on a Unix socket in a temporary folder.
pub struct Process {
    child: Child,
    pub folder: PathBuf,
    clients: Vec<UnixStream>,
    buffer: Vec<u8>,
}

impl Process {
    /// Starts the program that an environment variable names, or reports the test as skipped.
    pub fn start(variable: &str) -> Option<Process> {
        static STARTED: AtomicU32 = AtomicU32::new(0);
        let Some(program) = env::var_os(variable) else {
            skip(&format!("{variable} is not set"));
            return None;
        };
        let number = STARTED.fetch_add(1, Ordering::Relaxed);
        let folder = env::temp_dir().join(format!("quorate-oracle-{}-{number}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let child = Command::new(program)
            .args(["--port", "0", "--unixsocket", "socket", "--save", "", "--dir"])
            .arg(&folder)
            .args(["--enable-debug-command", "local"])
            .env("LC_ALL", "C")
            .stdout(Stdio::null())
            .spawn()
            .unwrap_or_else(|error| panic!("{variable} cannot be started: {error}"));
        let mut process = Process { child, folder, clients: Vec::new(), buffer: vec![0; 1 << 18] };
        process.clients = (0..CLIENTS).map(|_| process.connect()).collect();
        Some(process)
    }

    pub fn exchange(&mut self, client: usize, request: &[impl AsRef<[u8]>]) -> Option<Frame> {
        let mut bytes = Vec::new();
        encode_request(request, &mut bytes);
        self.clients[client].write_all(&bytes).expect("the server runs");
        bytes.clear();
        loop {
            let Ok(len @ 1..) = self.clients[client].read(&mut self.buffer) else { return None };
            bytes.extend_from_slice(&self.buffer[..len]);
            if let Some((reply, _)) = Frame::parse(&bytes).unwrap() {
                return Some(reply);
            }
        }
    }

    fn connect(&mut self) -> UnixStream {
        let began = Instant::now();
        loop {
            if let Ok(stream) = UnixStream::connect(self.folder.join("socket")) {
                stream.set_read_timeout(Some(PATIENCE)).unwrap();
                return stream;
            }
            assert!(
                self.child.try_wait().unwrap().is_none() && began.elapsed() < PATIENCE,
                "no server listens"
            );
            thread::sleep(Duration::from_millis(5));
        }
    }
}

impl Server for Process {
    fn serves(&self, _: &str) -> bool {
        true
    }

    fn reset(&mut self, _: u64) {
        for client in 0..CLIENTS {
            self.send(client, &Request::new("RESET"));
            assert_eq!(self.receive(client).pop(), Some(Frame::Status(b"RESET".into())));
        }
        self.call(0, &Request::new("FLUSHALL"));
    }

    fn call(&mut self, client: usize, request: &Request) -> Frame {
        self.exchange(client, &request.0).unwrap_or_else(|| panic!("no reply to{request}"))
    }

    fn send(&mut self, client: usize, request: &Request) {
        let mut bytes = Vec::new();
        encode_request(&request.0, &mut bytes);
        self.clients[client].write_all(&bytes).expect("the server runs");
    }

    fn receive(&mut self, client: usize) -> Vec<Frame> {
        self.send(client, &Request::new("PING end-of-input"));
        let mut frames = Vec::new();
        let mut bytes = Vec::new();
        let mut has_ended = false;
        while !has_ended || !bytes.is_empty() {
            let Ok(len @ 1..) = self.clients[client].read(&mut self.buffer) else {
                panic!("no reply to PING")
            };
            bytes.extend_from_slice(&self.buffer[..len]);
            while let Some((frame, len)) = Frame::parse(&bytes).unwrap() {
                bytes.drain(..len);
                if show(&frame).contains("end-of-input") { has_ended = true } else { frames.push(frame) }
            }
        }
        frames
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = fs::remove_dir_all(&self.folder);
    }
}
