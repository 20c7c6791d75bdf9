//! Progress output: a bar that is redrawn in place on a terminal, or an occasional line in a log.

use std::io::IsTerminal;
use std::time::{Duration, Instant};

use quorate_sim::{Size, format_duration};

/// The interval between two lines of progress output, if standard error is not a terminal.
const LINE_EVERY: Duration = Duration::from_secs(10);
/// The interval between two redraws of the progress bar.
const BAR_EVERY: Duration = Duration::from_millis(100);
/// The width of the progress bar, in characters.
const BAR: u64 = 30;

/// A rate-limited writer of progress output.
struct Teller {
    terminal: bool,
    last: Instant,
    drawn: bool,
}

impl Teller {
    fn new() -> Self {
        Teller { terminal: std::io::stderr().is_terminal(), last: Instant::now(), drawn: false }
    }

    fn tell(&mut self, text: impl FnOnce() -> String) {
        let every = if self.terminal { BAR_EVERY } else { LINE_EVERY };
        if self.last.elapsed() < every {
            return;
        }
        self.last = Instant::now();
        if self.terminal {
            // The escape sequence erases the rest of a longer previous line.
            eprint!("\r{}\x1b[K", text());
            self.drawn = true;
        } else {
            eprintln!("{}", text());
        }
    }

    fn end(&mut self) {
        if std::mem::take(&mut self.drawn) {
            eprint!("\r\x1b[K");
        }
    }
}

/// The progress of running many worlds.
pub(super) struct Progress {
    teller: Teller,
    began: Instant,
    of: u64,
    done: u64,
    virtual_us: u64,
}

impl Progress {
    pub(super) fn new(of: u64) -> Self {
        Progress { teller: Teller::new(), began: Instant::now(), of, done: 0, virtual_us: 0 }
    }

    /// Records that another world has ended.
    pub(super) fn ran(&mut self, virtual_us: u64, violations: usize) {
        self.done += 1;
        self.virtual_us += virtual_us;
        let Progress { began, of, done, virtual_us, .. } = *self;
        let terminal = self.teller.terminal;
        self.teller.tell(|| {
            let bar = if terminal { bar(done, of) } else { String::new() };
            let took = format_duration(began.elapsed().as_micros() as u64);
            let lived = format_duration(virtual_us);
            format!("{bar}{done} of {of} worlds, {lived} of virtual time, {took}, {violations} violations")
        });
    }

    pub(super) fn end(&mut self) {
        self.teller.end();
    }
}

fn bar(done: u64, of: u64) -> String {
    let full = (u128::from(done) * u128::from(BAR) / u128::from(of.max(1))) as u64;
    (0..BAR).map(|at| if at < full { '#' } else { '.' }).chain([' ']).collect()
}

/// The progress of the search for a smaller run with the same failure.
pub(super) struct Shrinking(Teller);

impl Shrinking {
    pub(super) fn new() -> Self {
        Shrinking(Teller::new())
    }

    pub(super) fn tried(&mut self, runs: u64, size: &Size) {
        self.0.tell(|| {
            format!("looking for a smaller run: {runs} tried, {} nodes, {} events", size.nodes, size.events)
        });
    }

    pub(super) fn end(&mut self) {
        self.0.end();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bar_fills() {
        assert_eq!(bar(0, 10).trim_end(), ".".repeat(30));
        assert_eq!(bar(5, 10), format!("{}{} ", "#".repeat(15), ".".repeat(15)));
        assert_eq!(bar(u64::MAX, u64::MAX).trim_end(), "#".repeat(30));
        assert_eq!(bar(0, 0).trim_end(), ".".repeat(30));
    }
}
