//! The statistics of runs, and failures.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::AddAssign;

use super::doubts::Doubts;
use crate::faults::Fault;
use crate::settings::options::Options;

/// The statistics of one or of many runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stats {
    pub runs: u64,
    /// Microseconds of virtual time.
    pub virtual_us: u64,
    pub events: u64,
    /// Rounds (terms) with a leader.
    pub elections: u64,
    pub committed: u64,
    pub snapshots: u64,
    pub operations: u64,
    pub answered: u64,
    /// Operations with an unknown outcome.
    pub ambiguous: u64,
    /// The number of key changes that watchers have received.
    pub watched: u64,
    pub transactions_committed: u64,
    pub transactions_aborted: u64,
    /// Replicas that were removed after a move.
    pub moves: u64,
    /// Followers that were told to become quiescent.
    pub rests: u64,
    /// Commands that waited for a lock.
    pub blocked: u64,
    /// Writes that were denied for lack of permission.
    pub denied: u64,
    /// Writes that a quota has refused.
    pub over_quota: u64,
    pub doubts: Doubts,
    /// Counters of what a service has done, by the counter's name.
    pub files: BTreeMap<&'static str, u64>,
    pub faults: [u64; Fault::ALL.len()],
}

impl Default for Stats {
    fn default() -> Self {
        Stats {
            runs: 0,
            virtual_us: 0,
            events: 0,
            elections: 0,
            committed: 0,
            snapshots: 0,
            operations: 0,
            answered: 0,
            ambiguous: 0,
            watched: 0,
            transactions_committed: 0,
            transactions_aborted: 0,
            moves: 0,
            rests: 0,
            blocked: 0,
            denied: 0,
            over_quota: 0,
            doubts: Doubts::default(),
            files: BTreeMap::new(),
            faults: [0; Fault::ALL.len()],
        }
    }
}

impl Stats {
    pub fn count(&mut self, fault: Fault) {
        self.faults[fault as usize] += 1;
    }

    pub fn count_named(&mut self, name: &'static str, more: u64) {
        *self.files.entry(name).or_default() += more;
    }
}

impl AddAssign<&Stats> for Stats {
    fn add_assign(&mut self, other: &Stats) {
        self.runs += other.runs;
        self.virtual_us += other.virtual_us;
        self.events += other.events;
        self.elections += other.elections;
        self.committed += other.committed;
        self.snapshots += other.snapshots;
        self.operations += other.operations;
        self.answered += other.answered;
        self.ambiguous += other.ambiguous;
        self.watched += other.watched;
        self.transactions_committed += other.transactions_committed;
        self.transactions_aborted += other.transactions_aborted;
        self.moves += other.moves;
        self.rests += other.rests;
        self.blocked += other.blocked;
        self.denied += other.denied;
        self.over_quota += other.over_quota;
        self.doubts += &other.doubts;
        other.files.iter().for_each(|(name, more)| self.count_named(name, *more));
        self.faults.iter_mut().zip(other.faults).for_each(|(sum, more)| *sum += more);
    }
}

/// Formats a duration for display.
pub fn format_duration(us: u64) -> String {
    let seconds = us / 1_000_000;
    let (days, hours, minutes) = (seconds / 86_400, seconds / 3_600 % 24, seconds / 60 % 60);
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{}.{} s", seconds, us / 100_000 % 10),
        (0, ..) => format!("{hours}:{minutes:02}:{:02} h", seconds % 60),
        _ => format!("{days} d {hours}:{minutes:02}:{:02} h", seconds % 60),
    }
}

/// Prints a table. Faults that did not occur are left out.
impl fmt::Display for Stats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<24} {:>14}", "virtual time", format_duration(self.virtual_us))?;
        let rows = [
            ("runs", self.runs),
            ("events", self.events),
            ("elections won", self.elections),
            ("entries committed", self.committed),
            ("snapshots installed", self.snapshots),
            ("client operations", self.operations),
            ("  answered", self.answered),
            ("  outcome unknown", self.ambiguous),
            ("changes watched", self.watched),
        ];
        let transactions = [
            ("transactions committed", self.transactions_committed),
            ("  aborted", self.transactions_aborted),
            ("doubts", self.doubts.all().count),
            ("  mean us", self.doubts.all().mean_us()),
            ("  longest us", self.doubts.all().most_us),
            ("  longest us after faults", self.doubts.healed_us),
            ("  at the end", self.doubts.open),
        ];
        let any = self.transactions_committed + self.transactions_aborted > 0;
        let transactions = transactions
            .into_iter()
            .take(if self.doubts.all().count > 0 { usize::MAX } else { 2 })
            .filter(|_| any);
        let keyspaces = [
            ("replicas moved", self.moves),
            ("followers told to rest", self.rests),
            ("commands blocked", self.blocked),
            ("writes denied", self.denied),
            ("writes over quota", self.over_quota),
        ];
        let files = self.files.iter().map(|(name, count)| (*name, *count));
        let faults = Fault::ALL.iter().map(|fault| (fault.name(), self.faults[*fault as usize]));
        for (name, count) in rows
            .into_iter()
            .chain(transactions)
            .chain(keyspaces.into_iter().chain(files).chain(faults).filter(|(_, count)| *count > 0))
        {
            writeln!(f, "{name:<24} {count:>14}")?;
        }
        Ok(())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub seed: u64,
    pub property: String,
    pub detail: String,
    /// When the violation was detected, in microseconds of virtual time.
    pub at_us: u64,
    pub options: Options,
}

impl Failure {
    /// Returns the command line that reproduces the failed run.
    pub fn command(&self) -> String {
        self.options.command()
    }
}

/// The output begins with the command that repeats the run.
impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let at = self.at_us;
        writeln!(f, "{}", self.command())?;
        write!(f, "seed {}: {} violated after ", self.seed, self.property)?;
        write!(f, "{}.{:06} s of virtual time\n{}", at / 1_000_000, at % 1_000_000, self.detail)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub seed: u64,
    /// A digest of every event.
    pub trace_hash: u64,
    pub stats: Stats,
    /// The first violation, if there was one.
    pub failure: Option<Failure>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_two_or_three_units() {
        assert_eq!(format_duration(12_340_000), "12.3 s");
        assert_eq!(format_duration(61_000_000), "0:01:01 h");
        assert_eq!(format_duration(90_061_000_000), "1 d 1:01:01 h");
    }

    #[test]
    fn statistics_are_a_table() {
        let mut stats = Stats { runs: 2, virtual_us: 1_500_000, ..Stats::default() };
        stats.count(Fault::Loss);
        let table = stats.to_string();
        assert!(table.starts_with("virtual time                      1.5 s\n"), "{table}");
        assert!(table.ends_with("messages lost                         1\n"), "{table}");
        assert!(table.lines().all(|line| line.chars().count() == 39), "{table}");
    }
}
