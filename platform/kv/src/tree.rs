//! An order-statistic B+tree: the map from keys to their index entries.
//!
//! etcd returns the exact number of live keys in a range, even when it returns only some of those keys
//! (`docs/etcd/reference.md`, Range), so counting must not visit each key. Each inner node stores, per child,
//! a *weight*:
//! - the number of *live* (not deleted) keys below that child, so that counting a range only descends to the
//!   range's two ends;
//! - the last revision that created or deleted a key below that child, so that the number of live keys can
//!   also be used for reads at past revisions, back to that one;
//! - the number of *stale* keys, those with versions that a compaction may remove, so that a compaction finds
//!   them without visiting every key.
//!
//! Cache misses dominate the time of a lookup. So the parts of the keys that a search compares are stored
//! inline in the node (see [`keys`]), and siblings are adjacent in one allocation. An empty tree allocates
//! nothing.
//!
//! Invariants, which the tests check:
//! 1. keys ascend strictly within a leaf and across leaves, and respect the separators above them;
//! 2. all leaves are at one depth; an inner node has at least two children, and only a root may be an empty
//!    leaf;
//! 3. the weight that is stored for a child equals the sum of the weights below it, except that
//!    its revision may be later.
//!
//! A node holds up to [`FANOUT`] entries or children. If an insertion at the end of a node splits that node,
//! the old node stays full, so ascending keys pack densely. The price is that nodes may be less than half
//! full. A removal merges a node with its neighbour if both fit into one, or balances the two if the node has
//! become very small.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem;

mod keys;

use keys::Keys;

/// The maximum number of entries of a leaf, and of children of an inner node.
const FANOUT: usize = 32;

/// A node's capacity grows in steps of this many entries or children. Doubling the capacity would leave a
/// third of it unused.
const GROWTH: usize = 4;

/// The numbers of live and of stale keys: of one entry (0 or 1 each), or summed over a subtree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Weight {
    /// The number of keys that exist at the newest revision.
    pub live: u32,
    /// The number of keys with versions that a compaction may remove.
    pub stale: u32,
    /// A main revision after which none of the keys in this entry or subtree was created or deleted.
    pub settled: i64,
}

impl Weight {
    /// Updates this sum after one of its summands has changed from `before` to `after`.
    #[inline]
    fn shift(&mut self, before: Weight, after: Weight) {
        self.live = self.live + after.live - before.live;
        self.stale = self.stale + after.stale - before.stale;
        self.settled = self.settled.max(after.settled);
    }

    fn sum(weights: impl Iterator<Item = Weight>) -> Weight {
        weights.fold(Weight::default(), |mut total, weight| {
            total.shift(Weight::default(), weight);
            total
        })
    }
}

/// A value that reports whether its key counts as live and whether it counts as stale (see `Weight`).
pub trait Weigh {
    fn weight(&self) -> Weight;
}

/// Selects the entries to visit. Subtrees without such entries are skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Only {
    Any,
    /// The entries that may have been live at this main revision. At the newest, exactly the live ones.
    MaybeLiveAt(i64),
    Stale,
}

impl Only {
    #[inline]
    pub fn admits(self, weight: Weight) -> bool {
        match self {
            Only::Any => true,
            Only::MaybeLiveAt(main) => weight.live > 0 || weight.settled > main,
            Only::Stale => weight.stale > 0,
        }
    }
}

#[derive(Clone, Debug)]
pub struct CountedTree<V> {
    root: Node<V>,
    len: usize,
    key_bytes: usize,
    live_key_bytes: usize,
}

#[derive(Clone, Debug)]
struct Node<V> {
    /// In a leaf, the keys of the values. In an inner node, separators: key `i` is greater than every key
    /// below child `i`, and less than or equal to every key below child `i + 1`.
    keys: Keys,
    body: Body<V>,
}

#[derive(Clone, Debug)]
enum Body<V> {
    Leaf(Vec<V>),
    Inner(Children<V>),
}

#[derive(Clone, Debug)]
struct Children<V> {
    nodes: Vec<Node<V>>,
    weights: Vec<Weight>,
}

/// The right half of a node that has been split, with the key that separates it from the left half.
struct Split<V> {
    separator: Vec<u8>,
    right: Node<V>,
}

/// The result of an edit: the weight before and after it, the right half if the node has split, and the value
/// that the edit returned.
struct Edited<V, R> {
    before: Weight,
    after: Weight,
    split: Option<Box<Split<V>>>,
    answer: R,
}

impl<V: Weigh, R> Edited<V, R> {
    fn of(value: &mut V, edit: impl FnOnce(&mut V) -> R) -> Self {
        let before = value.weight();
        let answer = edit(value);
        Edited { before, after: value.weight(), split: None, answer }
    }
}

