//! Shows the progress of a local job on a terminal.

use std::io::{self, IsTerminal, Write};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// The delay before the progress line appears, so that a short job shows none.
const DELAY: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_millis(500);

/// A progress line on standard error, which is updated in place until this value is dropped.
pub struct Progress(Option<(Sender<()>, JoinHandle<()>)>);

impl Progress {
    /// Starts to show progress, unless standard error is not a terminal.
    pub fn show() -> Self {
        if !io::stderr().is_terminal() {
            return Progress(None);
        }
        let (sender, ended) = channel();
        let thread = std::thread::spawn(move || {
            let (begun, before) = (Instant::now(), read_bytes());
            let mut wait = DELAY;
            while ended.recv_timeout(wait) == Err(RecvTimeoutError::Timeout) {
                let read = before.zip(read_bytes()).map(|(before, now)| (now - before) / 1_000_000);
                let read = read.map_or(String::new(), |megabytes| format!(", {megabytes} MB read"));
                // A failure to print progress is ignored.
                let _ = write!(io::stderr(), "\x1b[K{} s{read}\r", begun.elapsed().as_secs());
                wait = INTERVAL;
            }
            if wait == INTERVAL {
                let _ = write!(io::stderr(), "\x1b[K");
            }
        });
        Progress(Some((sender, thread)))
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.0.take() {
            drop(sender);
            let _ = thread.join();
        }
    }
}

/// Returns the bytes that this process has read from files and pipes, or `None` if the system does not count
/// them.
fn read_bytes() -> Option<u64> {
    let counts = std::fs::read_to_string("/proc/self/io").ok()?;
    counts.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse().ok())
}
