//! Decides which transactions a reader leaves out, so that it sees each of them in all partitions or in none.
//!
//! The last stable offsets do not give that. The markers of a commit arrive one after the other, and an open
//! transaction holds back the records of committed ones in only its own partitions. Nor do batches name their
//! transaction. But a producer's transactions do not overlap: all records of one are appended before its
//! first marker, and all its markers before the first record of the next.
//!
//! The ends of all partitions are read in *rounds*. Round 0 has the last stable offsets, and the later ones
//! have the high watermarks. A batch that is new in round `n` was appended after round `n - 1` began, and
//! before round `n` ended. A producer is *settled* at the end of round `n`, if one of these shows that the
//! markers so far are those of whole transactions. Its transactions that end later are left out.
//!
//! | no marker in | and |
//! |---|---|
//! | round `n` | it has no open transaction |
//! | round `n` | its coordinator called its transaction ongoing, between the rounds `n - 1` and `n` |
//! | the rounds `n - 2` to `n` | it has a record in round `n - 1` |
//!
//! A producer without a batch in round 1 is settled from the start.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The number of a topic among those that are read, and one of its partitions.
pub type Place = (usize, i32);

/// What a batch of a transaction holds.
#[derive(Clone, Copy, PartialEq)]
pub enum Batch {
    Records,
    Commit,
    Abort,
}

#[derive(Default)]
struct Producer {
    /// The first offset of its open transaction in each partition.
    open: BTreeMap<Place, i64>,
    /// The last round with one of its markers.
    marked: u64,
    /// The last round with one of its records.
    written: u64,
    /// Whether the previous round had a record, and neither that round nor the one before it a marker.
    was_writing: bool,
    is_settled: bool,
}

#[derive(Default)]
pub struct Transactions {
    /// The last round that has ended.
    round: u64,
    producers: BTreeMap<i64, Producer>,
    hidden: Vec<(Place, i64, Range<i64>)>,
}

impl Transactions {
    /// Adds a batch that is new in the current round. Those of a partition must come in order.
    pub fn add(&mut self, place: Place, offset: i64, id: i64, batch: Batch) {
        let round = self.round + 1;
        let new = || Producer { is_settled: round > 1, ..Producer::default() };
        let producer = self.producers.entry(id).or_insert_with(new);
        if batch == Batch::Records {
            producer.open.entry(place).or_insert(offset);
            producer.written = round;
            return;
        }
        producer.marked = round;
        let first = producer.open.remove(&place).filter(|_| producer.is_settled || batch == Batch::Abort);
        self.hidden.extend(first.map(|first| (place, id, first..offset + 1)));
    }

    /// `ongoing` has producers whose transaction was ongoing between the previous round and this one.
    pub fn end_round(&mut self, ongoing: &BTreeSet<i64>) {
        self.round += 1;
        for (id, producer) in &mut self.producers {
            let is_whole = producer.open.is_empty() || ongoing.contains(id) || producer.was_writing;
            producer.is_settled |= is_whole && producer.marked < self.round;
            producer.was_writing = producer.written == self.round && producer.marked + 1 < self.round;
        }
    }

    /// Returns a producer that is not settled yet.
    pub fn unsettled(&self) -> Option<i64> {
        self.producers.iter().find(|(_, producer)| !producer.is_settled).map(|(id, _)| *id)
    }