/// A callback for each entry visited; returning false stops the traversal.
pub type Visit<'v, V> = dyn FnMut(&[u8], &V) -> bool + 'v;

/// The state of a traversal.
struct Walk<'w, 'v, V> {
    only: Only,
    visit: &'w mut Visit<'v, V>,
    buffer: Vec<u8>,
}

impl<V: Weigh> Walk<'_, '_, V> {
    fn show(&mut self, keys: &Keys, at: usize, value: &V) -> bool {
        !self.only.admits(value.weight()) || (self.visit)(keys.get(at, &mut self.buffer), value)
    }
}

impl<V: Weigh> CountedTree<V> {
    pub fn new() -> Self {
        CountedTree { root: Node::EMPTY, len: 0, key_bytes: 0, live_key_bytes: 0 }
    }

    /// Returns the number of entries, live or not.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns the total length of the keys of all entries, and of the live ones.
    pub fn key_bytes(&self) -> (usize, usize) {
        (self.key_bytes, self.live_key_bytes)
    }

    fn count_live(&mut self, key: &[u8], before: Weight, after: Weight) {
        self.live_key_bytes += after.live as usize * key.len();
        self.live_key_bytes -= before.live as usize * key.len();
    }

    /// Returns the numbers of live and of stale keys in the whole tree.
    pub fn weight(&self) -> Weight {
        self.root.weight()
    }

    pub fn get(&self, key: &[u8]) -> Option<&V> {
        let mut node = &self.root;
        loop {
            match &node.body {
                Body::Inner(children) => node = &children.nodes[node.keys.up_to(key)],
                Body::Leaf(values) => return node.keys.find(key).ok().map(|at| &values[at]),
            }
        }
    }

    /// Edits the value of `key`. If the key is absent, it is inserted with the default value first.
    pub fn upsert<R>(&mut self, key: &[u8], edit: impl FnOnce(&mut V) -> R) -> R
    where
        V: Default,
    {
        let len_before = self.len;
        let edited = self.root.upsert(key, &mut self.len, edit);
        self.key_bytes += (self.len - len_before) * key.len();
        self.count_live(key, edited.before, edited.after);
        if let Some(split) = edited.split {
            self.grow(*split);
        }
        edited.answer
    }

    /// Puts a new root above the two halves of the old one.
    fn grow(&mut self, split: Split<V>) {
        let left = mem::replace(&mut self.root, Node::EMPTY);
        let weights = [left.weight(), split.right.weight()].into();
        self.root.keys.insert(0, &split.separator);
        self.root.body = Body::Inner(Children { nodes: [left, split.right].into(), weights });
    }

    /// Edits the value of `key`, if there is one.
    pub fn change<R>(&mut self, key: &[u8], edit: impl FnOnce(&mut V) -> R) -> Option<R> {
        let edited = self.root.change(key, edit)?;
        self.count_live(key, edited.before, edited.after);
        Some(edited.answer)
    }

    pub fn remove(&mut self, key: &[u8]) -> Option<V> {
        let removed = self.root.remove(key)?;
        self.len -= 1;
        self.key_bytes -= key.len();
        self.count_live(key, removed.weight(), Weight::default());
        if let Body::Inner(children) = &mut self.root.body
            && children.nodes.len() == 1
        {
            self.root = children.nodes.remove(0);
        }
        Some(removed)
    }

    /// Returns the number of keys in `from..before` that were live at main revision `main`. It visits only
    /// the leaves at the two ends of the range, and the leaves in which a key was created or deleted after
    /// `main`. There, `live` tells the number for each entry.
    pub fn count_by(
        &self,
        from: &[u8],
        before: Option<&[u8]>,
        main: i64,
        live: &impl Fn(&V) -> usize,
    ) -> usize {
        self.root.count(Some(from), before, main, live)
    }

    /// Visits entries with keys from `from` on, ascending.
    pub fn ascend(&self, from: &[u8], only: Only, visit: &mut Visit<'_, V>) {
        self.root.ascend(Some(from), &mut Walk { only, visit, buffer: Vec::new() });
    }

    /// Visits entries with keys less than `before` (`None` means no bound), descending.
    pub fn descend(&self, before: Option<&[u8]>, only: Only, visit: &mut Visit<'_, V>) {
        self.root.descend(before, &mut Walk { only, visit, buffer: Vec::new() });
    }
}

impl<V: Weigh> Node<V> {
    const EMPTY: Self = Node { keys: Keys::new(), body: Body::Leaf(Vec::new()) };

