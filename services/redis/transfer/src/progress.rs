//! Shows on standard error how far a transfer has come.

use std::fmt::Arguments;
use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Progress(Instant);

impl Progress {
    pub fn start() -> Progress {
        Progress(Instant::now())
    }

    /// Prints a progress line, unless the previous one was printed less than `INTERVAL` ago.
    pub fn show(&mut self, line: Arguments) {
        if self.0.elapsed() >= INTERVAL {
            self.0 = Instant::now();
            eprintln!("{line}");
        }
    }
}
