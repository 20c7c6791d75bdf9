//! Tests of pools and tasks. A lost wake-up shows as a timeout.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::sync::{Arc, Barrier};
use std::time::{Duration, Instant};

use crate::mailbox::mailbox_for;
use crate::{Pool, Task};

const TIMEOUT: Duration = Duration::from_secs(30);

pub fn pool(workers: usize, spares: usize) -> Pool {
    Pool::start("test".to_owned(), workers, spares).expect("threads")
}

fn next<T>(reports: &Receiver<T>) -> T {
    reports.recv_timeout(TIMEOUT).expect("a turn")
}

/// Starts a task that reports the time of each turn, and schedules its next turn after `delay`.
fn periodic(pool: &Pool, delay: Duration) -> (Task, Receiver<Instant>) {
    let (report, reports) = channel();
    let task = pool.task();
    task.start(move || report.send(Instant::now()).ok().map(|()| Instant::now() + delay));
    (task, reports)
}

#[test]
fn no_wake_up_is_lost() {
    let pool = pool(2, 0);
    for wake in [Task::wake, Task::wake_soon] {
        let task = pool.task();
        let value = Arc::new(AtomicU64::new(0));
        let shared = Arc::clone(&value);
        let (report, reports) = channel();
        task.start(move || {
            let seen = shared.load(SeqCst);
            _ = report.send(seen);
            let delays = [None, Some(Duration::from_micros(20)), Some(10 * TIMEOUT)];
            delays[seen as usize % 3].map(|delay| Instant::now() + delay)
        });
        for number in 1..3_000 {
            value.store(number, SeqCst);
            wake(&task);
            while next(&reports) != number {}
        }
        task.stop();
    }
}

#[test]
fn a_near_timer_overtakes_a_far_one_and_absorbs_wake_soon() {
    let pool = pool(1, 0);
    let (_far, far_turns) = periodic(&pool, 10 * TIMEOUT);
    next(&far_turns);
    let (task, turns) = periodic(&pool, Task::SOON / 4);
    let first = next(&turns);
    task.wake_soon();
    assert!(next(&turns) >= first + Task::SOON / 4);
    assert_eq!(far_turns.try_recv(), Err(TryRecvError::Empty));
}

#[test]
fn a_busy_task_shares_its_worker_and_can_be_stopped() {
    let pool = pool(1, 0);
    let (busy, turns) = periodic(&pool, Duration::ZERO);
    let task = pool.task();
    let (sender, receiver) = mailbox_for(&task);
    let (report, reports) = channel();
    task.start(move || {
        let mut items = Vec::new();
        receiver.take_ready(&mut items);
        items.into_iter().for_each(|item| _ = report.send(item));
        None
    });
    for item in 0..100 {
        sender.send(item);
        assert_eq!(next(&reports), item);
    }
    busy.stop();
    turns.try_iter().for_each(drop);
    assert_eq!(turns.try_recv(), Err(TryRecvError::Disconnected));
}

#[test]
fn spare_workers_stand_in_for_stuck_ones_and_end_afterwards() {
    let pool = pool(2, 3);
    let barrier = Arc::new(Barrier::new(5));
    let (report, reports) = channel();
    for _ in 0..10 {
        let barrier = Arc::clone(&barrier);
        let report = report.clone();
        pool.task().start(move || {
            _ = report.send(barrier.wait());
            None
        });
    }
    (0..10).for_each(|_| _ = next(&reports));
    let deadline = Instant::now() + TIMEOUT;
    while pool.workers() != 2 {
        assert!(Instant::now() < deadline && pool.workers() <= 5);
        std::thread::yield_now();
    }
}

#[test]
fn a_lone_task_stays_on_one_worker() {
    let pool = pool(4, 0);
    let deadline = Instant::now() + TIMEOUT;
    let (report, reports) = channel();
    let task = pool.task();
    task.start(move || report.send(std::thread::current().id()).ok().and(None));
    next(&reports);
    let turn = || {
        while pool.idle_workers() != 4 {
            assert!(Instant::now() < deadline);
            std::thread::yield_now();
        }
        task.wake();
        next(&reports)
    };
    let first = turn();
    (0..8).for_each(|_| assert_eq!(turn(), first));
}