    fn weight(&self) -> Weight {
        match &self.body {
            Body::Leaf(values) => Weight::sum(values.iter().map(Weigh::weight)),
            Body::Inner(children) => Weight::sum(children.weights.iter().copied()),
        }
    }

    /// Returns the number of entries of a leaf, or children of an inner node.
    fn size(&self) -> usize {
        self.keys.len() + usize::from(matches!(self.body, Body::Inner(_)))
    }

    fn upsert<R>(&mut self, key: &[u8], len: &mut usize, edit: impl FnOnce(&mut V) -> R) -> Edited<V, R>
    where
        V: Default,
    {
        match &mut self.body {
            Body::Leaf(values) => match self.keys.find(key) {
                Ok(at) => Edited::of(&mut values[at], edit),
                Err(at) => {
                    let mut value = V::default();
                    let edited = Edited::of(&mut value, edit);
                    *len += 1;
                    Edited { before: Weight::default(), split: self.insert(at, key, value), ..edited }
                }
            },
            Body::Inner(children) => {
                let at = self.keys.up_to(key);
                let mut edited = children.nodes[at].upsert(key, len, edit);
                // Most puts leave the weight unchanged. Skipping the update then saves fetching the cache
                // line of `weights[at]`.
                if edited.before != edited.after {
                    children.weights[at].shift(edited.before, edited.after);
                }
                if let Some(split) = edited.split.take() {
                    children.adopt(&mut self.keys, at, *split);
                    // If the new child is the last one, split near the end, so this node stays nearly full.
                    let middle = if at == FANOUT - 1 { at } else { FANOUT / 2 };
                    edited.split = (self.size() > FANOUT).then(|| Box::new(self.cut(middle)));
                }
                edited
            }
        }
    }

    /// Inserts an entry into a leaf. If the leaf is full, it splits, and its right half is returned.
    fn insert(&mut self, at: usize, key: &[u8], value: V) -> Option<Box<Split<V>>> {
        if let Body::Leaf(values) = &mut self.body
            && values.len() < FANOUT
        {
            self.keys.insert(at, key);
            insert_tightly(values, at, value);
            return None;
        }
        let middle = if at == FANOUT { at } else { FANOUT / 2 };
        let mut right = if at == FANOUT { Node::EMPTY } else { self.cut(middle).right };
        match at.checked_sub(middle) {
            Some(at) => right.insert(at, key, value),
            None => self.insert(at, key, value),
        };
        Some(Box::new(Split { separator: self.keys.separator(&right.keys), right }))
    }

    fn change<R>(&mut self, key: &[u8], edit: impl FnOnce(&mut V) -> R) -> Option<Edited<V, R>> {
        match &mut self.body {
            Body::Leaf(values) => Some(Edited::of(&mut values[self.keys.find(key).ok()?], edit)),
            Body::Inner(children) => {
                let at = self.keys.up_to(key);
                let edited = children.nodes[at].change(key, edit)?;
                children.weights[at].shift(edited.before, edited.after);
                Some(edited)
            }
        }
    }

    fn remove(&mut self, key: &[u8]) -> Option<V> {
        match &mut self.body {
            Body::Leaf(values) => {
                let at = self.keys.find(key).ok()?;
                self.keys.remove(at);
                Some(values.remove(at))
            }
            Body::Inner(children) => {
                let at = self.keys.up_to(key);
                let removed = children.nodes[at].remove(key)?;
                children.weights[at].shift(removed.weight(), Weight::default());
                children.rebalance(&mut self.keys, at);
                Some(removed)
            }
        }
    }

    fn count(
        &self,
        from: Option<&[u8]>,
        before: Option<&[u8]>,
        main: i64,
        live: &impl Fn(&V) -> usize,
    ) -> usize {
        let end = before.map_or(self.keys.len(), |key| self.keys.below(key));
        match &self.body {
            Body::Leaf(values) => {
                let first = from.map_or(0, |key| self.keys.below(key));
                (first..end).map(|at| live(&values[at])).sum()
            }
            Body::Inner(Children { nodes, weights }) => {
                let first = from.map_or(0, |key| self.keys.up_to(key));
                let count = |at: usize| match (from.filter(|_| at == first), before.filter(|_| at == end)) {
                    (None, None) if weights[at].settled <= main => weights[at].live as usize,
                    (from, before) => nodes[at].count(from, before, main, live),
                };
                (first..=end).map(count).sum()
            }
        }
    }

    fn ascend(&self, from: Option<&[u8]>, walk: &mut Walk<'_, '_, V>) -> bool {
        match &self.body {
            Body::Leaf(values) => {
                let first = from.map_or(0, |key| self.keys.below(key));
                (first..values.len()).all(|at| walk.show(&self.keys, at, &values[at]))
            }
            Body::Inner(Children { nodes, weights }) => {
                let first = from.map_or(0, |key| self.keys.up_to(key));
                (first..nodes.len()).all(|at| {
                    !walk.only.admits(weights[at]) || nodes[at].ascend(from.filter(|_| at == first), walk)
                })
            }
        }
    }

