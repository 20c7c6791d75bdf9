//! How long the holder of a lease may act on it.
//!
//! The server counts a lease's time to live from when a renewal arrives. The holder counts from when it sent
//! that renewal, so its count ends first. The last tenth is left unused, for clocks that run at different
//! rates and for the scheduler's delays.

use std::time::Duration;

/// The longest sleep between two readings of the clock. The runtime's timers do not count suspension.
pub(in crate::commands) const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Two deadlines on the clock of [`now`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::commands) struct Term {
    /// Renewals are given up, and the work is asked to stop.
    pub(in crate::commands) stop_at: Duration,
    /// The work must have ended.
    pub(in crate::commands) kill_at: Duration,
}

impl Term {
    /// The term of a holder whose successor may be running already.
    pub(in crate::commands) const OVER: Term = Term { stop_at: Duration::ZERO, kill_at: Duration::ZERO };

    pub(super) fn after_renewal(sent_at: Duration, ttl: Duration) -> Term {
        Term { stop_at: sent_at + ttl / 10 * 8, kill_at: sent_at + ttl / 10 * 9 }
    }
}

/// Returns the time since the machine has started, including suspension. It is the same in all processes.
pub(in crate::commands) fn now() -> Duration {
    #[cfg(target_os = "linux")]
    const CLOCK: rustix::time::ClockId = rustix::time::ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    const CLOCK: rustix::time::ClockId = rustix::time::ClockId::Monotonic;
    let time = rustix::time::clock_gettime(CLOCK);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

pub(super) async fn sleep_until(deadline: Duration) {
    while let Some(left) = deadline.checked_sub(now()) {
        tokio::time::sleep(left.min(CHECK_INTERVAL)).await;
    }
}
