//! Back pressure from checkpoints. Without it, clients that write faster than checkpoints can be written to
//! disk would fill the memory.
//!
//! Writes stop at a limit, and a checkpoint frees memory only when it ends. So that writers seldom reach the
//! limit and stall until then, they are *paced*: each checkpoint allows a quarter of the limit in new
//! changes, in step with its progress. Writers that are ahead still get a minimum rate, because the progress
//! stands still during an fsync, and because the writes of other members use up the allowance too.
//!
//! The members' checkpoints are not in phase, so one member admits writes that another has no allowance for.
//! To leave room for these, only the minimum rate applies from a quarter of the limit. That rate falls as the
//! limit comes nearer, since any fixed rate is too high for some disk.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::{Account, Charge};

/// Writes wait for a checkpoint while more than this many bytes of changes are only in memory.
const MAX_UNSAVED_BYTES: u64 = 128 << 20;

/// A group may have this many unsaved bytes whatever others have. They suffice to make a checkpoint due.
const GUARANTEED_BYTES: u64 = 8 << 20;

/// Writers are not paced before they have made a checkpoint due.
const MIN_ALLOWANCE_BYTES: u64 = 5 << 20;

/// The rate for writers that are ahead of the checkpoint: at first, and at the limit.
const FIRST_BYTES_PER_MS: u64 = 2 << 10;
const LAST_BYTES_PER_MS: u64 = 128;

/// For how long that rate can be saved up.
const BURST_MS: u64 = 100;

/// Larger writes have a minimum rate of their own, so that neither size starves the other.
const SMALL_WRITE_BYTES: u64 = 64 << 10;

/// The changes of one group that no checkpoint has saved yet.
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
    /// The unsaved bytes that the group may have, given those of the others.
    limit: u64,
    /// The bytes that the running checkpoint saves.
    frozen_bytes: u64,
    /// The part of the running checkpoint that is still to be done, from 0 to 1.
    remaining: f64,
    /// The token buckets for small and for large writes, in bytes. One write may take a bucket into debt.
    tokens: [i64; 2],
    refilled_ms: u64,
}

impl Pacer {
    fn allowance(&self) -> u64 {
        (self.limit / 4).max(MIN_ALLOWANCE_BYTES)
    }

    fn is_ahead(&self, unsaved_bytes: u64) -> bool {
        let allowance = self.allowance();
        let allowed = allowance / 4 + (allowance as f64 * (1.0 - self.remaining)) as u64;
        unsaved_bytes > (self.frozen_bytes + allowed).min(allowance)
    }

    fn take_tokens(&mut self, bytes: u64, unsaved_bytes: u64, now_ms: u64) -> bool {
        let rate = FIRST_BYTES_PER_MS * self.limit.saturating_sub(unsaved_bytes) / (self.limit / 4 * 3);
        let rate = rate.clamp(LAST_BYTES_PER_MS, FIRST_BYTES_PER_MS);
        let elapsed_ms = now_ms.saturating_sub(self.refilled_ms);
        self.refilled_ms += elapsed_ms;
        self.tokens = self.tokens.map(|it| (it + (elapsed_ms * rate) as i64).min((BURST_MS * rate) as i64));
        let tokens = &mut self.tokens[usize::from(bytes > SMALL_WRITE_BYTES)];
        let has_tokens = *tokens >= 0;
        if has_tokens {
            *tokens -= bytes as i64;
        }
        has_tokens
    }
}

impl Unsaved {
    /// `all_groups` is the account for the unsaved changes of the whole member.
    pub fn new(all_groups: &Account) -> Unsaved {
        let account = all_groups.child(GUARANTEED_BYTES as usize);
        let pacer = Pacer { limit: GUARANTEED_BYTES, ..Pacer::default() };
        let state = State { charge: account.charge(0), behind_since: None, pacer };
        Unsaved { is_behind: false.into(), state: state.into() }
    }

    /// Records the number of bytes that no checkpoint has saved yet. If they fall below the limit,
    /// returns how long they were above. Call it with the state's lock held; otherwise an older number could
    /// overwrite a newer one.
    pub fn set(&self, bytes: u64) -> Option<Duration> {
        let mut state = self.state.lock();
        state.charge.resize(bytes as usize);
        let room = state.charge.account().room() as u64;
        state.pacer.limit = bytes.saturating_add(room).min(MAX_UNSAVED_BYTES);
        let is_behind = bytes > MAX_UNSAVED_BYTES || room == 0;
        if self.is_behind.swap(is_behind, Ordering::Relaxed) == is_behind {
            return None;
        }
        std::mem::replace(&mut state.behind_since, is_behind.then(Instant::now)).map(|since| since.elapsed())
    }

