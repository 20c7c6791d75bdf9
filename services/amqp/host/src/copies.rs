//! The quota for the copies that a virtual host makes itself, of dead letters and delayed messages. Blocking
//! publishers does not stop these.

use quorate_queues::limits::{HEADROOM_FRACTION, MIN_HEADROOM_BYTES};

/// While space is short, or the quota has been lowered below what is stored, the virtual host may grow only
/// by the least headroom. With none at all, messages that are in several queues could never reach a consumer,
/// and so never free any space.
#[derive(Default)]
pub struct CopyQuota {
    /// The size of the messages when space became short.
    frozen_bytes: Option<u64>,
    /// The virtual host's own quota at the last call.
    quota_bytes: Option<u64>,
    /// The smallest size of the messages under that quota.
    lowest_bytes: u64,
}

impl CopyQuota {
    /// Returns the quota to set, given the virtual host's own quota and the size of its messages.
    pub fn next(&mut self, quota_bytes: u64, used_bytes: u64, lacks_space: bool) -> u64 {
        let is_unchanged = self.quota_bytes.replace(quota_bytes) == Some(quota_bytes);
        self.lowest_bytes = if is_unchanged { self.lowest_bytes.min(used_bytes) } else { used_bytes };
        let quota_bytes = quota_bytes.max(with_least_headroom(self.lowest_bytes));
        self.frozen_bytes = lacks_space.then(|| self.frozen_bytes.unwrap_or(used_bytes));
        self.frozen_bytes
            .map_or(quota_bytes, |frozen_bytes| quota_bytes.min(with_least_headroom(frozen_bytes)))
    }
}

/// Returns the quota whose headroom ends [`MIN_HEADROOM_BYTES`] above `used_bytes`.
pub fn with_least_headroom(used_bytes: u64) -> u64 {
    used_bytes.min((used_bytes + MIN_HEADROOM_BYTES) / (HEADROOM_FRACTION + 1) * HEADROOM_FRACTION)
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUOTA: u64 = 2 << 30;

    /// Returns the size up to which copies are made.
    fn limit_mib(quota_bytes: u64) -> u64 {
        (quota_bytes + MIN_HEADROOM_BYTES.max(quota_bytes / HEADROOM_FRACTION)).div_ceil(1 << 20)
    }

    #[test]
    fn a_lowered_quota_leaves_the_least_headroom_while_the_messages_drain() {
        let mut quota = CopyQuota::default();
        assert_eq!(quota.next(QUOTA, 0, false), QUOTA);
        let limits =
            [1_000, 1_016, 500, 516, 10].map(|used_mib| quota.next(100 << 20, used_mib << 20, false));
        assert_eq!(limits.map(limit_mib), [1_016, 1_016, 516, 516, 125]);
    }

    #[test]
    fn a_low_disk_leaves_the_least_headroom_and_no_more() {
        let mut quota = CopyQuota::default();
        for used_mib in [0, 20, 64, 1_000] {
            assert_eq!(limit_mib(quota.next(QUOTA, used_mib << 20, true)), used_mib + 16);
            assert_eq!(limit_mib(quota.next(QUOTA, (used_mib + 16) << 20, true)), used_mib + 16);
            assert_eq!(quota.next(QUOTA, used_mib << 20, false), QUOTA);
        }
    }
}
