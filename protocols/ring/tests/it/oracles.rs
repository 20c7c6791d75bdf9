//! Comparison with other implementations and the papers' examples.

use std::hash::{BuildHasher, Hash, Hasher};

use crate::common::{keys, nodes};
use quorate_protocol::NodeId;
use quorate_ring::{Node, Placement, Rendezvous, Ring, fill, jump, mix, token, xxh64};

#[test]
fn the_hash_is_xxh64() {
    // The specification's test vector: no bytes, and seed 0.
    assert_eq!(xxh64(b"", 0), 0xef46_db37_51d8_e999);
    let bytes: Vec<u8> = (0..600u32).map(|n| mix(u64::from(n)) as u8).collect();
    for len in 0..bytes.len() {
        for seed in [0, 1, 0x9e37_79b1, u64::MAX] {
            let theirs = xxhash_rust::xxh64::xxh64(&bytes[..len], seed);
            assert_eq!(xxh64(&bytes[..len], seed), theirs, "{len} bytes, seed {seed}");
        }
    }
}

#[test]
fn jump_agrees_with_another_implementation() {
    for (n, key) in keys(20_000).enumerate() {
        let buckets = 1 + (n as u32 * 7) % 5_000;
        assert_eq!(jump(key, buckets), jumpch::hash(key.0, buckets));
    }
}

/// The identity hasher: the hash of a `u64` is that number itself.
#[derive(Clone, Default)]
struct AsIs(u64);

impl Hasher for AsIs {
    fn write(&mut self, _: &[u8]) {
        unreachable!("only write_u64 is used")
    }
    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }
    fn finish(&self) -> u64 {
        self.0
    }
}

impl BuildHasher for AsIs {
    type Hasher = AsIs;
    fn build_hasher(&self) -> AsIs {
        AsIs(0)
    }
}

/// A virtual node for the crate `hashring`. Its hash is the position that this crate's `token` computes for
/// the same virtual node.
#[derive(Clone, Copy, Debug)]
struct Virtual(NodeId, u32);

impl Hash for Virtual {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(token(self.0, self.1));
    }
}

#[test]
fn the_ring_agrees_with_another_implementation() {
    let ours = Ring::of(40, &nodes(1..=30)).unwrap();
    let mut theirs = hashring::HashRing::with_hasher(AsIs(0));
    let virtual_nodes = |id: u64| (0..40).map(move |n| Virtual(NodeId(id), n));
    theirs.batch_add((1..=30).flat_map(virtual_nodes).collect());
    for key in keys(50_000) {
        assert_eq!(ours.owner(key), theirs.get(&key.0).map(|node| node.0));
    }
}

/// Makes the crate `rendezvous_hash` score its nodes with the same hash function as this crate.
struct OurScores;

impl rendezvous_hash::NodeHasher<u64> for OurScores {
    fn hash<T: Hash>(&self, node: &u64, item: &T) -> u64 {
        let mut key = AsIs(0);
        item.hash(&mut key);
        mix(key.0 ^ xxh64(&node.to_le_bytes(), 0))
    }
}

#[test]
fn rendezvous_agrees_with_another_implementation() {
    let ours = Rendezvous::of(&nodes(1..=30)).unwrap();
    let mut theirs = rendezvous_hash::RendezvousNodes::new(OurScores);
    (1..=30u64).for_each(|id| {
        theirs.insert(rendezvous_hash::IdNode::new(id));
    });
    for key in keys(5_000) {
        let walk: Vec<u64> = ours.walk(key).map(|node| node.id.0).collect();
        let candidates: Vec<u64> = theirs.calc_candidates(&key.0).map(|node| **node).collect();
        assert_eq!(walk, candidates);
    }
}

#[test]
fn weighted_rendezvous_agrees_with_another_implementation() {
    let weighted: Vec<Node> = (1..=12).map(|id| Node::new(id).weighing(1 + id as u32 % 4)).collect();
    let ours = Rendezvous::of(&weighted).unwrap();
    let mut theirs = rendezvous_hash::RendezvousNodes::new(OurScores);
    for node in &weighted {
        let capacity = rendezvous_hash::Capacity::new(f64::from(node.weight)).unwrap();
        theirs.insert(rendezvous_hash::WeightedNode::new(rendezvous_hash::IdNode::new(node.id.0), capacity));
    }
    for key in keys(5_000) {
        let walk: Vec<u64> = ours.walk(key).map(|node| node.id.0).collect();
        let candidates: Vec<u64> =
            theirs.calc_candidates(&key.0).map(|node| *rendezvous_hash::Node::node_id(node)).collect();
        assert_eq!(walk, candidates);
    }
}

#[test]
fn the_table_is_the_papers() {
    // The example from table 1 of the Maglev paper: three nodes with (offset, skip) = (3, 4), (0, 2) and (3,
    // 1), in a lookup table of seven slots.
    assert_eq!(fill(7, &[(3, 4, 1), (0, 2, 1), (3, 1, 1)]), [1, 0, 1, 0, 2, 2, 0]);
    // The paper's table after the second node is removed.
    assert_eq!(fill(7, &[(3, 4, 1), (3, 1, 1)]), [0, 0, 0, 0, 1, 1, 1]);
}

/// Hashes a seed and a value with the standard library's hasher, as the crate `maglev` does.
fn seeded(seed: u32, value: &impl Hash) -> u64 {
    let mut hasher = std::collections::hash_map::DefaultHasher::new();
    hasher.write_u32(seed);
    value.hash(&mut hasher);
    hasher.finish()
}

/// The expected digest was computed from the table that the crate `maglev` 0.2.1 builds for the same nodes
/// and hash functions.
#[test]
fn the_table_agrees_with_another_implementation() {
    let size = 4_093;
    let permutation = |id: u64| {
        let (offset, skip) = (seeded(0xdead_babe, &id) % size, seeded(0xdead_beef, &id) % (size - 1) + 1);
        (offset as u32, skip as u32, 1)
    };
    let table = fill(size as u32, &(1..=40).map(permutation).collect::<Vec<_>>());
    let bytes: Vec<u8> = table.iter().map(|node| *node as u8).collect();
    assert_eq!(xxh64(&bytes, 0), 0x760c_1ad0_62ec_1a7e);
}
