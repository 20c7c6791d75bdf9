//! Compares consistent hashing with `hash mod N`: shows which node owns each key before and after a node
//! joins or leaves.

use quorate_ring::{Bounded, Factor, Key, Node, Placement, Ring};
use serde_json::{Value, json};

use crate::{Scene, number};

const KEYS: usize = 1_000;
const MAX_NODES: usize = 8;

pub struct Hashing {
    keys: Vec<Key>,
    nodes: Vec<u64>,
    /// The value of `nodes` before the most recent addition or removal of a node.
    former: Vec<u64>,
    virtual_nodes: u32,
    /// The limit of a node's load, as a percentage of the mean; 0 for none.
    bound: u32,
}

impl Hashing {
    pub fn new() -> Self {
        let keys = (0..KEYS).map(|n| Key::of(format!("key-{n}").as_bytes())).collect();
        Hashing { keys, nodes: vec![1, 2, 3, 4], former: vec![1, 2, 3, 4], virtual_nodes: 1, bound: 0 }
    }

    fn ring(&self, nodes: &[u64]) -> Ring {
        let nodes: Vec<Node> = nodes.iter().copied().map(Node::new).collect();
        Ring::of(self.virtual_nodes, &nodes).expect("the nodes are few and distinct")
    }

    fn owners_on_ring(&self, nodes: &[u64]) -> Vec<u64> {
        let ring = self.ring(nodes);
        let keys = self.keys.iter().copied();
        if self.bound == 0 {
            return keys.filter_map(|key| ring.owner(key)).map(|node| node.0).collect();
        }
        let mut bounded = Bounded::new(ring, Factor::percent(self.bound));
        bounded.insert(keys.clone());
        keys.filter_map(|key| bounded.owner(key)).map(|node| node.0).collect()
    }

    fn owners_by_modulo(&self, nodes: &[u64]) -> Vec<u64> {
        self.keys.iter().map(|key| nodes[(key.0 % nodes.len() as u64) as usize]).collect()
    }

    fn compare(&self, place: fn(&Self, &[u64]) -> Vec<u64>) -> Value {
        let before = place(self, &self.former);
        let owners = place(self, &self.nodes);
        let loads = |owners: &[u64]| -> Vec<usize> {
            self.nodes.iter().map(|node| owners.iter().filter(|owner| *owner == node).count()).collect()
        };
        json!({
            "owners": owners,
            "moved": Value::from_iter((0..KEYS).filter(|key| before[*key] != owners[*key])),
            "loads": loads(&owners),
            "formerLoads": loads(&before),
            "peak": loads(&owners).iter().max().map(|most| most * self.nodes.len() * 100 / KEYS),
        })
    }
}

impl Scene for Hashing {
    fn act(&mut self, words: &[&str]) -> Option<()> {
        match *words {
            ["add"] => {
                let node = (1..=MAX_NODES as u64).find(|node| !self.nodes.contains(node))?;
                self.former.clone_from(&self.nodes);
                self.nodes.insert(node as usize - 1, node);
            }
            ["remove", node] if self.nodes.len() > 1 => {
                let at = self.nodes.binary_search(&node.parse().ok()?).ok()?;
                self.former.clone_from(&self.nodes);
                self.nodes.remove(at);
            }
            ["virtual", count] => self.virtual_nodes = number(count, 1..=256)? as u32,
            ["bound", "0"] => self.bound = 0,
            ["bound", percent] => self.bound = number(percent, 100..=200)? as u32,
            _ => return None,
        }
        Some(())
    }

    fn state(&self) -> Value {
        let turns = |hash: u64| hash as f64 / u64::MAX as f64;
        let ring = self.ring(&self.nodes);
        json!({
            "nodes": self.nodes,
            "isFull": self.nodes.len() == MAX_NODES,
            "virtual": self.virtual_nodes,
            "bound": self.bound,
            "keys": Value::from_iter(self.keys.iter().map(|key| turns(key.0))),
            "tokens": Value::from_iter(ring.tokens().iter().map(|(at, node)| json!([turns(*at), node.0]))),
            "modulo": self.compare(Self::owners_by_modulo),
            "ring": self.compare(Self::owners_on_ring),
        })
    }
}
