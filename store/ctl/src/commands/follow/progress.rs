//! The progress display of `quorate follow`. On a terminal it is a single line. Otherwise it prints an
//! occasional line while the target is behind.

use std::io::IsTerminal;
use std::time::{Duration, Instant};

use super::lag::{Lag, PERIOD, Rates, Sample};
use super::say;

/// The interval between progress lines if there is no terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Warning {
    Slow,
    Stalled,
}

#[derive(Default)]
pub(super) struct Progress {
    lag: Option<Lag>,
    shown: Option<Instant>,
    /// The last warning since the lag was small.
    warned: Option<Warning>,
}

impl Progress {
    /// Shows the progress up to this sample, and returns the lag.
    pub(super) fn observe(&mut self, sample: Sample) -> &Lag {
        let lag = self.lag.get_or_insert_with(|| Lag::new(sample));
        lag.observe(sample);
        let Rates { source, target } = lag.rates();
        let warning = if lag.is_stalled() { Warning::Stalled } else { Warning::Slow };
        if lag.is_small() {
            self.warned = None;
        } else if lag.is_persistent() && self.warned.replace(warning) != Some(warning) {
            say(&match warning {
                Warning::Slow => format!(
                    "the target is not catching up: in the last {PERIOD:?} the source has had {source:.0} revisions per second, \
                     and the target {target:.0}. This goes on copying; slow the source's writers down, or wait for a quieter time"
                ),
                Warning::Stalled => {
                    "no revision reaches the target at the moment; this goes on trying".to_owned()
                }
            });
        }
        let behind = sample.behind();
        let text = format!("revision {}, {behind} behind the source, {target:.0} per second", sample.target);
        let shown = self.shown.get_or_insert(sample.at);
        if std::io::stderr().is_terminal() {
            eprint!("\r\x1b[K{text}");
        } else if !lag.is_small() && shown.elapsed() >= LINE_INTERVAL {
            say(&text);
            *shown = sample.at;
        }
        lag
    }
}
