//! The progress display of `quorate follow`. On a terminal it is a single line. Otherwise it prints an
//! occasional line while the target is behind.

use std::io::IsTerminal;
use std::time::{Duration, Instant};

use super::lag::{Lag, PERIOD, Rates, Sample};
use super::say;

/// The interval between progress lines if there is no terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Progress {
    pub(super) lag: Lag,
    shown: Instant,
    /// Whether the operator has been told that the target does not catch up, since it last did.
    has_warned: bool,
}

impl Progress {
    pub(super) fn start(first: Sample) -> Progress {
        Progress { lag: Lag::new(first), shown: Instant::now(), has_warned: false }
    }

    pub(super) fn observe(&mut self, sample: Sample) {
        self.lag.observe(sample);
        let lag = &self.lag;
        let Rates { source, target } = lag.rates();
        self.has_warned &= !lag.is_small();
        if lag.is_persistent() && !std::mem::replace(&mut self.has_warned, true) {
            say(&if target > 0.0 {
                format!(
                    "the target is not catching up: in the last {PERIOD:?} the source has had {source:.0} revisions per second, \
                     and the target {target:.0}. This goes on copying; slow the source's writers down, or wait for a quieter time"
                )
            } else {
                format!("no revision has reached the target in the last {PERIOD:?}; this goes on trying")
            });
        }
        let behind = sample.behind();
        let text = format!("revision {}, {behind} behind the source, {target:.0} per second", sample.target);
        if std::io::stderr().is_terminal() {
            eprint!("\r\x1b[K{text}");
        } else if !lag.is_small() && self.shown.elapsed() >= LINE_INTERVAL {
            say(&text);
            self.shown = Instant::now();
        }
    }
}
