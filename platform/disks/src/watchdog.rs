//! Detects a disk that hangs without reporting errors.
//!
//! Time is counted in ticks, so a pause of the whole process does not look like a stalled disk.

use parking_lot::Mutex;

/// A disk is stalled while one operation has run for this many ticks of a second. That is twice the time
/// after which Linux resets a disk and retries. A false alarm would fetch a whole disk's blocks again.
pub const STALL_TICKS: u64 = 60;

#[derive(Default)]
pub struct Watchdog(Mutex<State>);

#[derive(Default)]
struct State {
    now: u64,
    /// The tick at which each running operation began, in ascending order.
    running: Vec<u64>,
    is_stalled: bool,
}

impl Watchdog {
    /// Runs an operation that may wait for the disk.
    pub fn watch<T>(&self, operation: impl FnOnce() -> T) -> T {
        let mut state = self.0.lock();
        let begun = state.now;
        state.running.push(begun);
        drop(state);
        let result = operation();
        let mut state = self.0.lock();
        if let Ok(at) = state.running.binary_search(&begun) {
            state.running.remove(at);
        }
        result
    }

    /// Advances the time. Returns true if a stall has begun or ended.
    pub fn tick(&self) -> bool {
        let mut state = self.0.lock();
        state.now += 1;
        let is_stalled = state.running.first().is_some_and(|begun| state.now - begun >= STALL_TICKS);
        std::mem::replace(&mut state.is_stalled, is_stalled) != is_stalled
    }

    pub fn is_stalled(&self) -> bool {
        self.0.lock().is_stalled
    }
}
