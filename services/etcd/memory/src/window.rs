//! Limits the writes of a batch that are proposed and not yet answered.
//!
//! All groups share the log and the connections between members. Without a limit, one client with thousands
//! of puts in progress would put megabytes ahead of every other client's next write, in every group.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_budget::FairQueue;
use quorate_node::replica::waiters::ByNumber;

/// The last write that is admitted may exceed this.
const MAX_PROPOSED_BYTES: usize = 2 << 20;

/// A write counts for at most this long. One that was lost, or that a snapshot has covered, gets no outcome
/// before its deadline.
const MAX_AGE_MS: u64 = 500;

/// A write's proposal number, and its encoding.
pub type Write = (u64, Bytes);

#[derive(Debug, Default)]
pub struct Window {
    /// The writes that are not proposed yet.
    queue: FairQueue<Write>,
    /// The sizes of the proposed writes, and their sum.
    proposed: ByNumber<usize>,
    proposed_bytes: usize,
    /// The time and the number of each proposed write, oldest first. Some may have ended.
    ages: VecDeque<(u64, u64)>,
    /// The window is full, and the queue has noted that writes wait.
    is_blocking: bool,
    /// The round of the leader that has got the proposed writes.
    round: u64,
}

impl Window {
    /// Queues a write. `backlog` is the size of all that its connection has in progress.
    pub fn push(&mut self, write: Write, backlog: u64) {
        self.queue.push(write, backlog);
    }

    /// Removes the writes that fit into the window, and whose size `admit` accepts. `round` is the leader's.
    pub fn take(&mut self, round: u64, now_ms: u64, mut admit: impl FnMut(u64) -> bool) -> Vec<Write> {
        let is_new_leader = std::mem::replace(&mut self.round, round) != round;
        while let Some((_, number)) = self.ages.pop_front_if(|(proposed_ms, number)| {
            is_new_leader || now_ms >= *proposed_ms + MAX_AGE_MS || !self.proposed.contains_key(number)
        }) {
            self.release(number);
        }
        if self.is_blocking {
            return Vec::new();
        }
        let Window { queue, proposed, proposed_bytes, .. } = self;
        let taken = queue.take(|(number, write)| {
            let is_admitted = *proposed_bytes < MAX_PROPOSED_BYTES && admit(write.len() as u64);
            if is_admitted {
                proposed.insert(*number, write.len());
                *proposed_bytes += write.len();
            }
            is_admitted
        });
        self.ages.extend(taken.iter().map(|(number, _)| (now_ms, *number)));
        self.is_blocking = self.proposed_bytes >= MAX_PROPOSED_BYTES && self.has_queued();
        taken
    }

    /// Frees the room of a write that has ended.
    pub fn release(&mut self, number: u64) {
        if let Some(bytes) = self.proposed.remove(&number) {
            self.proposed_bytes -= bytes;
            self.is_blocking = false;
        }
    }

    /// Returns true if a write has room for which others wait. It must then await its outcome even if its
    /// client has given up, since that client could otherwise send any number of writes.
    pub fn is_awaited(&self, number: u64) -> bool {
        self.has_queued() && self.proposed.contains_key(&number)
    }

    /// Removes the queued writes that have ended.
    pub fn retain(&mut self, is_in_progress: impl Fn(u64) -> bool) {
        self.queue.retain(|(number, _)| is_in_progress(*number));
    }

    pub fn has_queued(&self) -> bool {
        !self.queue.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITE_BYTES: usize = MAX_PROPOSED_BYTES / 4;

    fn take(window: &mut Window, round: u64, now_ms: u64) -> Vec<u64> {
        window.take(round, now_ms, |_| true).into_iter().map(|(number, _)| number).collect()
    }

    /// Returns a window in which one connection has the writes 1 to 4 proposed, and 5 to 20 queued.
    fn full() -> Window {
        let mut window = Window::default();
        for number in 1..=20 {
            window.push((number, vec![0; WRITE_BYTES].into()), number * WRITE_BYTES as u64);
        }
        assert_eq!(take(&mut window, 1, 0), [1, 2, 3, 4]);
        window
    }

    #[test]
    fn a_small_write_passes_another_connections_backlog() {
        let mut window = full();
        window.push((21, "small".into()), 5);
        assert_eq!(take(&mut window, 1, 0), [0; 0]);
        [1, 2].into_iter().for_each(|number| window.release(number));
        assert_eq!(take(&mut window, 1, 0), [5, 21, 6]);
    }

    #[test]
    fn lost_writes_do_not_keep_the_window_full() {
        let mut window = full();
        assert_eq!(take(&mut window, 1, MAX_AGE_MS - 1), [0; 0]);
        assert_eq!(take(&mut window, 1, MAX_AGE_MS), [5, 6, 7, 8]);
        assert_eq!(take(&mut window, 2, MAX_AGE_MS), [9, 10, 11, 12]);
        window.release(1);
        assert_eq!(take(&mut window, 2, MAX_AGE_MS), [0; 0], "a late outcome frees nothing twice");
    }

    #[test]
    fn lost_writes_end_although_later_ones_get_outcomes() {
        let mut window = full();
        window.release(4);
        assert_eq!(take(&mut window, 1, MAX_AGE_MS - 1), [5]);
        window.release(5);
        assert_eq!(take(&mut window, 1, MAX_AGE_MS), [6, 7, 8, 9]);
        assert_eq!([3, 6, 10].map(|number| window.is_awaited(number)), [false, true, false]);
    }

    #[test]
    fn cancelled_writes_leave_the_whole_window_to_others() {
        let mut window = full();
        (1..=20).for_each(|number| window.release(number));
        window.retain(|_| false);
        assert!(!window.has_queued());
        window.push((21, vec![0; 2 * MAX_PROPOSED_BYTES].into()), 0);
        window.push((22, "small".into()), 1);
        assert_eq!(take(&mut window, 1, 0), [21]);
    }
}