    /// Records the size of the running checkpoint, and the part of it that is done.
    pub fn set_progress(&self, frozen_bytes: u64, done: f64) {
        let pacer = &mut self.state.lock().pacer;
        pacer.frozen_bytes = frozen_bytes;
        pacer.remaining = 1.0 - done;
    }

    pub fn bytes(&self) -> u64 {
        self.state.lock().charge.bytes() as u64
    }

    /// Returns true while the limit is reached.
    pub fn is_behind(&self) -> bool {
        self.is_behind.load(Ordering::Relaxed)
    }

    /// Returns true if a checkpoint must not be put off, because writers would soon be paced.
    pub fn is_nearly_paced(&self) -> bool {
        let state = self.state.lock();
        state.charge.bytes() as u64 >= state.pacer.allowance() / 5 * 4
    }

    /// Returns true if a write of this size may be proposed now. Nothing signals when the answer changes.
    ///
    /// The clients of other members can keep a group at its limit, so small writes go on until it has twice
    /// the most that it could get. A size of 0 stands for a write that is not paced, and stops at the limit.
    pub fn admit(&self, bytes: u64, now_ms: u64) -> bool {
        let State { charge, pacer, .. } = &mut *self.state.lock();
        let unsaved_bytes = charge.bytes() as u64;
        let may_exceed = || {
            (1..=SMALL_WRITE_BYTES).contains(&bytes)
                && unsaved_bytes / 2 < MAX_UNSAVED_BYTES.min(charge.account().limit() as u64)
        };
        (!self.is_behind() || may_exceed())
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
    fn a_checkpoint_is_asked_for_before_any_write_is_paced() {
        for member_mebibytes in [1, 8, 30, 64, 1024] {
            let unsaved = Unsaved::new(&Account::root(member_mebibytes << 20));
            let mut bytes = 0;
            while !unsaved.is_nearly_paced() {
                bytes += 256 << 10;
                unsaved.set(bytes);
                assert!((0..2).all(|_| unsaved.admit(1 << 20, 0)), "{bytes} of {member_mebibytes} MiB");
            }
            assert!(bytes >= 4 << 20);
        }
    }

    #[test]
    fn small_and_large_writes_that_are_ahead_both_get_the_minimum_rate() {
        let unsaved = Unsaved::new(&Account::default());
        unsaved.set(MAX_UNSAVED_BYTES / 8 * 5);
        let mut admitted = [(4 << 10, 0), (1 << 20, 0)];
        for now_ms in 0..10_240 {
            admitted
                .iter_mut()
                .for_each(|(bytes, sum)| *sum += *bytes * u64::from(unsaved.admit(*bytes, now_ms)));
        }
        assert_eq!(admitted.map(|(_, sum)| sum >> 20), [10, 10]);
    }

    /// Each member's writer could fill the limit in two seconds. Returns the most unsaved bytes.
    fn overload(checkpoints_ms: [u64; 3]) -> u64 {
        const WRITE_BYTES: u64 = 64 << 10;
        let mut most = 0;
        let mut members =
            checkpoints_ms.map(|period_ms| (period_ms, Unsaved::new(&Account::default()), [0; 3]));
        let mut written = 0;
        for now_ms in 0..140_000 {
            for (period_ms, unsaved, [saved, frozen, admitted_ms]) in &mut members {
                if now_ms % *period_ms == 0 {
                    *saved = std::mem::replace(frozen, written);
                }
                unsaved.set(written - *saved);
                most = most.max(written - *saved);
                unsaved.set_progress(*frozen - *saved, (now_ms % *period_ms) as f64 / *period_ms as f64);
                if unsaved.admit(WRITE_BYTES, now_ms) {
                    written += WRITE_BYTES;
                    *admitted_ms = now_ms;
                }
                let max_pause_ms = if *period_ms < 10_000 { 100 } else { 500 };
                assert!(now_ms - *admitted_ms <= max_pause_ms, "no write since {admitted_ms} ms");
            }
        }
        most
    }

    #[test]
    fn writers_that_are_faster_than_the_checkpoints_never_stall() {
        for checkpoints_ms in [[4_000, 5_000, 7_000], [13_000, 14_000, 15_000]] {
            assert!(overload(checkpoints_ms) < MAX_UNSAVED_BYTES);
        }
    }

    #[test]
    fn only_small_writes_go_on_beyond_the_limit_and_not_for_ever() {
        let admitted = |unsaved_bytes| {
            let unsaved = Unsaved::new(&Account::default());
            unsaved.set(unsaved_bytes);
            [0, 100, 1 << 20].map(|bytes| unsaved.admit(bytes, 0))
        };
        assert_eq!(admitted(MAX_UNSAVED_BYTES + 1), [false, true, false]);
        assert_eq!(admitted(2 * MAX_UNSAVED_BYTES), [false; 3]);
    }
}
