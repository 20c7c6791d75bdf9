//! Sorted sets: items sorted by score and member. A large one also has a map from members to scores.

use core::ops::Range;

use super::map::{LargeMap, Map};
use super::{PACKED_ENTRIES, PACKED_ENTRY_BYTES, map_edits};
use crate::Sequence;
use crate::hashing::Seed;
use crate::items::{Item, Items, clamp};
use crate::record::{Body, Record};
use crate::tree::Tree;

const SIGN: u64 = 1 << 63;

/// Maps a score to an integer that sorts the same way. `0.0` and `-0.0` give the same integer.
fn order_of(score: f64) -> u64 {
    if score < 0.0 { !score.to_bits() } else { score.to_bits() | SIGN }
}

fn score_of(order: u64) -> f64 {
    f64::from_bits(if order & SIGN == 0 { !order } else { order & !SIGN })
}

fn stored_order(data: &[u8]) -> u64 {
    u64::from_le_bytes(data.try_into().expect("a score has 8 bytes"))
}

/// A read-only view of a sorted set. Pairs are a member and its score.
#[derive(Clone, Copy, Debug)]
pub struct SortedSet<'a> {
    pub(crate) ranks: Items<'a>,
    pub(crate) scores: Option<&'a LargeMap>,
}

impl<'a> SortedSet<'a> {
    pub fn len(self) -> usize {
        self.ranks.len()
    }

    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    pub fn score(self, member: &[u8]) -> Option<f64> {
        let order = match self.ranks {
            Items::Packed(mut run) => run.find(|item| item.name == member)?.order,
            Items::Tree(_) => stored_order(self.scores?.get(member)?),
        };
        Some(score_of(order))
    }

    pub fn rank(self, member: &[u8]) -> Option<usize> {
        match self.ranks {
            Items::Packed(mut run) => run.position(|item| item.name == member),
            Items::Tree(tree) => Some(tree.search(order_of(self.score(member)?), member).0),
        }
    }

    pub fn nth(self, rank: usize) -> Option<(&'a [u8], f64)> {
        self.ranks.get(rank).map(|item| (item.name, score_of(item.order)))
    }

    pub fn iter(self) -> impl Sequence<Item = (&'a [u8], f64)> {
        self.range(0..self.len())
    }

    /// Returns the members and scores at `ranks`, which is clamped to the set's length.
    pub fn range(self, ranks: Range<usize>) -> impl Sequence<Item = (&'a [u8], f64)> {
        self.ranks.range(ranks).map(|item| (item.name, score_of(item.order)))
    }

    /// Returns the first rank whose score and member fail a predicate that holds for a prefix of the set.
    pub fn partition_point(self, is_before: &mut dyn FnMut(f64, &[u8]) -> bool) -> usize {
        self.ranks.partition_point(&mut |item| is_before(score_of(item.order), item.name))
    }

    /// Like [`Hash::scan`](crate::Hash::scan).
    pub fn scan(self, cursor: u64, count: usize, visit: &mut dyn FnMut(&'a [u8], f64)) -> u64 {
        let Some(scores) = self.scores else {
            self.iter().for_each(|(member, score)| visit(member, score));
            return 0;
        };
        Map::Large(scores)
            .scan(cursor, count, &mut |member, data| visit(member, score_of(stored_order(data))))
    }
}

pub(super) fn set(record: &mut Record, member: &[u8], score: f64, seed: Seed) {
    if score.is_nan() {
        return;
    }
    let new = Item::ordered(order_of(score), member);
    if let Some(Body::SortedSet { scores, ranks }) = record.body_mut() {
        return set_large(scores, ranks, new);
    }
    map_edits::remove(record, member);
    let run = record.run();
    if run.len < PACKED_ENTRIES && member.len() <= PACKED_ENTRY_BYTES {
        let at = run.take_while(|item| item.key() < new.key()).count();
        return record.splice_run(at..at, Some(new));
    }
    let mut scores = LargeMap::new(seed);
    let mut ranks = Tree::default();
    run.chain([new]).for_each(|item| set_large(&mut scores, &mut ranks, item));
    record.unpack(Body::SortedSet { scores, ranks });
}

fn set_large(scores: &mut LargeMap, ranks: &mut Tree, item: Item<'_>) {
    let order = &item.order.to_le_bytes();
    scores.replace(item.name, Some(order), &mut |old| _ = ranks.remove(stored_order(old), item.name));
    ranks.set(item);
}

pub(super) fn remove(record: &mut Record, member: &[u8]) {
    let Some(Body::SortedSet { scores, ranks }) = record.body_mut() else {
        return map_edits::remove(record, member);
    };
    scores.replace(member, None, &mut |old| _ = ranks.remove(stored_order(old), member));
}

pub(super) fn remove_ranks(record: &mut Record, start: usize, count: usize) {
    let Some(Body::SortedSet { scores, ranks }) = record.body_mut() else {
        return record.splice_run(clamp(start, count, record.run().len), None);
    };
    let range = clamp(start, count, ranks.len());
    ranks.items().range(range.clone()).for_each(|item| scores.remove(item.name));
    ranks.splice(range, None);
}
