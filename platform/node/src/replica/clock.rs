//! Wakes replicas for their [ticks](super::ticks), as seldom as possible.
//!
//! | group | woken by | woken for each tick | woken once per batch of ticks | not woken |
//! |---|---|---|---|---|
//! | the first | its own thread, as all groups need this group | while busy or leaderless | otherwise | |
//! | any other | a timer of the consensus pool | when an election begins | otherwise | while quiescent |

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::Replica;
use super::ticks::TICK;
use crate::node::mailbox::{Receiver, Sender, mailbox};
use crate::node::pools::Task;

const TICK_MS: u64 = TICK.as_millis() as u64;

const MAX_BATCH: u64 = 5;

/// A group without a leader is woken for every tick, but only this many times. If it still has no leader
/// then, it probably lacks a quorum. Its ticks are batched again, because thousands of groups may lack a
/// quorum at once.
const ELECTION_TICKS: u64 = 32;

/// The first group counts as busy for this long after it has applied an entry.
const BUSY_PERIOD: Duration = Duration::from_secs(2);

pub enum Clock {
    Thread { stop: Sender<()>, thread: JoinHandle<()> },
    Timer(Task),
}

impl Clock {
    /// # Panics
    /// Panics if the first group's thread cannot be started.
    pub fn start(replica: Arc<Replica>) -> Clock {
        if replica.is_first() {
            let (stop, stopped) = mailbox();
            let builder = std::thread::Builder::new().name(format!("clock {}", replica.node.config.name));
            let thread = builder.spawn(move || run_first(&replica, &stopped));
            return Clock::Thread { stop, thread: thread.expect("the system has room for a thread") };
        }
        let task = replica.ticker.clone();
        let mut leaderless = 0;
        task.start(move || {
            replica.orderer().tick();
            leaderless = if replica.leadership.leader().is_some() { 0 } else { leaderless + 1 };
            let needs_ticks = !replica.is_quiescent() || replica.machine_needs_ticks.load(Ordering::Relaxed);
            needs_ticks.then(|| replica.next_wake_up((1..=ELECTION_TICKS).contains(&leaderless)))
        });
        Clock::Timer(task)
    }

    pub fn stop(self) {
        match self {
            Clock::Thread { stop, thread } => {
                stop.send(());
                _ = thread.join();
            }
            Clock::Timer(task) => task.stop(),
        }
    }
}

fn run_first(replica: &Replica, stopped: &Receiver<()>) {
    let mut stops = Vec::new();
    let mut seen = 0;
    let mut busy_at = Instant::now();
    while stops.is_empty() {
        replica.orderer().tick();
        let applied = replica.applied.load(Ordering::Relaxed);
        if std::mem::replace(&mut seen, applied) != applied || replica.leadership.leader().is_none() {
            busy_at = Instant::now();
        }
        stopped.take_all(&mut stops, Some(replica.next_wake_up(busy_at.elapsed() < BUSY_PERIOD)));
    }
}

/// Returns the ticks of one batch. If every batch contained a quorum check, which happens once per election
/// timeout, a leader would never see an active follower.
fn batch_ticks(is_first: bool, heartbeat_ms: u64, election_ms: u64) -> u32 {
    let period_ms = if is_first { heartbeat_ms } else { election_ms };
    (period_ms / TICK_MS / 2).clamp(1, MAX_BATCH) as u32
}

impl Replica {
    pub(super) fn set_orderer_needs_ticks(&self, needs_ticks: bool) {
        self.set_needs_ticks(&self.orderer_needs_ticks, needs_ticks);
    }

    pub(super) fn set_machine_needs_ticks(&self, needs_ticks: bool) {
        self.set_needs_ticks(&self.machine_needs_ticks, needs_ticks);
    }

    fn set_needs_ticks(&self, flag: &AtomicBool, needs_ticks: bool) {
        if !flag.swap(needs_ticks, Ordering::Relaxed) && needs_ticks && !self.is_first() {
            self.ticker.wake_soon();
        }
    }

    pub(super) fn ticks_per_batch(&self) -> u32 {
        let config = &self.node.config;
        batch_ticks(self.is_first(), config.heartbeat_interval_ms, config.election_timeout_ms)
    }

    /// Returns the time of the next tick if `is_single` is true, and otherwise the time of the next batch of
    /// ticks. All groups count ticks from the member's start, so that one wake-up serves many groups. Each
    /// group's batches are offset by its id, so that the groups do not all run on the same tick.
    fn next_wake_up(&self, is_single: bool) -> Instant {
        let batch = if is_single { 1 } else { u64::from(self.ticks_per_batch()) };
        let now = self.node.now_ms() / TICK_MS;
        let next = now + batch - (now + u64::from(self.id)) % batch;
        self.node.started + Duration::from_millis(next * TICK_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_election_timeout_has_at_least_two_batches() {
        assert_eq!([50, 100, 1_000].map(|election_ms| batch_ticks(false, 10, election_ms)), [2, 5, 5]);
    }
}
