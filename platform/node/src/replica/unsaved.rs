//! Back pressure from checkpoints. Without it, clients that write faster than checkpoints can be written to
//! disk would fill the memory.
//!
//! Writes stop at a limit, and a checkpoint frees memory only when it ends. So that writers seldom reach the
//! limit and stall until then, they are *paced*: each checkpoint allows a quarter of the limit in new
//! changes, in step with its progress. Writers that are ahead still get a minimum rate, because the progress
//! stands still during an fsync, and because the writes of other members use up the allowance too.
//!
//! The members' checkpoints are not in phase, so one member admits writes that another has no allowance for.
//! To leave room for these, only the minimum rate applies from a quarter of the limit, and half of it
//! from three quarters.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_budget::{Account, Charge};

/// Writes wait for a checkpoint while more than this many bytes of changes are only in memory.
const MAX_UNSAVED_BYTES: u64 = 128 << 20;

/// A group may have this many unsaved bytes whatever others have. They suffice to make a checkpoint due.
const GUARANTEED_BYTES: u64 = 8 << 20;

/// The rate for writers that are ahead of the checkpoint, and for how long it can be saved up.
const MIN_BYTES_PER_MS: u64 = 2 << 10;
const BURST_MS: u64 = 100;

/// Larger writes have a minimum rate of their own, so that neither size starves the other.
const SMALL_WRITE_BYTES: u64 = 64 << 10;

#[derive(Debug)]
pub struct Unsaved {
    is_behind: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    charge: Charge,
    behind_since: Option<Instant>,
    pacer: Pacer,
}

#[derive(Debug, Default)]
struct Pacer {
    /// The new bytes that a whole checkpoint allows. A quarter as many are allowed from its start.
    allowance: u64,
    /// The bytes that the running checkpoint saves.
    frozen_bytes: u64,
    /// The part of the running checkpoint that is still to be done, from 0 to 1.
    remaining: f64,
    /// For small and for large writes, how much of the minimum rate since time 0 is used or has lapsed.
    spent_bytes: [u64; 2],
}

impl Pacer {
    fn is_ahead(&self, unsaved_bytes: u64) -> bool {
        let allowed = self.allowance / 4 + (self.allowance as f64 * (1.0 - self.remaining)) as u64;
        unsaved_bytes > (self.frozen_bytes + allowed).min(self.allowance)
    }

    fn take_tokens(&mut self, bytes: u64, unsaved_bytes: u64, now_ms: u64) -> bool {
        let cost = if unsaved_bytes > 3 * self.allowance { 2 * bytes } else { bytes };
        let spent = &mut self.spent_bytes[usize::from(bytes > SMALL_WRITE_BYTES)];
        let has_tokens = *spent <= now_ms * MIN_BYTES_PER_MS;
        if has_tokens {
            *spent = (now_ms.saturating_sub(BURST_MS) * MIN_BYTES_PER_MS).max(*spent) + cost;
        }
        has_tokens
    }
}

impl Unsaved {
    /// `all_groups` is the account for the unsaved changes of the whole member.
    pub(super) fn new(all_groups: &Account) -> Unsaved {
        let account = all_groups.child(GUARANTEED_BYTES as usize);
        let allowance = (MAX_UNSAVED_BYTES.min(account.limit() as u64) / 4).max(GUARANTEED_BYTES);
        let pacer = Pacer { allowance, ..Pacer::default() };
        let state = State { charge: account.charge(0), behind_since: None, pacer };
        Unsaved { is_behind: false.into(), state: state.into() }
    }

    /// Records the number of bytes that no checkpoint has saved yet. If that ends a stop of all writes,
    /// returns how long the stop lasted. Call it with the state's lock held; otherwise an older number could
    /// overwrite a newer one.
    pub fn set(&self, bytes: u64) -> Option<Duration> {
        let mut state = self.state.lock();
        state.charge.resize(bytes as usize);
        let is_behind = bytes > MAX_UNSAVED_BYTES || state.charge.account().room() == 0;
        if self.is_behind.swap(is_behind, Ordering::Relaxed) == is_behind {
            return None;
        }
        std::mem::replace(&mut state.behind_since, is_behind.then(Instant::now)).map(|since| since.elapsed())
    }

    /// Records the size of the running checkpoint, and the part of it that is done.
    pub(super) fn set_progress(&self, frozen_bytes: u64, done: f64) {
        let pacer = &mut self.state.lock().pacer;
        pacer.frozen_bytes = frozen_bytes;
        pacer.remaining = 1.0 - done;
    }

    /// Returns true while all writes have to wait for a checkpoint.
    pub fn is_behind(&self) -> bool {
        self.is_behind.load(Ordering::Relaxed)
    }

    /// Returns true if a write of this size may be proposed now. Nothing signals when the answer changes.
    pub fn admit(&self, bytes: u64, now_ms: u64) -> bool {
        let State { charge, pacer, .. } = &mut *self.state.lock();
        let unsaved_bytes = charge.bytes() as u64;
        !self.is_behind()
            && (!pacer.is_ahead(unsaved_bytes) || pacer.take_tokens(bytes, unsaved_bytes, now_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_that_writes_wait_is_reported_once() {
        let unsaved = Unsaved::new(&Account::default());
        let sizes = [MAX_UNSAVED_BYTES, MAX_UNSAVED_BYTES + 1, MAX_UNSAVED_BYTES + 2, 0, 0];
        assert_eq!(sizes.map(|bytes| unsaved.set(bytes).is_some()), [false, false, false, true, false]);
    }

    #[test]
    fn groups_share_a_limit_and_a_modest_group_never_waits() {
        let member = Account::root(64 << 20);
        let groups = [40, 30, 7].map(|mebibytes| {
            let unsaved = Unsaved::new(&member);
            unsaved.set(mebibytes << 20);
            unsaved
        });
        assert_eq!(groups.each_ref().map(Unsaved::is_behind), [false, true, false]);
    }

    #[test]
    fn small_and_large_writes_that_are_ahead_both_get_the_minimum_rate() {
        let unsaved = Unsaved::new(&Account::default());
        unsaved.set(MAX_UNSAVED_BYTES / 2);
        let mut admitted = [(4 << 10, 0), (1 << 20, 0)];
        for now_ms in 0..10_240 {
            admitted
                .iter_mut()
                .for_each(|(bytes, sum)| *sum += *bytes * u64::from(unsaved.admit(*bytes, now_ms)));
        }
        assert_eq!(admitted.map(|(_, sum)| sum >> 20), [20, 20]);
    }

    /// Each member's writer could fill the limit in two seconds. The checkpoints take different times.
    #[test]
    fn writers_that_are_faster_than_the_checkpoints_never_stall() {
        const WRITE_BYTES: u64 = 64 << 10;
        let mut members =
            [4_000, 5_000, 7_000].map(|period_ms| (period_ms, Unsaved::new(&Account::default()), [0; 3]));
        let mut written = 0;
        for now_ms in 0..140_000 {
            for (period_ms, unsaved, [saved, frozen, admitted_ms]) in &mut members {
                if now_ms % *period_ms == 0 {
                    *saved = std::mem::replace(frozen, written);
                }
                unsaved.set(written - *saved);
                unsaved.set_progress(*frozen - *saved, (now_ms % *period_ms) as f64 / *period_ms as f64);
                if unsaved.admit(WRITE_BYTES, now_ms) {
                    written += WRITE_BYTES;
                    *admitted_ms = now_ms;
                }
                assert!(now_ms - *admitted_ms <= 100, "no write since {admitted_ms} ms");
            }
        }
    }
}
