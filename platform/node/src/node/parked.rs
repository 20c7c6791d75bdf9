//! A thread that sleeps while it has nothing to do.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::Thread;

#[derive(Debug, Default)]
pub struct Parked {
    is_parked: AtomicBool,
    thread: OnceLock<Thread>,
}

impl Parked {
    /// Sleeps while `is_idle` returns true. Must always be called by the same thread.
    pub fn wait_while(&self, is_idle: impl Fn() -> bool) {
        self.thread.get_or_init(std::thread::current);
        loop {
            // Set the flag before checking `is_idle`, so that a thread that changes the condition afterwards
            // sees the flag and unparks this one.
            self.is_parked.store(true, Ordering::SeqCst);
            if !is_idle() {
                self.is_parked.store(false, Ordering::SeqCst);
                return;
            }
            std::thread::park();
        }
    }

    /// Wakes the thread after a change of its condition. Costs an atomic load if the thread is awake.
    pub fn wake(&self) {
        if self.is_parked.load(Ordering::SeqCst)
            && self.is_parked.swap(false, Ordering::SeqCst)
            && let Some(thread) = self.thread.get()
        {
            thread.unpark();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::AtomicU64;

    use super::*;

    #[test]
    fn no_change_is_missed() {
        const CHANGES: u64 = 20_000;
        let shared = Arc::new((Parked::default(), AtomicU64::new(0)));
        let waiting = Arc::clone(&shared);
        let thread = std::thread::spawn(move || {
            let (parked, changes) = &*waiting;
            let mut seen = 0;
            while seen < CHANGES {
                parked.wait_while(|| changes.load(Ordering::SeqCst) == seen);
                seen = changes.load(Ordering::SeqCst);
            }
        });
        for _ in 0..CHANGES {
            shared.1.fetch_add(1, Ordering::SeqCst);
            shared.0.wake();
        }
        thread.join().expect("it ends");
    }
}