    fn descend(&self, before: Option<&[u8]>, walk: &mut Walk<'_, '_, V>) -> bool {
        let end = before.map_or(self.keys.len(), |key| self.keys.below(key));
        match &self.body {
            Body::Leaf(values) => (0..end).rev().all(|at| walk.show(&self.keys, at, &values[at])),
            Body::Inner(Children { nodes, weights }) => (0..=end).rev().all(|at| {
                !walk.only.admits(weights[at]) || nodes[at].descend(before.filter(|_| at == end), walk)
            }),
        }
    }

    /// Splits off the entries or children from `at` on. Neither half may be empty.
    fn cut(&mut self, at: usize) -> Split<V> {
        let keys = self.keys.split_off(at);
        let (separator, body) = match &mut self.body {
            Body::Leaf(values) => (self.keys.separator(&keys), Body::Leaf(split_tightly(values, at))),
            Body::Inner(Children { nodes, weights }) => {
                let right = Children { nodes: split_tightly(nodes, at), weights: split_tightly(weights, at) };
                (self.keys.take(at - 1), Body::Inner(right))
            }
        };
        Split { separator, right: Node { keys, body } }
    }

    /// Moves all entries or children of the next sibling to the end of this node.
    fn append(&mut self, Split { separator, right }: Split<V>) {
        match (&mut self.body, right.body) {
            (Body::Leaf(left), Body::Leaf(right)) => append_tightly(left, right),
            (Body::Inner(left), Body::Inner(right)) => {
                self.keys.insert(self.keys.len(), &separator);
                append_tightly(&mut left.nodes, right.nodes);
                append_tightly(&mut left.weights, right.weights);
            }
            _ => unreachable!("siblings are at one depth"),
        }
        self.keys.append(right.keys);
    }
}

impl<V: Weigh> Children<V> {
    /// Adds the right half of the child at `at`, which has split, as a new child. This works even in a full
    /// node: `FANOUT + 1` children need only `FANOUT` separators, which still fit into `separators`.
    fn adopt(&mut self, separators: &mut Keys, at: usize, split: Split<V>) {
        separators.insert(at, &split.separator);
        self.weights[at] = self.nodes[at].weight();
        insert_tightly(&mut self.weights, at + 1, split.right.weight());
        insert_tightly(&mut self.nodes, at + 1, split.right);
    }

    /// Rebalances the child at `at`, which lost an entry. It merges with its smaller neighbour if both fit
    /// into one node with room to spare. Else, if it has become very small, it takes half of that neighbour.
    fn rebalance(&mut self, separators: &mut Keys, at: usize) {
        let size = self.nodes[at].size();
        if size > FANOUT / 2 {
            return;
        }
        let sized = |other: usize| Some((self.nodes.get(other)?.size(), other));
        let neighbours = at.checked_sub(1).and_then(sized).into_iter().chain(sized(at + 1));
        let Some((other_size, other)) = neighbours.min() else { return };
        if size + other_size <= FANOUT - GROWTH {
            self.merge(separators, at.min(other));
        } else if size < FANOUT / 4 {
            let split = self.nodes[other].cut(other_size / 2);
            self.adopt(separators, other, split);
            // Whichever side the neighbour is on, the child and the neighbour's adjacent half now occupy the
            // positions `at` and `at + 1`.
            self.merge(separators, at);
        }
    }

    /// Merges the child at `at` with the next one.
    fn merge(&mut self, separators: &mut Keys, at: usize) {
        let weight = self.weights.remove(at + 1);
        self.weights[at].shift(Weight::default(), weight);
        let right = self.nodes.remove(at + 1);
        self.nodes[at].append(Split { separator: separators.take(at), right });
    }
}

fn insert_tightly<T>(items: &mut Vec<T>, at: usize, item: T) {
    items.reserve_exact(GROWTH - items.len() % GROWTH);
    items.insert(at, item);
}

fn append_tightly<T>(items: &mut Vec<T>, mut more: Vec<T>) {
    items.reserve_exact(more.len());
    items.append(&mut more);
}

/// Splits off the items from `at` on. The left half releases its spare capacity, because it gets no more
/// items when keys are inserted in ascending order under a prefix.
fn split_tightly<T>(items: &mut Vec<T>, at: usize) -> Vec<T> {
    let right = items.split_off(at);
    items.shrink_to_fit();
    right
}

#[cfg(test)]
mod tests;
