//! Limits the writes per second that a member accepts for a keyspace, so that one keyspace cannot slow down
//! the others.
//!
//! This is the generic cell rate algorithm, whose only state is the time at which the next write is due. Each
//! write is due one interval after the previous one. An early write is accepted as long as no more than a
//! second's worth of writes are ahead of schedule, which allows bursts.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_kv::Command;

const BURST: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub struct WriteLimit {
    /// The time between two writes at the permitted rate, in nanoseconds; 0 for no limit.
    interval: AtomicU64,
    /// When the next write is due at the permitted rate, in nanoseconds.
    next: AtomicU64,
}

impl WriteLimit {
    /// Sets the limit; 0 means no limit.
    pub fn set(&self, writes_per_second: u32) {
        let interval = 1_000_000_000_u64.checked_div(writes_per_second.into()).unwrap_or(0);
        self.interval.store(interval, Ordering::Relaxed);
    }

    /// Returns false if a command exceeds the limit of writes per second. `now` is the time since an
    /// arbitrary fixed moment.
    pub fn allows(&self, command: &Command, now: Duration) -> bool {
        let interval = self.interval.load(Ordering::Relaxed);
        if interval == 0 || !is_limited(command) {
            return true;
        }
        let now = now.as_nanos() as u64;
        let latest = now + BURST.as_nanos() as u64;
        let take = |next: u64| Some(next.max(now) + interval).filter(|next| *next <= latest);
        self.next.try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok()
    }
}

/// Returns true if the limit applies to a command. Only puts, deletions, transactions and lease grants are
/// limited. Lease revocations, compactions and the commands of operators are exempt.
fn is_limited(command: &Command) -> bool {
    matches!(
        command,
        Command::Put(_) | Command::DeleteRange(_) | Command::Txn(_) | Command::LeaseGrant { .. }
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_may_be_used_at_once_and_then_the_rate_holds() {
        let limit = WriteLimit::default();
        let put = Command::Put(Default::default());
        let taken = |command: &Command, ms: u64| {
            (0..100).filter(|_| limit.allows(command, Duration::from_millis(ms))).count()
        };
        assert_eq!(taken(&put, 0), 100, "there is none");
        limit.set(10);
        assert_eq!(taken(&put, 5_000), 10);
        assert_eq!(taken(&put, 5_000), 0);
        assert_eq!(taken(&put, 5_500), 5);
        assert_eq!(taken(&Command::LeaseRevoke { id: 1 }, 5_500), 100);
        limit.set(0);
        assert_eq!(taken(&put, 5_500), 100);
    }
}
