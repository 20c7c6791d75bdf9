//! What `INFO` and `LATENCY` report about a leader's epoch. None of it is replicated.
//!
//! Counts are exact. Durations are sampled under load, because two readings of the clock would add a large
//! part to the cost of a simple command. A call that is not timed counts as long as the last sample.

pub(crate) mod histogram;
mod journal;
pub(crate) mod spikes;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;

use crate::database::Counters;
use histogram::Histogram;
use journal::JournalStatistics;
use spikes::Spikes;

const PERIOD_MS: u64 = 100;

/// Rates are averages over this many periods, as in Redis.
const RATE_PERIODS: u64 = 16;

/// The largest batches are remembered for this long, as in Redis.
const PEAK_SECONDS: u64 = 8;

/// In each period, this many calls of each command are timed, and then one in `SAMPLING_INTERVAL`. That is a
/// prime, so that it does not keep step with the length of a pipeline.
const TIMED_CALLS: u64 = 100;
const SAMPLING_INTERVAL: u64 = 31;

/// A prime, and several times the number of commands.
const SLOTS: usize = 2039;

/// Scripts can invent codes of errors. Beyond this many, new ones are counted together.
const MAX_ERROR_CODES: usize = 128;
const MAX_CODE_BYTES: usize = 32;

#[derive(Default)]
pub(crate) struct CommandStatistics {
    pub name: &'static str,
    pub calls: u64,
    pub rejected: u64,
    pub failed: u64,
    pub total_ns: u64,
    pub durations: Histogram,
    pub last_sample_ns: u64,
    period: u64,
    calls_in_period: u64,
}

/// Something to count. A command is named by its position in `Statistics::commands`.
pub(crate) enum Record {
    Call { command: usize, duration_ns: u64, has_failed: bool },
    Rejection { command: usize },
    Error { code: String },
}

#[derive(Default)]
pub(crate) struct Statistics {
    pub commands: Vec<CommandStatistics>,
    /// A hash table of positions in `commands`, by the address of the name.
    slots: Vec<u16>,
    pub calls: u64,
    pub errors: BTreeMap<String, u64>,
    /// The requests that access control has denied, by their reason in `ACL LOG`.
    pub denials: BTreeMap<&'static str, u64>,
    /// The records of a script or transaction that may still be postponed and run again. The work budget of a
    /// quick call bounds them.
    pub tentative: Vec<Record>,
    /// The replica's counters at the last reset. They go on, since they also serve the member's metrics.
    pub baseline: Counters,
    pub peak_bytes: usize,
    pub journal: JournalStatistics,
    /// The rounds of expiry that have left expired keys for the next.
    pub unfinished_expiries: u64,
    /// The batches of requests that have been answered, and the batches of replies.
    pub batches: [u64; 2],
    /// Recent seconds, each with the sizes of its largest batches.
    peaks: [(u64, [usize; 2]); PEAK_SECONDS as usize],
    pub spikes: BTreeMap<&'static str, Spikes>,
    period: u64,
    /// The recent periods in which there were calls, each with the totals at its beginning.
    earlier_totals: VecDeque<(u64, [u64; 3])>,
}

impl Statistics {
    /// Returns the position of a command. `name` must be the very string in its description.
    pub fn position(&mut self, name: &'static str) -> usize {
        if self.slots.is_empty() {
            self.slots.resize(SLOTS, u16::MAX);
        }
        let mut slot = name.as_ptr().addr() % SLOTS;
        while let Some(command) = self.commands.get(usize::from(self.slots[slot])) {
            if core::ptr::eq(command.name, name) {
                return self.slots[slot].into();
            }
            slot = (slot + 1) % SLOTS;
        }
        self.slots[slot] = self.commands.len() as u16;
        self.commands.push(CommandStatistics { name, ..CommandStatistics::default() });
        self.commands.len() - 1
    }

    /// Announces a call of a command, and returns true if it must be timed.
    pub fn is_sampled(&mut self, command: usize) -> bool {
        let command = &mut self.commands[command];
        if core::mem::replace(&mut command.period, self.period) != self.period {
            command.calls_in_period = 0;
        }
        command.calls_in_period += 1;
        command.calls_in_period <= TIMED_CALLS || command.calls_in_period.is_multiple_of(SAMPLING_INTERVAL)
    }

