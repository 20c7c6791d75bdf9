//! A limit on the bytes per second that all snapshots together may use.
//!
//! A snapshot sent at full speed would starve the heartbeats and entries that share the network. Each chunk
//! reserves a time slot in proportion to its size, after all earlier slots, and waits until its slot begins.
//! After a pause, chunks may be sent faster, to make up for at most `BURST` of idle time.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The most idle time that later sends may make up for. It is enough for a thread that wakes late to catch
/// up, so that no throughput is lost.
const BURST: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub struct RateLimit {
    /// `None` for no limit.
    bytes_per_second: Option<f64>,
    reserved_until: Mutex<Option<Instant>>,
}

impl RateLimit {
    /// Creates a limit. A rate of 0 means no limit.
    pub fn new(bytes_per_second: u64) -> Self {
        let bytes_per_second = Some(bytes_per_second as f64).filter(|rate| *rate > 0.0);
        RateLimit { bytes_per_second, reserved_until: Mutex::new(None) }
    }

    /// Charges `bytes` against the rate limit. Returns how long the caller must wait before sending them.
    pub fn reserve(&self, bytes: usize, now: Instant) -> Duration {
        let Some(rate) = self.bytes_per_second else { return Duration::ZERO };
        let mut reserved = self.reserved_until.lock();
        let earliest = now.checked_sub(BURST).unwrap_or(now);
        let begin = reserved.map_or(earliest, |until| until.max(earliest));
        *reserved = Some(begin + Duration::from_secs_f64(bytes as f64 / rate));
        begin.saturating_duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_kept_and_idle_time_is_not_accumulated() {
        let (limit, start) = (RateLimit::new(1000), Instant::now());
        let mut now = start;
        for _ in 0..20 {
            now += limit.reserve(500, now);
        }
        let took = now - start;
        assert!(took > Duration::from_secs(9) && took <= Duration::from_secs(10), "{took:?}");
        now += Duration::from_secs(100);
        let before = now;
        for _ in 0..3 {
            now += limit.reserve(500, now);
        }
        assert!(now - before >= Duration::from_millis(950), "{:?}", now - before);
    }

    #[test]
    fn no_rate_is_no_wait() {
        let limit = RateLimit::new(0);
        assert_eq!(limit.reserve(usize::MAX, Instant::now()), Duration::ZERO);
    }
}
