//! Caches data that every request needs, such as its access key. So a small request costs only its own read
//! or write, and no further lookups.
//!
//! Invariants:
//! 1. A value is served only if the read that fetched it began less than [`LIFETIME`] ago. So every member
//!    sees a change after that time at the latest.
//! 2. The result of a read is not cached if [`Cache::forget`] was called after the read began. So a member
//!    sees its own changes at once.

use std::collections::HashMap;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;

pub const LIFETIME: Duration = Duration::from_secs(1);

/// Waits until no member serves a value that it has read before this call.
pub async fn await_expiry() {
    tokio::time::sleep(LIFETIME).await;
}

const MAX_ENTRIES: usize = 4096;

/// A reading of two clocks. The monotonic one stands still while the machine is suspended, and the other can
/// be set back, so a value expires by whichever has advanced more.
#[derive(Clone, Copy)]
struct Moment(Instant, SystemTime);

impl Moment {
    fn now() -> Moment {
        Moment(Instant::now(), SystemTime::now())
    }

    fn is_fresh_at(self, now: Moment) -> bool {
        now.0 < self.0 + LIFETIME && now.1 < self.1 + LIFETIME
    }
}

pub struct Cache<T>(Mutex<State<T>>);

struct State<T> {
    entries: HashMap<String, (Moment, T)>,
    /// Counts the calls of `forget`. A value is not cached if this count changed while the value was being
    /// read.
    generation: u64,
}

impl<T> Default for Cache<T> {
    fn default() -> Self {
        Cache(Mutex::new(State { entries: HashMap::new(), generation: 0 }))
    }
}

impl<T: Clone> Cache<T> {
    /// Returns the cached value, or reads it. Errors are not cached, so a new access key, for example, can be
    /// used as soon as it exists.
    pub async fn get<E, F>(&self, name: &str, read: impl FnOnce() -> F) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
    {
        let now = Moment::now();
        match self.find(name, now) {
            Ok(value) => Ok(value),
            Err(generation) => {
                // Box the read, so that it does not enlarge this function's future for cache hits.
                let value = Box::pin(read()).await?;
                self.keep(name, value.clone(), now, generation);
                Ok(value)
            }
        }
    }

    pub fn forget(&self, name: &str) {
        let mut state = self.0.lock();
        state.entries.remove(name);
        state.generation += 1;
    }

    /// Returns the cached value. On a miss, returns the current generation, which counts the calls of
    /// `forget`.
    fn find(&self, name: &str, now: Moment) -> Result<T, u64> {
        let state = self.0.lock();
        let entry = state.entries.get(name).filter(|(read_at, _)| read_at.is_fresh_at(now));
        entry.map(|(_, value)| value.clone()).ok_or(state.generation)
    }

    fn keep(&self, name: &str, value: T, read_at: Moment, generation: u64) {
        let mut state = self.0.lock();
        if state.entries.len() >= MAX_ENTRIES {
            state.entries.clear();
        }
        if state.generation == generation {
            state.entries.insert(name.into(), (read_at, value));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_served_for_its_lifetime() {
        let (cache, now) = (Cache::default(), Moment::now());
        cache.keep("a", 1, now, 0);
        assert_eq!(cache.find("a", Moment(now.0 + LIFETIME / 2, now.1 + LIFETIME / 2)), Ok(1));
        assert_eq!(cache.find("a", Moment(now.0 + LIFETIME, now.1)), Err(0), "the clock was set back");
        assert_eq!(cache.find("a", Moment(now.0, now.1 + LIFETIME)), Err(0), "the machine was suspended");
    }

    #[test]
    fn a_read_that_began_before_a_change_is_not_kept() {
        let (cache, now) = (Cache::default(), Moment::now());
        let generation = cache.find("a", now).unwrap_err();
        cache.forget("a");
        cache.keep("a", 1, now, generation);
        assert!(cache.find("a", now).is_err());
    }

    #[test]
    fn it_is_bounded() {
        let cache = Cache::default();
        (0..2 * MAX_ENTRIES).for_each(|number| cache.keep(&number.to_string(), (), Moment::now(), 0));
        assert!(cache.0.lock().entries.len() <= MAX_ENTRIES);
    }
}
