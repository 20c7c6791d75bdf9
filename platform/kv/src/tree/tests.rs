//! Tests the counted tree against a `BTreeMap` that counts by iterating.

use alloc::collections::BTreeMap;
use alloc::{format, vec};

use super::keys::PACKED;
use super::*;

/// Lets a `Weight` serve as the tree's value in tests. A live value counts as created at revision `settled`,
/// and any other value as deleted at that revision.
impl Weigh for Weight {
    fn weight(&self) -> Weight {
        *self
    }
}

impl CountedTree<Weight> {
    fn count(&self, from: &[u8], before: Option<&[u8]>, main: i64) -> usize {
        self.count_by(from, before, main, &|value| usize::from(value.was_live(main)))
    }
}

impl Weight {
    fn was_live(&self, main: i64) -> bool {
        ASKED.set(ASKED.get() + 1);
        (self.live == 1) == (self.settled <= main)
    }
}

std::thread_local! {
static ASKED: core::cell::Cell<usize> = const { core::cell::Cell::new(0) };
}

type Tree = CountedTree<Weight>;
type Model = BTreeMap<Vec<u8>, Weight>;

impl Node<Weight> {
    /// Checks the invariants, and returns the height.
    fn check(&self, low: Option<&Vec<u8>>, high: Option<&Vec<u8>>) -> usize {
        let keys: Vec<_> =
            (0..self.keys.len()).map(|at| self.keys.get(at, &mut Vec::new()).to_vec()).collect();
        assert!(self.size() <= FANOUT && keys.iter().chain(high).is_sorted_by(|a, b| a < b));
        assert!(low <= keys.first() && (!keys.is_empty() || high.is_none()));
        let Body::Inner(Children { nodes, weights }) = &self.body else { return 0 };
        assert!(nodes.len() >= 2 && nodes.len() == self.size());
        let height = |(at, node): (usize, &Self)| {
            let weight = node.weight();
            assert_eq!(weights[at], Weight { settled: weight.settled.max(weights[at].settled), ..weight });
            node.check(keys[..at].last().or(low), keys.get(at).or(high))
        };
        let heights: Vec<_> = nodes.iter().enumerate().map(height).collect();
        assert!(heights.iter().all(|height| *height == heights[0]));
        heights[0] + 1
    }

    /// Returns the bytes allocated below this node, without long keys.
    fn allocated(&self) -> usize {
        let body = match &self.body {
            Body::Leaf(values) => values.capacity() * size_of::<Weight>(),
            Body::Inner(Children { nodes, .. }) => {
                let below: usize = nodes.iter().map(Node::allocated).sum();
                below + nodes.capacity() * size_of::<(Self, Weight)>()
            }
        };
        self.keys.capacity() + body
    }
}

struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % end
    }

    /// Returns a key that may be empty, contain zero bytes, or be a prefix of other keys. Its length may be
    /// near a limit of the node's layout, such as `PACKED`.
    fn nasty_key(&mut self) -> Vec<u8> {
        let stem = [0, 0, 6, 20, PACKED - 9, PACKED - 2, PACKED + 5][self.below(7)];
        let mut key = vec![[0, 0xff][self.below(2)]; stem];
        key.extend((0..self.below(12)).map(|_| [0, 0, 1, 0xff][self.below(4)]));
        key
    }
}

fn pod(id: usize) -> Vec<u8> {
    format!("/registry/pods/team-{}/frontend-{id:06}", id % 10).into_bytes()
}

fn compare(tree: &Tree, model: &Model, from: &[u8], before: &[u8], main: i64) {
    tree.root.check(None, None);
    assert_eq!(tree.len(), model.len());
    let above = || model.range(from.to_vec()..);
    let live = || above().filter(|(_, value)| value.was_live(main));
    assert_eq!(tree.count(from, None, main), live().count());
    assert_eq!(tree.count(from, Some(before), main), live().filter(|(key, _)| key[..] < *before).count());
    for only in [Only::Any, Only::MaybeLiveAt(i64::MAX), Only::MaybeLiveAt(main), Only::Stale] {
        let expected = above().chain(model.range(..before.to_vec()).rev()).chain(model.iter().rev());
        let mut expected = expected.filter(|(_, value)| only.admits(**value));
        let mut visit = |key: &[u8], value: &Weight| {
            assert_eq!(Some((key, value)), expected.next().map(|(key, value)| (&key[..], value)));
            true
        };
        tree.ascend(from, only, &mut visit);
        tree.descend(Some(before), only, &mut visit);
        tree.descend(None, only, &mut visit);
        assert_eq!(expected.next(), None);
    }
}

