//! Shows the progress of a long operation on standard error. On a terminal, one line is rewritten in place.
//! Otherwise a new line is printed every few seconds.

use std::io::IsTerminal;
use std::time::{Duration, Instant};

/// The minimum interval between two lines of progress if standard error is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Progress {
    /// The text that was shown last, and when.
    shown: Option<(String, Instant)>,
}

impl Progress {
    /// Shows the progress. `text` should fit into a line of a terminal.
    pub fn show(&mut self, text: String) {
        let is_terminal = std::io::stderr().is_terminal();
        let is_due = |(shown, at): &(String, Instant)| {
            *shown != text && (is_terminal || at.elapsed() >= LINE_INTERVAL)
        };
        if self.shown.as_ref().is_none_or(is_due) {
            if is_terminal {
                eprint!("\r\x1b[K{text}");
            } else {
                eprintln!("{text}");
            }
            self.shown = Some((text, Instant::now()));
        }
    }

    /// Erases the progress line from the terminal, so that something else can be printed.
    pub fn clear(&self) {
        if self.shown.is_some() && std::io::stderr().is_terminal() {
            eprint!("\r\x1b[K");
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.clear();
    }
}
