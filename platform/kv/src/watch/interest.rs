//! Finds the watchers of a key without checking each watcher.
//!
//! Watchers of single keys are in a map. Watchers of ranges are in an interval tree: a treap that is ordered
//! by the start of the range, and in which each node stores the greatest range end in its subtree. It finds
//! the ranges that contain a key in logarithmic time plus a small cost per match. Equal ranges share a node.
//! (A treap is a search tree that stays balanced by also being a heap of random priorities; see Seidel and
//! Aragon, 1996. Here the priorities are hashes of a counter, so that runs are reproducible.)

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use bytes::Bytes;
use core::cmp::Ordering;
use core::mem;

use super::WatcherKey;
use crate::command::KeyRange;
use crate::span::{End, Span};

#[derive(Clone, Debug, Default)]
pub struct Interests {
    single: BTreeMap<Bytes, BTreeSet<WatcherKey>>,
    ranges: Tree,
    /// The number of ranges ever added. The priority of a new node is a hash of this counter.
    added: u64,
}

type Tree = Option<Box<Node>>;

#[derive(Clone, Debug)]
struct Node {
    bounds: Bounds,
    watchers: BTreeSet<WatcherKey>,
    priority: u64,
    /// The greatest end of any range in this node's subtree, including its own range.
    furthest: Until,
    left: Tree,
    right: Tree,
}

/// A range of keys, as the sort key of the treap: ordered by start, then by end.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Bounds {
    start: Bytes,
    end: Until,
}

/// The exclusive end of a range of keys. The variants are declared in ascending order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Until {
    Key(Bytes),
    Ever,
}

impl Until {
    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            Until::Key(end) => key < &**end,
            Until::Ever => true,
        }
    }
}

/// Returns the bounds of a range, or `None` for a single key. Bytes are shared with `range`.
fn bounds(range: &KeyRange) -> Option<Bounds> {
    let end = match Span::from(range).end {
        End::Single => return None,
        End::Before(_) => Until::Key(range.end.clone()),
        End::Open => Until::Ever,
    };
    Some(Bounds { start: range.key.clone(), end })
}