#[test]
fn agrees_with_a_plain_map() {
    for seed in 0..9 {
        let mut random = Random(seed);
        let mut tree = Tree::new();
        let mut model = Model::new();
        let draw = |random: &mut Random, step: i64| match seed % 3 {
            0 => random.nasty_key(),
            1 => pod(random.below(5000)),
            _ if step < 5000 => step.to_be_bytes().to_vec(),
            _ => (random.below(5000) as i64).to_be_bytes().to_vec(),
        };
        // The tree grows to three levels, and then shrinks to nothing.
        for step in 0..12_000 {
            let key = draw(&mut random, step);
            let value = Weight { live: random.below(2) as u32, stale: random.below(2) as u32, settled: step };
            let set = |slot: &mut Weight| mem::replace(slot, value);
            assert_eq!(tree.get(&key), model.get(&key), "seed {seed}");
            match (random.below(10), step < 5000) {
                (0, _) => assert_eq!(tree.change(&key, set), model.get_mut(&key).map(set)),
                (1, false) | (2.., true) => {
                    assert_eq!(tree.upsert(&key, set), set(model.entry(key).or_default()))
                }
                _ => {
                    let next = model.range(key.clone()..).chain(&model).next();
                    let key = next.map_or(key, |(key, _)| key.clone());
                    assert_eq!(tree.remove(&key), model.remove(&key));
                }
            }
            if step % 250 == 0 {
                let [from, before] = [(); 2].map(|()| draw(&mut random, i64::MAX));
                compare(&tree, &model, &from, &before, step - random.below(100) as i64);
            }
        }
        assert_eq!(tree.root.check(None, None), 0, "seed {seed}");
    }
}

fn tree_of(keys: impl Iterator<Item = Vec<u8>>) -> Tree {
    let mut tree = Tree::new();
    keys.for_each(|key| tree.upsert(&key, |value| value.live = 1));
    tree
}

#[test]
fn keys_take_little_memory() {
    assert_eq!(Tree::new().root.allocated(), 0);
    let ascending: fn(usize) -> Vec<u8> = |id| id.to_be_bytes().to_vec();
    let scattered = |id: usize| (id as u32).wrapping_mul(0x9e37_79b9).to_be_bytes().to_vec();
    for (key, most) in [(ascending, 16), (scattered, 28), (pod, 34)] {
        let bytes = tree_of((0..10_000).map(key)).root.allocated() / 10_000 - size_of::<Weight>();
        assert!(bytes <= most, "{bytes} bytes for a key, instead of {most}");
    }
}

#[test]
fn huge_keys_are_not_copied_when_their_node_changes() {
    let huge = |id: u8| [vec![7; 1 << 20], vec![id]].concat();
    let mut tree = tree_of((0..4).map(huge));
    let address = |tree: &Tree| {
        let mut address = None;
        tree.ascend(&huge(2), Only::Any, &mut |key, _| address.replace(key.as_ptr()).is_some());
        address.unwrap()
    };
    let before = address(&tree);
    (0..=255).for_each(|id| tree.upsert(&[id], |_| ()));
    assert_eq!(address(&tree), before);
    assert!((0..=255).all(|id| tree.remove(&[id]).is_some()));
    assert_eq!(address(&tree), before);
    assert!(tree.root.allocated() < FANOUT * PACKED);
}

#[test]
fn counting_the_past_visits_only_the_ends_and_what_has_changed() {
    let mut tree = tree_of((0..10_000).map(pod));
    tree.change(&pod(5005), |value| *value = Weight { live: 0, stale: 1, settled: 9 });
    ASKED.set(0);
    assert_eq!(tree.count(&pod(1), Some(&pod(9)), 8), 8000);
    assert!(ASKED.get() <= 3 * FANOUT);
    assert_eq!(tree.count(&pod(1), Some(&pod(9)), 9), 7999);
}
