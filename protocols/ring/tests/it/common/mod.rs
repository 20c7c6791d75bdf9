//! Keys and nodes for the tests, and measures of how evenly keys are distributed.

use std::collections::BTreeMap;

use quorate_protocol::NodeId;
use quorate_ring::{Key, Node, Placement, mix};

/// Returns `count` pseudorandom keys, spread uniformly like hashes.
pub fn keys(count: u64) -> impl Iterator<Item = Key> {
    (1..=count).map(|n| Key(mix(n.wrapping_mul(0x9e37_79b9_7f4a_7c15))))
}

/// Returns nodes of weight 1, in three zones.
pub fn nodes(ids: impl IntoIterator<Item = u64>) -> Vec<Node> {
    ids.into_iter().map(|id| Node::new(id).at((id % 3) as u32)).collect()
}

/// Places `count` pseudorandom keys, and returns how many of them each node owns.
pub fn loads(placement: &impl Placement, count: u64) -> BTreeMap<NodeId, u64> {
    let mut loads: BTreeMap<NodeId, u64> = placement.nodes().iter().map(|node| (node.id, 0)).collect();
    keys(count).for_each(|key| *loads.get_mut(&placement.owner(key).unwrap()).unwrap() += 1);
    loads
}

/// Returns the standard deviation and the maximum of the loads, both divided by the mean load.
pub fn spread(loads: &BTreeMap<NodeId, u64>) -> (f64, f64) {
    let mean = loads.values().sum::<u64>() as f64 / loads.len() as f64;
    let square = loads.values().map(|load| (*load as f64 - mean).powi(2)).sum::<f64>() / loads.len() as f64;
    (square.sqrt() / mean, *loads.values().max().unwrap() as f64 / mean)
}

/// Returns the mean and the standard deviation of a sample.
pub fn moments(sample: &[f64]) -> (f64, f64) {
    let mean = sample.iter().sum::<f64>() / sample.len() as f64;
    let square = sample.iter().map(|x| (x - mean).powi(2)).sum::<f64>() / (sample.len() - 1) as f64;
    (mean, square.sqrt())
}
