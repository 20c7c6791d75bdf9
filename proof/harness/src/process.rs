//! A child process: its output is collected, it can be signalled, and it is killed on drop.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::{TIMEOUT, wait_until};

/// How long to wait for the rest of an ended process's output. The wait needs a limit, because a child of
/// that process may keep the pipes open.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(5);

/// A running process; killed when dropped.
pub struct Process {
    child: Child,
    out: Arc<Mutex<String>>,
    err: Arc<Mutex<String>>,
    /// The threads that fill `out` and `err`.
    readers: [thread::JoinHandle<()>; 2],
}

impl Process {
    /// Starts the command and collects its output.
    pub fn start(command: &mut Command) -> Process {
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("the binary starts");
        let (out, out_reader) = collect(child.stdout.take().expect("a pipe"));
        let (err, err_reader) = collect(child.stderr.take().expect("a pipe"));
        Process { child, out, err, readers: [out_reader, err_reader] }
    }

    /// Waits until standard output contains this text.
    pub fn prints(&mut self, text: &str) {
        self.holds(text, |process| process.output());
    }

    /// Waits until standard error contains this text.
    pub fn says(&mut self, text: &str) {
        self.holds(text, |process| process.said());
    }

    fn holds(&mut self, text: &str, read: impl Fn(&Process) -> String) {
        let begun = Instant::now();
        while !read(self).contains(text) {
            let ended = self.child.try_wait().expect("a child");
            if ended.is_some() {
                self.await_output();
            }
            let late = begun.elapsed() > TIMEOUT;
            if (ended.is_some() || late) && !read(self).contains(text) {
                panic!("waiting for {text:?}, {ended:?}: {}", self.everything());
            }
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// Waits until all output of a process that has ended is collected. Its last lines may still be in the
    /// pipes when its exit status is known.
    pub fn await_output(&self) {
        let begun = Instant::now();
        while !self.readers.iter().all(|reader| reader.is_finished()) && begun.elapsed() < OUTPUT_TIMEOUT {
            thread::sleep(Duration::from_millis(1));
        }
    }

    /// Returns standard output and standard error so far.
    pub fn everything(&self) -> String {
        format!("out:\n{}err:\n{}", self.output(), self.said())
    }

    /// Returns standard output so far.
    pub fn output(&self) -> String {
        self.out.lock().expect("collected").clone()
    }

    /// Returns standard error so far.
    pub fn said(&self) -> String {
        self.err.lock().expect("collected").clone()
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the resident memory in bytes (Linux; 0 elsewhere).
    pub fn memory_bytes(&self) -> u64 {
        self.status_bytes("VmRSS:")
    }

    /// Returns the highest resident memory since the start.
    pub fn peak_memory_bytes(&self) -> u64 {
        self.status_bytes("VmHWM:")
    }

    fn status_bytes(&self, field: &str) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id())).unwrap_or_default();
        let line = status.lines().find_map(|line| line.strip_prefix(field));
        let kib = line.and_then(|line| line.trim().strip_suffix(" kB")?.trim().parse::<u64>().ok());
        kib.unwrap_or(0) * 1024
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("a living process");
    }

    /// Returns the exit status if the process has ended.
    pub fn ended(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("a child")
    }

    /// Waits until the process has ended.
    pub fn ends(&mut self) -> ExitStatus {
        wait_until!(self.ended().is_some(), TIMEOUT, "it does not end: {}", self.everything());
        self.child.wait().expect("a child")
    }

    /// Waits until the process has ended with this exit code, and with these texts on standard error.
    pub fn ends_with(&mut self, code: i32, texts: &[&str]) {
        assert_eq!(self.ends().code(), Some(code), "{}", self.everything());
        // The last lines may not have arrived yet.
        let has_all = || texts.iter().all(|text| self.said().contains(text));
        wait_until!(has_all(), Duration::from_secs(5), "{texts:?} were due: {}", self.everything());
    }

    /// Sends a signal, and waits for the graceful shutdown.
    pub fn stop(&mut self, signal: Signal) {
        self.signal(signal);
        self.ends_with(0, &[]);
    }

    /// Kills the process (SIGKILL).
    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Runs a command to its end, as [`Command::output`] does. A command that takes longer than [`TIMEOUT`] is
/// killed, and the test fails.
pub fn output(command: &mut Command) -> Output {
    output_within(command, TIMEOUT).unwrap_or_else(|| panic!("it does not end: {command:?}"))
}

/// Like [`output`], but returns `None` if the command had to be killed.
pub fn output_within(command: &mut Command, timeout: Duration) -> Option<Output> {
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the binary starts");
    let out = read_all(child.stdout.take().expect("a pipe"));
    let err = read_all(child.stderr.take().expect("a pipe"));
    let begun = Instant::now();
    let status = loop {
        if let Some(status) = child.try_wait().expect("a child") {
            break status;
        }
        if begun.elapsed() > timeout {
            let _ = child.kill();
            let _ = child.wait();
            return None;
        }
        thread::sleep(Duration::from_millis(2));
    };
    let [stdout, stderr] = [out, err].map(|reader| reader.join().expect("it reads"));
    Some(Output { status, stdout, stderr })
}

fn read_all(mut pipe: impl Read + Send + 'static) -> thread::JoinHandle<Vec<u8>> {
    thread::spawn(move || {
        let mut bytes = Vec::new();
        pipe.read_to_end(&mut bytes).expect("a pipe can be read");
        bytes
    })
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

fn collect(pipe: impl Read + Send + 'static) -> (Arc<Mutex<String>>, thread::JoinHandle<()>) {
    let text = Arc::new(Mutex::new(String::new()));
    let into = text.clone();
    let reader = thread::spawn(move || {
        for line in BufReader::new(pipe).lines().map_while(Result::ok) {
            let mut text = into.lock().expect("collected");
            text.push_str(&line);
            text.push('\n');
        }
    });
    (text, reader)
}