    /// Returns the transactions to leave out, each with its producer and its offsets, including the marker.
    pub fn into_hidden(mut self) -> Vec<(Place, i64, Range<i64>)> {
        for (id, producer) in self.producers {
            self.hidden.extend(producer.open.into_iter().map(|(place, first)| (place, id, first..i64::MAX)));
        }
        self.hidden
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTITIONS: usize = 3;

    /// Two producers, which append their batches at random moments.
    #[derive(Default)]
    struct Brokers {
        random: u64,
        /// The producer, the transaction and the content of each batch.
        logs: [Vec<(i64, usize, Batch)>; PARTITIONS],
        /// For each producer, the partition, the transaction and the content of its next batches.
        due: [Vec<(usize, usize, Batch)>; 2],
        /// The number of records that each transaction commits.
        committed: Vec<usize>,
    }

    impl Brokers {
        fn draw(&mut self, bound: usize) -> usize {
            self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (self.random >> 33) as usize % bound
        }

        fn step(&mut self) {
            let id = self.draw(2);
            if self.due[id].is_empty() {
                let written = Vec::from_iter((0..=self.draw(4)).map(|_| self.draw(PARTITIONS)));
                let marker = if self.draw(4) == 0 { Batch::Abort } else { Batch::Commit };
                let number = self.committed.len();
                self.committed.push(if marker == Batch::Commit { written.len() } else { 0 });
                self.due[id].extend(written.iter().map(|at| (*at, number, Batch::Records)));
                self.due[id].extend(BTreeSet::from_iter(written).into_iter().map(|at| (at, number, marker)));
            }
            let (at, number, batch) = self.due[id].remove(0);
            self.logs[at].push((id as i64, number, batch));
        }

        /// Reads the last stable offsets or the high watermarks, while the producers go on.
        fn round(&mut self, is_stable: bool) -> [usize; PARTITIONS] {
            std::array::from_fn(|at| {
                (0..self.draw(4).pow(3) / 8).for_each(|_| self.step());
                let log = &self.logs[at];
                let has_ended = |number| log.iter().any(|it| it.1 == number && it.2 != Batch::Records);
                log.iter().position(|it| is_stable && !has_ended(it.1)).unwrap_or(log.len())
            })
        }

        fn ongoing(&self) -> BTreeSet<i64> {
            let is_ongoing = |id: &i64| self.due[*id as usize].iter().any(|it| it.2 == Batch::Records);
            (0..2).filter(is_ongoing).collect()
        }

        /// Returns true if a reader that sees these offsets finds all or nothing of each transaction.
        fn is_whole(&self, sees: impl Fn(usize, usize, i64, usize) -> bool) -> bool {
            let mut seen = vec![0; self.committed.len()];
            for (at, log) in self.logs.iter().enumerate() {
                for (offset, &(id, number, batch)) in log.iter().enumerate() {
                    seen[number] += usize::from(batch == Batch::Records && sees(at, offset, id, number));
                }
            }
            seen.iter().zip(&self.committed).all(|(seen, all)| *seen == 0 || seen == all)
        }
    }

    #[test]
    fn each_transaction_is_seen_whole_or_not_at_all() {
        let mut torn_by_stable_offsets = 0;
        for seed in 0..2000 {
            let mut brokers = Brokers { random: seed, ..Brokers::default() };
            (0..20).for_each(|_| brokers.step());
            let stable = brokers.round(true);
            let mut ends = stable;
            let mut transactions = Transactions::default();
            while transactions.round == 0 || transactions.unsettled().is_some() {
                assert!(transactions.round < 1000, "seed {seed}");
                let ongoing = if seed % 2 == 0 { brokers.ongoing() } else { BTreeSet::new() };
                for (at, end) in brokers.round(false).into_iter().enumerate() {
                    for (offset, it) in brokers.logs[at][..end].iter().enumerate().skip(ends[at]) {
                        transactions.add((0, at as i32), offset as i64, it.0, it.2);
                    }
                    ends[at] = end;
                }
                transactions.end_round(&ongoing);
            }
            let hidden = transactions.into_hidden();
            let is_stable =
                |at: usize, offset, _, number: usize| offset < stable[at] && brokers.committed[number] > 0;
            let sees = |at: usize, offset: usize, id, number| {
                let hides = |it: &(Place, i64, Range<i64>)| {
                    (it.0.1, it.1) == (at as i32, id) && it.2.contains(&(offset as i64))
                };
                is_stable(at, offset, id, number)
                    || (stable[at]..ends[at]).contains(&offset) && !hidden.iter().any(hides)
            };
            assert!(brokers.is_whole(sees), "seed {seed}");
            torn_by_stable_offsets += usize::from(!brokers.is_whole(is_stable));
        }
        assert!(torn_by_stable_offsets > 0);
    }
}
