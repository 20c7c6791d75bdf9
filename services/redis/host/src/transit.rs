//! Counts a cache's responses *in transit* on this member: those in the lanes of links and in mailboxes.
//!
//! These responses move on whether or not their clients read. At half of the limit, the leader makes calls
//! wait. Only a call with many or huge responses, such as `PUBLISH`, can exceed the limit. Recipients of
//! pushed messages are then closed. An answer may hold the only copy of some data, so answers have more room.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// A client may always have this much in transit.
const ALLOWANCE_BYTES: usize = 64 << 10;

/// The multiple of the limit up to which answers pass. The leader's last call before it waits can add twice
/// the limit, so it never produces this much.
const ANSWER_FACTOR: usize = 4;

#[derive(Clone, Copy)]
pub struct Transit<'a> {
    pub bytes: &'a Arc<AtomicUsize>,
    pub limit: usize,
}

impl Transit<'_> {
    /// Returns the size of the responses that the leader may still produce.
    pub fn room(self) -> usize {
        (self.limit / 2).saturating_sub(self.bytes.load(Ordering::Relaxed))
    }

    /// Returns true if a client may have this many bytes in transit.
    pub fn admits(self, bytes: usize, is_pushed: bool) -> bool {
        let limit = if is_pushed { self.limit } else { ANSWER_FACTOR * self.limit };
        bytes <= ALLOWANCE_BYTES || self.bytes.load(Ordering::Relaxed) <= limit
    }

    pub fn charge(self, bytes: usize) -> Charge {
        Charge::new(self.bytes, bytes)
    }
}

/// A guard that keeps `bytes` counted in `total` until it is dropped.
pub struct Charge {
    total: Arc<AtomicUsize>,
    bytes: usize,
}

impl Charge {
    fn new(total: &Arc<AtomicUsize>, bytes: usize) -> Charge {
        total.fetch_add(bytes, Ordering::Relaxed);
        Charge { total: Arc::clone(total), bytes }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
