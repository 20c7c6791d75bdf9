//! `quorate-lab lookups`: measures the lookups per second of each placement function, and compares them with
//! those of public crates.
//!
//! Keys are placed on a hundred nodes. Each function looks up a million random keys, or fewer if it is slow.
//! The public crates hash the keys themselves, and for some of them the hashing costs more than the lookup.
//! Quorate's functions take a key that is already hashed, so they have two columns in the table: "placed"
//! excludes the hashing, and "hashed" includes the hashing of eight bytes. The command takes about two
//! seconds.

use std::hash::Hash;
use std::hint::black_box;
use std::time::Instant;

use quorate_protocol::NodeId;
use quorate_ring::{Jump, Key, Maglev, Node, Placement, Rendezvous, Ring, mix};

const NODES: u64 = 100;
const VIRTUAL_NODES: u32 = 100;
const KEYS: u64 = 1_000_000;

/// Looks up `keys` keys, and returns the rate in millions of lookups per second.
fn rate(keys: u64, lookup: impl Fn(u64) -> u64) -> f64 {
    let places: Vec<u64> = (0..keys).map(|n| mix(n + 1)).collect();
    let began = Instant::now();
    black_box(places.iter().fold(0u64, |sum, place| sum.wrapping_add(lookup(*place))));
    keys as f64 / began.elapsed().as_secs_f64() / 1e6
}

fn row<P: Placement>(what: &str, keys: u64, ours: P, theirs: f64, whose: &str) {
    let owner = |key: Key| ours.owner(key).map_or(0, |node: NodeId| node.0);
    let bare = rate(keys, |place| owner(Key(place)));
    let hashed = rate(keys, |place| owner(Key::of(&place.to_le_bytes())));
    println!("| {what} | {bare:.1} | {hashed:.1} | {theirs:.1} | {whose} |");
}

/// A virtual node for the ring of the crate `hashring`.
#[derive(Clone, Copy, Debug, Hash)]
struct Virtual {
    node: u64,
    _number: u32,
}

/// Prints a table of the lookups per second of each placement function. Returns the exit code.
pub(crate) fn main() -> u8 {
    let nodes: Vec<Node> = (1..=NODES).map(Node::new).collect();
    println!("| method | Mop/s, placed | Mop/s, hashed | Mop/s, other | other |");
    println!("|---|---:|---:|---:|---|");

    let mut theirs = hashring::HashRing::new();
    let virtual_nodes = |node| (0..VIRTUAL_NODES).map(move |number| Virtual { node, _number: number });
    theirs.batch_add((1..=NODES).flat_map(virtual_nodes).collect());
    let other = rate(KEYS, |place| theirs.get(&place).map_or(0, |node| node.node));
    row("ring, 100 virtual nodes", KEYS, Ring::of(VIRTUAL_NODES, &nodes).unwrap(), other, "hashring");

    let mut theirs = rendezvous_hash::RendezvousNodes::default();
    (1..=NODES).for_each(|id| {
        theirs.insert(rendezvous_hash::IdNode::new(id));
    });
    let other = rate(KEYS / 50, |place| theirs.calc_candidates(&place).next().map_or(0, |node| **node));
    row("rendezvous", KEYS / 10, Rendezvous::of(&nodes).unwrap(), other, "rendezvous_hash");

    let other = rate(KEYS, |place| u64::from(jumpch::hash(place, NODES as u32)));
    row("jump", KEYS, Jump::of(&nodes).unwrap(), other, "jumpch");

    // The crate `maglev` is not compared: it brings a build script with thirty dependencies.
    row("Maglev, 65,537 entries", KEYS, Maglev::of(&nodes).unwrap(), f64::NAN, "");
    0
}
