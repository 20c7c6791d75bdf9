//! Derives edges between transactions from the versions of keys.
//!
//! An edge says that one transaction must come before another, in any order of the transactions that explains
//! the reads. So a cycle proves that no such order exists. The edges follow from these facts:
//!
//! - If the order of some versions of a key is known (they form the key's *chain*), they were written in that
//!   order.
//! - A transaction that reads a version and then writes the key creates the *next* version, since nothing
//!   comes between its read and its write.
//! - If an element of a list is missing from the longest read of that list, it was appended after that read.
//!   Nothing similar is known for the writes to a register.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;

use super::anomaly::{Anomaly, Kind};
use super::graph::{Graph, Mask, Why};
use super::history::{Name, Status};
use super::index::{Index, Key, Touch, Version, number};

/// Builds the dependency graph of a history. `mask` selects whether edges for process order and for real-time
/// order are added.
pub(super) fn graph(index: &Index, anomalies: &mut Vec<Anomaly>, mask: Mask) -> Graph {
    let mut graph = Graph::new(index.history.len());
    for (at, key) in index.keys.iter().enumerate() {
        let mut edges = KeyEdges { index, key, at: number(at), next: BTreeMap::new(), graph: &mut graph };
        edges.next = edges.updates(anomalies);
        edges.of_chain();
        edges.of_others();
        edges.of_reads();
    }
    if mask.allows(&Why::Process) {
        processes(index, &mut graph);
    }
    if mask.allows(&Why::Time) {
        let all = (0..index.history.len()).filter(|at| index.happened[*at]);
        line(index, &mut graph, all.collect(), Why::Time);
    }
    graph
}

struct KeyEdges<'a, 'h> {
    index: &'a Index<'h>,
    key: &'a Key<'h>,
    at: u32,
    /// The read-modify-writes of the key, indexed by the version that each of them read.
    next: BTreeMap<Version, Touch>,
    graph: &'a mut Graph,
}

impl KeyEdges<'_, '_> {
    fn updates(&self, anomalies: &mut Vec<Anomaly>) -> BTreeMap<Version, Touch> {
        let mut next: BTreeMap<Version, Touch> = BTreeMap::new();
        for touch in self.key.touches.iter().filter(|touch| touch.last.is_some()) {
            let Some(seen) = touch.seen else { continue };
            if let Some(other) = next.get(&seen) {
                let txn = |touch: &Touch| &self.index.history[touch.by as usize];
                let (name, one, two) = (Name(self.key.name), txn(other), txn(touch));
                let what = format!("both read the same version of {name} and wrote it\n  {one}\n  {two}");
                anomalies.push(Anomaly::new(Kind::LostUpdate, what));
            } else {
                next.insert(seen, *touch);
            }
        }
        next
    }

    /// Returns the transaction that wrote `value`, if that transaction is known to have taken effect.
    fn writer(&self, value: u64) -> Option<u32> {
        let by = self.key.writes.get(&value)?.by;
        self.index.happened[by as usize].then_some(by)
    }

    fn placed(&self, value: u64) -> bool {
        self.key.writes.get(&value).is_some_and(|written| written.place.is_some())
    }

    /// Returns the version after this one in the key's known order of versions, if any.
    fn in_chain_after(&self, version: Version) -> Option<u64> {
        let at = match version {
            None => 0,
            Some(value) => self.key.writes.get(&value)?.place? as usize + 1,
        };
        self.key.chain.get(at).copied()
    }

    fn ww(&mut self, before: u64, after: u64) {
        if let (Some(from), Some(to)) = (self.writer(before), self.writer(after)) {
            self.graph.edge(from, to, Why::Ww { key: self.at, before, after });
        }
    }

    fn of_chain(&mut self) {
        let known: Vec<u64> =
            self.key.chain.iter().copied().filter(|value| self.writer(*value).is_some()).collect();
        known.windows(2).for_each(|pair| self.ww(pair[0], pair[1]));
    }

