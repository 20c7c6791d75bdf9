//! Many runs, several of them in parallel.

use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use super::run;
use crate::settings::options::Options;
use crate::verdict::report::{Report, Stats};

/// Runs one world for every seed, `jobs` at a time, each on a thread of its own. `each` receives every report, in no
/// particular order, and returns false to stop. Returns the sum of the statistics.
///
/// Runs start in the order of their seeds. So if `each` stops at the first failure, the lowest seed that fails is among
/// the reported ones.
pub fn explore(
    seeds: Range<u64>,
    jobs: usize,
    options: Options,
    each: impl FnMut(&Report) -> bool + Send,
) -> Stats {
    let next = AtomicU64::new(seeds.start);
    let stop = AtomicBool::new(false);
    let shared = Mutex::new((each, Stats::default()));
    let work = || {
        while !stop.load(Ordering::Relaxed) {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return;
            }
            let report = run(&Options { seed, ..options.clone() }, None);
            let mut shared = shared.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
            shared.1 += &report.stats;
            if !(shared.0)(&report) {
                stop.store(true, Ordering::Relaxed);
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            scope.spawn(work);
        }
    });
    shared.into_inner().unwrap_or_else(|poisoned| poisoned.into_inner()).1
}
