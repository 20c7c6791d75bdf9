//! Many runs, several of them in parallel.

use std::ops::Range;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use super::run;
use crate::settings::options::Options;
use crate::verdict::report::{Report, Stats};

/// Runs one world for every seed, `jobs` at a time, each on a thread of its own. `each` receives every
/// report, in no particular order, and returns false to stop. Returns the sum of the statistics.
///
/// Runs start in the order of their seeds. So if `each` stops at the first failure, the lowest seed that
/// fails is among the reported ones.
pub fn explore(
    seeds: Range<u64>,
    jobs: usize,
    options: Options,
    mut each: impl FnMut(&Report) -> bool + Send,
) -> Stats {
    let mut stats = Stats::default();
    let run_seed = |seed| run(&Options { seed, ..options.clone() }, None);
    in_parallel(seeds, jobs, run_seed, |report| {
        stats += &report.stats;
        each(report)
    });
    stats
}

fn in_parallel<R>(
    seeds: Range<u64>,
    jobs: usize,
    run: impl Fn(u64) -> R + Sync,
    each: impl FnMut(&R) -> bool + Send,
) {
    let next = AtomicU64::new(seeds.start);
    let stop = AtomicBool::new(false);
    let each = Mutex::new(each);
    let work = || {
        while !stop.load(Ordering::Relaxed) {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return;
            }
            let report = run(seed);
            if !each.lock().unwrap_or_else(|poisoned| poisoned.into_inner())(&report) {
                stop.store(true, Ordering::Relaxed);
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..jobs.max(1) {
            scope.spawn(work);
        }
    });
}
