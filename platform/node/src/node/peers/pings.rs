//! Decides when a peer is sent a ping, which keeps the connection alive and measures the round-trip time.
//!
//! Pings are most of an idle cluster's packets. So a ping that is nearly due goes out with the answer to the
//! peer's ping. The two members then stay in step, and need three packets instead of four.

use std::time::{Duration, Instant};

const INTERVAL: Duration = Duration::from_millis(500);

/// A member that is in step waits this much longer, so that the peer's ping comes first again.
const SLACK: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub struct Pings {
    due: Instant,
}

impl Pings {
    pub fn new(now: Instant) -> Self {
        Pings { due: now + INTERVAL }
    }

    pub fn time_left(&self, now: Instant) -> Duration {
        self.due.saturating_duration_since(now)
    }

    /// Returns true if a ping must be sent now.
    pub fn on_timer(&mut self, now: Instant) -> bool {
        let is_due = now >= self.due;
        if is_due {
            self.due = now + INTERVAL;
        }
        is_due
    }

    /// Returns true if a ping must be sent with an answer.
    pub fn on_answer(&mut self, now: Instant) -> bool {
        let is_due = self.time_left(now) <= INTERVAL / 2;
        if is_due {
            self.due = now + INTERVAL + SLACK;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_members_fall_into_step() {
        let begun = Instant::now();
        let at = |ms: u64| begun + Duration::from_millis(ms);
        for offset_ms in [1, 100, 250, 499] {
            let mut ends = [Pings::new(begun), Pings::new(at(offset_ms))];
            let mut alone = 0;
            for (now, from) in (0..10_000).flat_map(|ms| [(at(ms), 0_usize), (at(ms), 1)]) {
                if ends[from].on_timer(now) {
                    alone += u32::from(!ends[1 - from].on_answer(now));
                    assert!(!ends[from].on_answer(now), "pings do not cause each other for ever");
                }
            }
            assert!(alone <= 1, "{offset_ms}");
        }
    }
}
