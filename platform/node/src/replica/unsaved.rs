//! Back pressure from checkpoints. Without it, clients that write faster than checkpoints can be written to
//! disk would fill the memory.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Writes wait for a checkpoint while more than this many bytes of changes are only in memory.
const MAX_UNSAVED_BYTES: u64 = 128 << 20;

#[derive(Debug, Default)]
pub struct Unsaved {
    is_behind: AtomicBool,
    behind_since: Mutex<Option<Instant>>,
}

impl Unsaved {
    /// Records the number of bytes that no checkpoint has saved yet. If that ends the back pressure on
    /// writes, returns how long the back pressure lasted. Call it with the state's lock held; otherwise an
    /// older number could overwrite a newer one.
    pub fn set(&self, bytes: u64) -> Option<Duration> {
        let is_behind = bytes > MAX_UNSAVED_BYTES;
        if self.is_behind.swap(is_behind, Ordering::Relaxed) == is_behind {
            return None;
        }
        std::mem::replace(&mut *self.behind_since.lock(), is_behind.then(Instant::now))
            .map(|since| since.elapsed())
    }

    /// Returns true while writes have to wait for a checkpoint.
    pub fn is_behind(&self) -> bool {
        self.is_behind.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_that_writes_wait_is_reported_once() {
        let unsaved = Unsaved::default();
        let sizes = [MAX_UNSAVED_BYTES, MAX_UNSAVED_BYTES + 1, MAX_UNSAVED_BYTES + 2, 0, 0];
        assert_eq!(sizes.map(|bytes| unsaved.set(bytes).is_some()), [false, false, false, true, false]);
    }
}