    /// Returns the latest version that is known to precede all writes whose position is unknown. For a list
    /// this is the end of its longest read. For a register it is the initial version.
    fn floor(&self) -> Version {
        self.key.chain.last().copied().filter(|_| self.key.list)
    }

    /// Adds the edges for blind writes whose position in the key's order of versions is unknown. A write is
    /// blind if its transaction did not read the key.
    fn of_others(&mut self) {
        let blind = |touch: &&Touch| touch.seen.is_none();
        let others: Vec<(u32, u64)> = (self.key.touches.iter().filter(blind))
            .filter_map(|touch| Some((touch.by, touch.last.filter(|last| !self.placed(*last))?)))
            .collect();
        let floor = self.floor();
        let mut base = floor;
        for _ in 0..self.next.len() {
            let Some(touch) = self.next.get(&base) else { break };
            base = touch.last;
        }
        if let Some(base) = base {
            others.iter().for_each(|(_, value)| self.ww(base, *value));
        }
        if let Some(floor) = floor {
            // Add edges for the transactions that read the list and then appended to it. `floor` is the last
            // element of the longest read of the list. An append that this read does not contain must come
            // after `floor`.
            let firsts = self.next.values().filter_map(|touch| touch.first);
            let updates: Vec<u64> = firsts.filter(|first| !self.placed(*first)).collect();
            updates.into_iter().for_each(|first| self.ww(floor, first));
        }
        if others.is_empty() || self.next.contains_key(&floor) {
            return;
        }
        let helper = self.graph.helper();
        for (by, value) in others {
            self.graph.edge(helper, by, Why::After { key: self.at, value });
        }
        for touch in self.key.touches.iter().filter(|touch| touch.seen == Some(floor)) {
            self.graph.edge(touch.by, helper, Why::Rw { key: self.at, seen: floor, next: None });
        }
    }

    fn of_reads(&mut self) {
        for touch in &self.key.touches {
            let Some(seen) = touch.seen else { continue };
            if let Some(value) = seen
                && let Some(writer) = self.writer(value)
            {
                self.graph.edge(writer, touch.by, Why::Wr { key: self.at, value });
            }
            let updated = self.next.get(&seen).and_then(|update| update.first);
            let chained = self.in_chain_after(seen).filter(|next| Some(*next) != updated);
            for next in [updated, chained].into_iter().flatten() {
                if let Some(writer) = self.writer(next) {
                    self.graph.edge(touch.by, writer, Why::Rw { key: self.at, seen, next: Some(next) });
                }
            }
        }
    }
}

/// Adds the edges that order each client process's own transactions. No such edge leaves a transaction of
/// unknown outcome, because that transaction may take effect after later ones of its process.
fn processes(index: &Index, graph: &mut Graph) {
    let mut of: BTreeMap<u64, Vec<usize>> = BTreeMap::new();
    for at in (0..index.history.len()).filter(|at| index.happened[*at]) {
        of.entry(index.history[at].process).or_default().push(at);
    }
    of.into_values().for_each(|own| line(index, graph, own, Why::Process));
}

/// Adds edges that order the transactions in `of` by time, using only a linear number of edges. Each
/// completion of a transaction gets a helper node, and the helper nodes form a chain in time order. A
/// committed transaction has an edge to its own helper node. Each transaction also has an incoming edge, from
/// the last helper node before its invocation.
fn line(index: &Index, graph: &mut Graph, mut of: Vec<usize>, why: Why) {
    let mut ends = of.clone();
    ends.retain(|at| index.history[*at].status == Status::Committed);
    ends.sort_by_key(|at| index.history[*at].completed);
    of.sort_by_key(|at| index.history[*at].invoked);
    let (mut ends, mut last) = (ends.into_iter().peekable(), None);
    for at in of {
        while let Some(end) = ends.next_if(|end| index.history[*end].completed < index.history[at].invoked) {
            let place = graph.helper();
            if let Some(last) = last {
                graph.edge(last, place, why);
            }
            graph.edge(number(end), place, why);
            last = Some(place);
        }
        if let Some(last) = last {
            graph.edge(last, number(at), why);
        }
    }
}