/// Returns a pseudo-random number for each counter value (the finaliser of SplitMix64).
fn scatter(number: u64) -> u64 {
    let number = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let number = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ (number >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ (number >> 31)
}

impl Interests {
    /// Adds a watcher of `range`. The range's bytes are shared, not copied, so their buffer stays alive.
    pub fn add(&mut self, range: &KeyRange, who: WatcherKey) {
        match bounds(range) {
            None => {
                self.single.entry(range.key.clone()).or_default().insert(who);
            }
            Some(bounds) => {
                self.added += 1;
                insert(&mut self.ranges, bounds, who, scatter(self.added));
            }
        }
    }

    /// Removes a watcher of `range`.
    pub fn remove(&mut self, range: &KeyRange, who: WatcherKey) {
        match bounds(range) {
            None => {
                if let Some(watchers) = self.single.get_mut(&range.key) {
                    watchers.remove(&who);
                    if watchers.is_empty() {
                        self.single.remove(&range.key);
                    }
                }
            }
            Some(bounds) => remove(&mut self.ranges, &bounds, who),
        }
    }

    /// Returns the number of watchers. Visits all nodes.
    pub fn len(&self) -> usize {
        fn below(tree: &Tree) -> usize {
            tree.as_ref().map_or(0, |node| below(&node.left) + below(&node.right) + node.watchers.len())
        }
        self.single.values().map(BTreeSet::len).sum::<usize>() + below(&self.ranges)
    }

    /// Calls `visit` with the watchers of each distinct range that contains `key`.
    pub fn each_range<'a>(&'a self, key: &[u8], visit: &mut dyn FnMut(&'a BTreeSet<WatcherKey>)) {
        if let Some(watchers) = self.single.get(key) {
            visit(watchers);
        }
        around(&self.ranges, key, visit);
    }
}

impl Node {
    fn measure(&mut self) {
        let below = self.left.iter().chain(&self.right).map(|node| &node.furthest);
        self.furthest = below.chain([&self.bounds.end]).max().unwrap_or(&Until::Ever).clone();
    }
}

fn insert(tree: &mut Tree, bounds: Bounds, who: WatcherKey, priority: u64) {
    let Some(node) = tree else {
        let furthest = bounds.end.clone();
        let watchers = BTreeSet::from([who]);
        *tree = Some(Box::new(Node { bounds, watchers, priority, furthest, left: None, right: None }));
        return;
    };
    match bounds.cmp(&node.bounds) {
        Ordering::Equal => {
            node.watchers.insert(who);
        }
        Ordering::Less => {
            insert(&mut node.left, bounds, who, priority);
            node.measure();
            if node.left.as_ref().is_some_and(|left| left.priority > node.priority) {
                raise_left(node);
            }
        }
        Ordering::Greater => {
            insert(&mut node.right, bounds, who, priority);
            node.measure();
            if node.right.as_ref().is_some_and(|right| right.priority > node.priority) {
                raise_right(node);
            }
        }
    }
}

/// Rotates the left child above its parent.
fn raise_left(node: &mut Box<Node>) {
    if let Some(mut left) = node.left.take() {
        node.left = left.right.take();
        node.measure();
        mem::swap(node, &mut left);
        node.right = Some(left);
        node.measure();
    }
}

/// Rotates the right child above its parent.
fn raise_right(node: &mut Box<Node>) {
    if let Some(mut right) = node.right.take() {
        node.right = right.left.take();
        node.measure();
        mem::swap(node, &mut right);
        node.left = Some(right);
        node.measure();
    }
}

fn remove(tree: &mut Tree, bounds: &Bounds, who: WatcherKey) {
    let Some(node) = tree else { return };
    match bounds.cmp(&node.bounds) {
        Ordering::Less => remove(&mut node.left, bounds, who),
        Ordering::Greater => remove(&mut node.right, bounds, who),
        Ordering::Equal => {
            node.watchers.remove(&who);
            if node.watchers.is_empty() {
                *tree = join(node.left.take(), node.right.take());
                return;
            }
        }
    }
    node.measure();
}

/// Joins two trees. Every range in `left` must sort before every range in `right`.
fn join(left: Tree, right: Tree) -> Tree {
    match (left, right) {
        (None, tree) | (tree, None) => tree,
        (Some(mut left), Some(right)) if left.priority > right.priority => {
            left.right = join(left.right.take(), Some(right));
            left.measure();
            Some(left)
        }
        (left, Some(mut right)) => {
            right.left = join(left, right.left.take());
            right.measure();
            Some(right)
        }
    }
}

fn around<'a>(tree: &'a Tree, key: &[u8], visit: &mut dyn FnMut(&'a BTreeSet<WatcherKey>)) {
    let Some(node) = tree else { return };
    if !node.furthest.is_after(key) {
        return;
    }
    around(&node.left, key, visit);
    if *node.bounds.start <= *key {
        if node.bounds.end.is_after(key) {
            visit(&node.watchers);
        }
        around(&node.right, key, visit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::watch::StreamId;
    use alloc::vec;
    use alloc::vec::Vec;
    use proptest::prelude::*;

    fn check(tree: &Tree) -> usize {
        let Some(node) = tree else { return 0 };
        for child in [&node.left, &node.right].into_iter().flatten() {
            assert!(child.priority <= node.priority);
        }
        assert!(node.left.as_ref().is_none_or(|left| left.bounds < node.bounds));
        assert!(node.right.as_ref().is_none_or(|right| right.bounds > node.bounds));
        let mut measured = node.clone();
        measured.measure();
        assert_eq!(measured.furthest, node.furthest);
        1 + check(&node.left).max(check(&node.right))
    }

    fn ranges() -> impl Strategy<Value = KeyRange> {
        let key = prop::collection::vec(0..6u8, 1..3);
        let end = prop_oneof![Just(vec![]), Just(vec![0]), key.clone()];
        (key, end).prop_map(|(key, end)| KeyRange { key: key.into(), end: end.into() })
    }

    proptest! {
        #[test]
        fn agrees_with_a_linear_search(
            steps in prop::collection::vec((ranges(), 0..40i64, any::<bool>()), 1..120),
            probes in prop::collection::vec(prop::collection::vec(0..6u8, 1..3), 20),
        ) {
            let mut interests = Interests::default();
            let mut twin: BTreeMap<WatcherKey, KeyRange> = BTreeMap::new();
            for (range, id, add) in steps {
                let who = WatcherKey { stream: StreamId(0), id };
                if let Some(old) = twin.remove(&who) {
                    interests.remove(&old, who);
                }
                if add {
                    interests.add(&range, who);
                    twin.insert(who, range);
                }
                check(&interests.ranges);
            }
            for key in probes {
                let mut found: Vec<WatcherKey> = Vec::new();
                interests.each_range(&key, &mut |watchers| found.extend(watchers));
                found.sort_unstable();
                let expected: Vec<_> =
                    twin.iter().filter(|(_, range)| range.contains(&key)).map(|(who, _)| *who).collect();
                prop_assert_eq!(found, expected);
            }
        }
    }

    #[test]
    fn ascending_ranges_stay_balanced() {
        let mut interests = Interests::default();
        for number in 0..4096u32 {
            let key = Bytes::copy_from_slice(&number.to_be_bytes());
            let range = KeyRange { key, end: Bytes::from_static(&[0]) };
            interests.add(&range, WatcherKey { stream: StreamId(0), id: i64::from(number) });
        }
        assert!(check(&interests.ranges) < 48);
    }
}
