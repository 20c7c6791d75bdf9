//! The commands that wait for a feed's window, in the order of start-time fair queueing (Goyal, Vin and
//! Cheng, 1996). A connection's commands keep their order, but a modest connection passes a busy one's
//! backlog.

use alloc::collections::{BTreeMap, VecDeque};

/// Each connection gets about this much in a round. Within a round, commands leave in the order of arrival.
/// Shorter rounds would make each entry rewrite the records of many connections.
const ROUND_BYTES: u64 = 64 << 10;

/// A larger command counts as this much. Otherwise the next one of its connection, and with that every new
/// connection, would wait until each busy connection has sent as much.
const MAX_CHARGED_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub struct FairQueue<C> {
    /// The commands with their sizes. Only rounds that have any are here.
    rounds: BTreeMap<u64, VecDeque<(C, usize)>>,
    /// The round of the last command that was offered. No new command enters an earlier one, so none passes a
    /// large command that waits for an empty window.
    current: u64,
    /// Where the last command of each connection ends. Round `n` begins at `n * ROUND_BYTES`.
    ends: BTreeMap<u64, u64>,
}

impl<C> Default for FairQueue<C> {
    fn default() -> Self {
        FairQueue { rounds: BTreeMap::new(), current: 0, ends: BTreeMap::new() }
    }
}

impl<C> FairQueue<C> {
    /// Makes a connection's next commands follow all that wait now.
    pub fn start_last(&mut self, connection: u64) {
        let last = self.rounds.last_key_value().map(|(round, _)| round * ROUND_BYTES);
        self.ends.extend(last.map(|start| (connection, start)));
    }

    pub fn push(&mut self, connection: u64, command: C, bytes: usize) {
        let end = self.ends.entry(connection).or_insert(self.current * ROUND_BYTES);
        self.rounds.entry(*end / ROUND_BYTES).or_default().push_back((command, bytes));
        *end += bytes.min(MAX_CHARGED_BYTES) as u64;
    }

    /// Offers the size of the next command to `fits`. If that accepts it, removes the command, and returns it
    /// with its size.
    pub fn pop_if(&mut self, fits: impl FnOnce(usize) -> bool) -> Option<(C, usize)> {
        let mut round = self.rounds.first_entry()?;
        if self.current != *round.key() {
            self.current = *round.key();
            self.ends.retain(|_, end| *end > self.current * ROUND_BYTES);
        }
        let next = round.get_mut().pop_front_if(|(_, bytes)| fits(*bytes))?;
        if round.get().is_empty() {
            round.remove();
        }
        if self.rounds.is_empty() {
            *self = FairQueue::default();
        }
        Some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_that_always_have_one_command_do_not_starve_a_backlog() {
        const BUSY: u64 = 0;
        let mut queue = FairQueue::default();
        (0..100).for_each(|_| queue.push(BUSY, BUSY, 1 << 10));
        (1..4).for_each(|connection| queue.push(connection, connection, 1 << 10));
        let mut served = 0;
        for _ in 0..440 {
            match queue.pop_if(|_| true).expect("a command").0 {
                BUSY => served += 1,
                other => queue.push(other, other, 1 << 10),
            }
        }
        assert_eq!(served, 100);
    }

    #[test]
    fn a_new_connection_does_not_wait_until_busy_ones_have_sent_as_much_as_a_large_command() {
        const LARGE: u64 = 10;
        const NEW: u64 = 11;
        let mut queue = FairQueue::default();
        (0..LARGE).for_each(|busy| queue.push(busy, busy, 1 << 10));
        [16 << 20, 1].into_iter().for_each(|bytes| queue.push(LARGE, LARGE, bytes));
        queue.start_last(NEW);
        queue.push(NEW, NEW, 1);
        let mut passed_bytes = 0;
        loop {
            match queue.pop_if(|_| true).expect("a command") {
                (NEW, _) => break,
                (LARGE, _) => {}
                (busy, bytes) => {
                    passed_bytes += bytes;
                    queue.push(busy, busy, bytes);
                }
            }
        }
        assert!(passed_bytes <= LARGE as usize * (2 << 20), "{passed_bytes}");
    }
}