    #[inline]
    pub fn add(&mut self, record: Record, tracks_latency: bool) {
        match record {
            Record::Call { command, duration_ns, has_failed } => {
                let command = &mut self.commands[command];
                self.calls += 1;
                command.calls += 1;
                command.failed += u64::from(has_failed);
                command.total_ns += duration_ns;
                if tracks_latency {
                    command.durations.add(duration_ns);
                }
            }
            Record::Rejection { command } => self.commands[command].rejected += 1,
            Record::Error { code } => *self.errors.entry(code).or_default() += 1,
        }
    }

    /// Returns the code under which an error is counted.
    pub fn code_of(&self, text: &[u8], is_from_script: bool) -> String {
        let code = &text[..text.iter().take(MAX_CODE_BYTES).position(|byte| *byte == b' ').unwrap_or(0)];
        let safe = |byte: &u8| if byte.is_ascii_alphanumeric() { char::from(*byte) } else { '_' };
        let code: String = if code.is_empty() { "ERR".into() } else { code.iter().map(safe).collect() };
        let is_full = is_from_script && self.errors.len() >= MAX_ERROR_CODES;
        if is_full && !self.errors.contains_key(&code) { "ERRORSTATS_OVERFLOW".into() } else { code }
    }

    /// Returns the commands that have been called or rejected, in the order of their names.
    pub fn used(&self) -> Vec<&CommandStatistics> {
        let mut used = Vec::from_iter(self.commands.iter().filter(|it| it.calls + it.rejected > 0));
        used.sort_unstable_by_key(|command| command.name);
        used
    }

    /// Counts from zero again. Commands keep their positions, since one of them may be running.
    pub fn reset(&mut self, counters: Counters, used_bytes: usize) {
        for command in &mut self.commands {
            *command = CommandStatistics { name: command.name, ..CommandStatistics::default() };
        }
        self.calls = 0;
        self.journal.rewrites = 0;
        self.unfinished_expiries = 0;
        self.batches = [0, 0];
        self.errors.clear();
        self.denials.clear();
        self.baseline = counters;
        self.peak_bytes = used_bytes;
        self.earlier_totals = [(self.period, self.totals(&counters))].into();
    }

    fn totals(&self, counters: &Counters) -> [u64; 3] {
        [self.calls, counters.input_bytes, counters.output_bytes]
    }

    pub fn begin_call(&mut self, counters: &Counters, now_ms: u64) {
        if core::mem::replace(&mut self.period, now_ms / PERIOD_MS) != self.period {
            self.earlier_totals.retain(|(period, _)| period + RATE_PERIODS > now_ms / PERIOD_MS);
            self.earlier_totals.push_back((self.period, self.totals(counters)));
        }
    }

    /// Counts an answer by the sizes of its requests and its replies.
    pub fn add_answer(&mut self, sizes: [usize; 2], now_ms: u64) {
        let (second, peaks) = &mut self.peaks[(now_ms / 1000 % PEAK_SECONDS) as usize];
        if core::mem::replace(second, now_ms / 1000) != now_ms / 1000 {
            *peaks = [0, 0];
        }
        for (at, bytes) in sizes.into_iter().enumerate() {
            peaks[at] = peaks[at].max(bytes);
            self.batches[at] += u64::from(bytes > 0);
        }
    }

    /// Returns the sizes of the largest recent batches of requests and of replies.
    pub fn recent_peaks(&self, now_ms: u64) -> [usize; 2] {
        let recent = self.peaks.iter().filter(|(second, _)| second + PEAK_SECONDS > now_ms / 1000);
        [0, 1].map(|at| recent.clone().map(|(_, peaks)| peaks[at]).max().unwrap_or(0))
    }

    /// Returns the recent commands, input bytes and output bytes per second.
    pub fn rates(&self, counters: &Counters, now_ms: u64) -> [u64; 3] {
        let totals = self.totals(counters);
        let earlier = self.earlier_totals.front().map_or(totals, |first| first.1);
        let span_ms = (RATE_PERIODS - 1) * PERIOD_MS + now_ms % PERIOD_MS;
        core::array::from_fn(|at| totals[at].saturating_sub(earlier[at]) * 1000 / span_ms)
    }
}
