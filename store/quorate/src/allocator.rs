//! Makes the allocator return free memory to the system: near the memory limit, and after a burst of work.
//!
//! glibc has an arena for each thread, and by itself returns only the end of each. So memory that one service
//! has freed is lost to the others, and the resident size tends to the sum of all threads' peaks. Returned
//! pages cost a fault when they are used again, so a busy process returns nothing while memory is plentiful.

use std::time::{Duration, Instant};

use quorate_server::resident_bytes_and_cpu_ms;

/// How often the resident size is read: above half of the limit, and below.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// How often a large process is trimmed although it has not grown.
const REPEAT_MS: u64 = 10_000;

/// A process is quiet once it has used less than a tenth of a core for this long. By then its last writes
/// are in checkpoints, and their log entries are freed.
const QUIET_MS: u64 = 12_000;

/// A quiet process is trimmed if it has grown by this much.
const QUIET_GROWTH_BYTES: u64 = 16 << 20;

/// Decides when to trim.
#[derive(Default)]
struct Trimming {
    limit: u64,
    trimmed_ms: u64,
    /// The least resident size since the last trim.
    least_bytes: u64,
    /// When the process was last found busy.
    busy_ms: u64,
    /// The time and the processor time of the last observation.
    observed: (u64, u64),
}

impl Trimming {
    fn is_due(&mut self, now_ms: u64, bytes: u64, cpu_ms: u64) -> bool {
        let (before_ms, before_cpu_ms) = self.observed;
        if now_ms - before_ms >= IDLE_INTERVAL.as_millis() as u64 {
            self.observed = (now_ms, cpu_ms);
            if 10 * cpu_ms.saturating_sub(before_cpu_ms) >= now_ms - before_ms {
                self.busy_ms = now_ms;
            }
        }
        self.least_bytes = self.least_bytes.min(bytes);
        let growth = bytes - self.least_bytes;
        // Beyond its limit, a process has little room left for memory that is free.
        let max_growth = self.limit / if bytes > self.limit { 32 } else { 8 };
        bytes > self.limit / 4 * 3 && (growth > max_growth || now_ms - self.trimmed_ms > REPEAT_MS)
            || growth > QUIET_GROWTH_BYTES && now_ms - self.busy_ms >= QUIET_MS
    }

    fn on_trimmed(&mut self, now_ms: u64, bytes: u64) {
        self.trimmed_ms = now_ms;
        self.least_bytes = bytes;
    }
}

/// Starts the thread that watches the resident size.
pub(crate) fn start_trimming(limit: u64) {
    let watch = move || {
        let started = Instant::now();
        let now_ms = || started.elapsed().as_millis() as u64;
        let mut trimming = Trimming { limit, ..Trimming::default() };
        loop {
            let (bytes, cpu_ms) = resident_bytes_and_cpu_ms();
            if trimming.is_due(now_ms(), bytes, cpu_ms) {
                trim();
                trimming.on_trimmed(now_ms(), resident_bytes_and_cpu_ms().0);
            }
            std::thread::sleep(if bytes > limit / 2 { BUSY_INTERVAL } else { IDLE_INTERVAL });
        }
    };
    if let Err(error) = std::thread::Builder::new().name("allocator".into()).spawn(watch) {
        tracing::warn!("free memory will not be returned to the system: {error}");
    }
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "the standard library has no way to trim the allocator")]
fn trim() {
    // SAFETY: This is the signature in malloc_trim(3). The function is thread-safe, and takes no pointer.
    unsafe extern "C" {
        safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
    }
    malloc_trim(0);
}

#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn trim() {}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds at which a process with a limit of 1,000 MiB is trimmed, without any effect.
    /// `load` gives its MiB and its percent of a core in each second.
    fn trims(load: impl Fn(u64) -> (u64, u64)) -> Vec<u64> {
        let mut trimming = Trimming { limit: 1_000 << 20, ..Trimming::default() };
        let mut cpu_ms = 0;
        let is_trimmed = |second: &u64| {
            let (mebibytes, percent) = load(*second);
            cpu_ms += 10 * percent;
            let is_due = trimming.is_due(1_000 * second, mebibytes << 20, cpu_ms);
            if is_due {
                trimming.on_trimmed(1_000 * second, mebibytes << 20);
            }
            is_due
        };
        (1..=40).filter(is_trimmed).collect()
    }

    #[test]
    fn a_process_is_trimmed_once_after_a_burst_and_repeatedly_near_its_limit() {
        assert!(trims(|second| (10 * second, 50)).is_empty());
        assert_eq!(trims(|second| (10 * second.min(20), if second <= 20 { 50 } else { 1 })), [32]);
        assert_eq!(trims(|_| (800, 50)), [1, 12, 23, 34]);
    }

    #[test]
    fn a_growing_process_is_trimmed_sooner_beyond_its_limit() {
        assert_eq!(trims(|second| (760 + 20 * second.min(11), 50))[..2], [1, 8]);
        assert_eq!(trims(|second| (1_000 + 20 * second, 50))[..3], [1, 3, 5]);
    }
}
