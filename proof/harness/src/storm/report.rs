//! The counts and measured times of a storm, the test that inflicts random faults on real processes.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// A report lists at most this many [`Window`]s, the longest first.
const WINDOWS_SHOWN: usize = 12;

/// A period during which no write was acknowledged.
#[derive(Clone, Debug)]
pub struct Window {
    pub at: Duration,
    pub length: Duration,
    /// The faults at that time.
    pub amid: String,
}

/// The statistics of one run of the storm (the fault-injection test).
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Duration of the fault injection.
    pub duration: Duration,
    /// Recorded operations; a request about several keys counts once per key.
    pub operations: usize,
    /// Operations with an unknown outcome.
    pub ambiguous: usize,
    /// Serializable reads, not counted as operations.
    pub stale_reads: usize,
    pub leases: u64,
    pub events: usize,
    pub revision: u64,
    /// The hash of the history (HashKV), which is the same on all members.
    pub hash: u32,
    pub faults: BTreeMap<&'static str, u64>,
    /// True if the full-disk fault was left out.
    pub disk_skipped: bool,
    /// The number of times that a member exited because its disk was full.
    pub ended_of_full_disk: u64,
    /// Number of times watches were opened again.
    pub resumed: u64,
    /// Time from the last fault until every member accepted a write and a read.
    pub served_in: Duration,
    /// Time from the last fault until all leases had expired and all members had the same state.
    pub converged_in: Duration,
    /// The periods during which no write was acknowledged.
    pub windows: Vec<Window>,
    /// Latency of answered operations: median, 99th percentile, maximum.
    pub latency: [Duration; 3],
}

impl Report {
    /// Sets `latency` to the median, 99th percentile and maximum of the sorted latencies `sorted_ns`.
    pub fn latencies(&mut self, sorted_ns: &[u64]) {
        let rank = |percent: usize| (sorted_ns.len() * percent).div_ceil(100).saturating_sub(1);
        self.latency = [50, 99, 100]
            .map(|percent| Duration::from_nanos(sorted_ns.get(rank(percent)).copied().unwrap_or(0)));
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = |duration: Duration| format!("{:.1} ms", duration.as_secs_f64() * 1e3);
        let total: u64 = self.faults.values().sum();
        writeln!(f, "{:<28}{:.0} s", "trouble", self.duration.as_secs_f64())?;
        writeln!(f, "{:<28}{}", "operations", self.operations)?;
        writeln!(f, "{:<28}{}", "  of unknown outcome", self.ambiguous)?;
        writeln!(f, "{:<28}{}", "serializable reads", self.stale_reads)?;
        writeln!(f, "{:<28}{}", "leases", self.leases)?;
        writeln!(f, "{:<28}{} at revision {}", "events", self.events, self.revision)?;
        writeln!(f, "{:<28}{}", "watchers began anew", self.resumed)?;
        let [median, p99, max] = self.latency.map(ms);
        writeln!(f, "{:<28}median {median}, p99 {p99}, max {max}", "latency when answered")?;
        writeln!(f, "{:<28}{total}", "faults")?;
        for (class, count) in &self.faults {
            writeln!(f, "  {class:<26}{count}")?;
        }
        if self.disk_skipped {
            writeln!(f, "  {:<26}SKIPPED: this process may not mount a tmpfs", "disk full")?;
        }
        writeln!(f, "{:<28}{}", "ended of a full disk", self.ended_of_full_disk)?;
        let all: Duration = self.windows.iter().map(|window| window.length).sum();
        let longest = self.windows.iter().map(|window| window.length).max().unwrap_or_default();
        let count = self.windows.len();
        writeln!(
            f,
            "{:<28}{count}, together {}, longest {}",
            "without a write > 300 ms",
            ms(all),
            ms(longest)
        )?;
        let mut windows: Vec<&Window> = self.windows.iter().collect();
        windows.sort_by_key(|window| std::cmp::Reverse(window.length));
        for window in windows.iter().take(WINDOWS_SHOWN) {
            writeln!(
                f,
                "  at {:>7.1} s {:>10}  {}",
                window.at.as_secs_f64(),
                ms(window.length),
                window.amid
            )?;
        }
        writeln!(f, "{:<28}{}", "served everywhere after", ms(self.served_in))?;
        writeln!(
            f,
            "{:<28}{}, hash {:08x} on all",
            "one state, no lease after",
            ms(self.converged_in),
            self.hash
        )
    }
}
