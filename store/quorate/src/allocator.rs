//! Makes the allocator return free memory to the system when the process nears its memory limit.
//!
//! glibc has an arena for each thread, and by itself returns only the end of each. So memory that one service
//! has freed is lost to the others, and the resident size tends to the sum of all threads' peaks. Returned
//! pages cost a fault when they are used again, so nothing is returned while memory is plentiful.

use std::time::{Duration, Instant};

use quorate_server::resident_bytes_and_cpu_ms;

/// How often the resident size is read: above half of the limit, and below.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

/// How often a large process is trimmed although it has not grown.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);

/// Starts the thread that watches the resident size.
pub(crate) fn trim_near(limit: u64) {
    let watch = move || {
        let mut trimmed_at = Instant::now();
        let mut trimmed_to = 0;
        loop {
            let bytes = resident_bytes_and_cpu_ms().0;
            trimmed_to = bytes.min(trimmed_to);
            let has_grown = bytes > trimmed_to + limit / 8;
            if bytes > limit / 4 * 3 && (has_grown || trimmed_at.elapsed() > REPEAT_INTERVAL) {
                trim();
                trimmed_at = Instant::now();
                trimmed_to = resident_bytes_and_cpu_ms().0;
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
