//! The graph of which transactions must precede which others, and its strongly connected components.
//!
//! The nodes are the transactions that happened, plus *helper* nodes that keep the number of edges linear.
//! The completion of each transaction has two helpers: one in a chain that represents real-time order, and
//! one in a chain that represents the order of its client's transactions. Each key also has a helper. Only
//! the first part of a key's order of versions may be known. The key's helper connects the readers of the
//! last version in that part to the writers of the remaining versions.

use alloc::vec;
use alloc::vec::Vec;

use super::index::Version;

/// The kind of an edge in the dependency graph: why one transaction must be ordered before another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Why {
    /// The source transaction wrote an earlier version of the key than the target transaction did.
    Ww { key: u32, before: u64, after: u64 },
    /// The source transaction wrote the value that the target transaction read.
    Wr { key: u32, value: u64 },
    /// The source transaction read a version that precedes the target's write of the value `next`. If `next`
    /// is `None`, the target is the key's helper node. That node stands for the later writers whose order is
    /// unknown.
    Rw { key: u32, seen: Version, next: Option<u64> },
    /// The second half of an `Rw` edge that passes through a key's helper node. The target transaction wrote
    /// the key, but the position of that write in the order of versions is unknown.
    After { key: u32, value: u64 },
    /// A single client process completed the source transaction before it invoked the target transaction.
    Process,
    /// The source transaction was completed before the target transaction was invoked.
    Time,
}

/// A set of kinds of edges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Mask(u8);

impl Mask {
    pub const NONE: Mask = Mask(0);
    pub const WW: Mask = Mask(1);
    pub const WR: Mask = Mask(2);
    pub const RW: Mask = Mask(4);
    const AFTER: Mask = Mask(8);
    pub const PROCESS: Mask = Mask(16);
    pub const TIME: Mask = Mask(32);

    pub const fn and(self, other: Mask) -> Mask {
        Mask(self.0 | other.0)
    }

    pub const fn within(self, other: Mask) -> Mask {
        Mask(self.0 & other.0)
    }

    pub fn allows(self, why: &Why) -> bool {
        let kind = match why {
            Why::Ww { .. } => Mask::WW,
            Why::Wr { .. } => Mask::WR,
            Why::Rw { .. } => Mask::RW,
            Why::After { .. } => Mask::AFTER,
            Why::Process => Mask::PROCESS,
            Why::Time => Mask::TIME,
        };
        // `After` edges are always allowed. Such an edge is only the second half of an `Rw` edge that passes
        // through a helper node, and the mask has already been applied to the first half.
        (self.0 | Mask::AFTER.0) & kind.0 != 0
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Edge {
    pub to: u32,
    pub why: Why,
}

#[derive(Debug, Default)]
pub(super) struct Graph {
    pub edges: Vec<Vec<Edge>>,
}

impl Graph {
    pub fn new(nodes: usize) -> Self {
        Graph { edges: vec![Vec::new(); nodes] }
    }

    pub fn helper(&mut self) -> u32 {
        self.edges.push(Vec::new());
        super::index::number(self.edges.len() - 1)
    }

    /// Adds an edge, unless it is a self-loop.
    pub fn edge(&mut self, from: u32, to: u32, why: Why) {
        if from != to {
            self.edges[from as usize].push(Edge { to, why });
        }
    }

    /// Returns the strongly connected components with more than one node, using only `nodes` and the edges in
    /// `mask`. `inside` is true for each of `nodes`.
    ///
    /// This is Tarjan's algorithm (1972), with an explicit stack.
    pub fn components(&self, nodes: &[u32], inside: &[bool], mask: Mask) -> Vec<Vec<u32>> {
        let mut search = Tarjan {
            graph: self,
            inside,
            mask,
            index: vec![0; self.edges.len()],
            low: vec![0; self.edges.len()],
            count: 0,
            path: Vec::new(),
            found: Vec::new(),
        };
        for node in nodes {
            if search.index[*node as usize] == 0 {
                search.visit(*node);
            }
        }
        search.found
    }
}

/// The value that replaces a node's index in Tarjan's algorithm once the node's component is complete.
const DONE: u32 = u32::MAX;

struct Tarjan<'g> {
    graph: &'g Graph,
    inside: &'g [bool],
    mask: Mask,
    index: Vec<u32>,
    low: Vec<u32>,
    count: u32,
    path: Vec<u32>,
    found: Vec<Vec<u32>>,
}

impl Tarjan<'_> {
    fn visit(&mut self, root: u32) {
        let mut calls = vec![(root, 0)];
        self.enter(root);
        while let Some((node, next)) = calls.last_mut() {
            let at = *node as usize;
            if let Some(edge) = self.graph.edges[at].get(*next) {
                *next += 1;
                let to = edge.to as usize;
                if !self.inside[to] || !self.mask.allows(&edge.why) || self.index[to] == DONE {
                    continue;
                }
                if self.index[to] == 0 {
                    calls.push((edge.to, 0));
                    self.enter(edge.to);
                } else {
                    self.low[at] = self.low[at].min(self.index[to]);
                }
            } else {
                let node = *node;
                calls.pop();
                if let Some((caller, _)) = calls.last() {
                    let caller = *caller as usize;
                    self.low[caller] = self.low[caller].min(self.low[at]);
                }
                self.leave(node);
            }
        }
    }

    fn enter(&mut self, node: u32) {
        self.count += 1;
        self.index[node as usize] = self.count;
        self.low[node as usize] = self.count;
        self.path.push(node);
    }

    /// Pops the node's component off Tarjan's stack `path`, if the node is the component's root.
    fn leave(&mut self, node: u32) {
        if self.low[node as usize] != self.index[node as usize] {
            return;
        }
        let first = self.path.iter().rposition(|other| *other == node).unwrap_or(0);
        let component = self.path.split_off(first);
        for member in &component {
            self.index[*member as usize] = DONE;
        }
        if component.len() > 1 {
            self.found.push(component);
        }
    }
}
