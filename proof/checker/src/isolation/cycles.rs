//! Finds the cycles in the graph of dependencies between transactions, and classifies them as anomalies, with
//! the names from Adya's thesis (1999). An edge is a write-write (ww), write-read (wr) or read-write (rw)
//! dependency between two transactions.
//!
//! All cycles of a graph are within its strongly connected components (Tarjan 1972); in a correct history,
//! each component has only one node. Each component is searched for the most severe kind of cycle first:
//!
//! * A cycle of only ww edges is G0.
//! * A cycle of ww and wr edges is G1c.
//! * A cycle with exactly one rw edge is G-single.
//! * A cycle with several rw edges that are never adjacent is a long fork.
//! * Any other cycle is G2-item.
//!
//! Further edges represent the order of each client's transactions, and real-time order. They are left out at
//! first, so a reported cycle has these edges only if it needs them. For each kind, a breadth-first search
//! finds a short cycle to report.
//!
//! Every component with a cycle is reported, but the work of classifying it is limited. If the limit is
//! reached, a component whose cycles all have rw edges is reported as G2-item, the weakest claim.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec;
use alloc::vec::Vec;

use super::anomaly::{Kind, Time};
use super::graph::{Edge, Graph, Mask, Why};
use super::index::number;

/// The maximum number of node visits that are spent on classifying the cycles of one strongly connected
/// component.
const WORK: usize = 3_000_000;

/// The maximum number of start nodes in the dependency graph that are tried in the search for a short cycle.
const BEGINNINGS: usize = 64;

/// A cycle: its nodes, each with the edge to the next one. The last edge leads back to the first node.
pub(super) struct Cycle {
    pub kind: Kind,
    pub time: Time,
    pub steps: Vec<(u32, Edge)>,
}

/// Returns the cycle with the most severe anomaly from each strongly connected component of `graph`. `time`
/// selects which process-order and real-time edges count in addition to the data dependencies.
pub(super) fn find(graph: &Graph, time: Mask) -> Vec<Cycle> {
    let all: Vec<u32> = (0..number(graph.edges.len())).collect();
    let mut inside = vec![true; all.len()];
    let components = graph.components(&all, &inside, Mask::WW.and(Mask::WR).and(Mask::RW).and(time));
    inside.fill(false);
    let (stamp, from) = (vec![0; all.len()], vec![(0, 0); all.len()]);
    let mut search = Search { graph, inside, stamp, now: 0, from, work: 0 };
    let stages =
        [(Time::None, Mask::NONE), (Time::Process, time.within(Mask::PROCESS)), (Time::Realtime, time)];
    let mut found = Vec::new();
    for component in components {
        component.iter().for_each(|node| search.inside[*node as usize] = true);
        search.work = 0;
        let worst = stages.into_iter().find_map(|(time, mask)| {
            let (kind, steps) = search.worst(&component, mask)?;
            Some(Cycle { kind, time, steps })
        });
        found.extend(worst);
        component.iter().for_each(|node| search.inside[*node as usize] = false);
    }
    found
}

struct Search<'g> {
    graph: &'g Graph,
    inside: Vec<bool>,
    /// For each node, the number of the last search that reached it. The field `from` holds the node's
    /// predecessor in that search, and the edge between the two.
    stamp: Vec<u32>,
    now: u32,
    from: Vec<(u32, u32)>,
    work: usize,
}

type Steps = Vec<(u32, Edge)>;

/// A node of the dependency graph, and whether it was reached by a read-write (rw) edge.
type State = (u32, bool);

impl Search<'_> {
    fn worst(&mut self, component: &[u32], time: Mask) -> Option<(Kind, Steps)> {
        let (ww, wr) = (Mask::WW.and(time), Mask::WW.and(Mask::WR).and(time));
        let steps = self.cycle(component, ww).map(|steps| (Kind::G0, steps));
        let steps = steps.or_else(|| Some((Kind::G1c, self.cycle(component, wr)?)));
        steps.or_else(|| {
            let any = self.cycle(component, wr.and(Mask::RW))?;
            let single = self.through_rw(component, |search, node, edge| search.path(edge.to, node, wr));
            if let Some(steps) = single {
                return Some((Kind::GSingle, steps));
            }
            let apart = self.through_rw(component, |search, node, edge| search.apart(edge.to, node, wr));
            Some(apart.map_or((Kind::G2Item, any), |steps| (Kind::LongFork, steps)))
        })
    }

    /// Finds a short cycle that uses only the edges in `mask`.
    fn cycle(&mut self, component: &[u32], mask: Mask) -> Option<Steps> {
        let components = self.graph.components(component, &self.inside, mask);
        let smallest = components.iter().min_by_key(|component| component.len())?;
        let mut best: Option<Steps> = None;
        for node in smallest.iter().take(BEGINNINGS) {
            for edge in &self.graph.edges[*node as usize] {
                if mask.allows(&edge.why)
                    && self.inside[edge.to as usize]
                    && (best.is_none() || self.work < WORK)
                    && let Some(rest) = self.path(edge.to, *node, mask)
                    && best.as_ref().is_none_or(|best| rest.len() + 1 < best.len())
                {
                    best = Some([vec![(*node, *edge)], rest].concat());
                }
            }
        }
        best
    }

    /// Finds the shortest cycle through a read-write (rw) edge. `rest` finds the path that closes the cycle.
    fn through_rw(
        &mut self,
        component: &[u32],
        rest: impl Fn(&mut Self, u32, &Edge) -> Option<Steps>,
    ) -> Option<Steps> {
        let mut best: Option<Steps> = None;
        for node in component {
            for edge in &self.graph.edges[*node as usize] {
                let rw = matches!(edge.why, Why::Rw { .. }) && self.inside[edge.to as usize];
                if rw
                    && self.work < WORK
                    && let Some(rest) = rest(self, *node, edge)
                    && best.as_ref().is_none_or(|best| rest.len() + 1 < best.len())
                {
                    best = Some([vec![(*node, *edge)], rest].concat());
                }
            }
        }
        best
    }

    /// Finds the shortest path that uses only the edges in `mask`.
    fn path(&mut self, from: u32, to: u32, mask: Mask) -> Option<Steps> {
        self.now += 1;
        self.stamp[from as usize] = self.now;
        let mut queue = VecDeque::from([from]);
        while let Some(node) = queue.pop_front() {
            if node == to {
                return Some(self.way_back(from, to));
            }
            self.work += 1;
            for (at, edge) in self.graph.edges[node as usize].iter().enumerate() {
                let next = edge.to as usize;
                if self.inside[next] && self.stamp[next] != self.now && mask.allows(&edge.why) {
                    self.stamp[next] = self.now;
                    self.from[next] = (node, number(at));
                    queue.push_back(edge.to);
                }
            }
        }
        None
    }

    fn way_back(&self, from: u32, to: u32) -> Steps {
        let (mut steps, mut at) = (Vec::new(), to);
        while at != from {
            let (node, edge) = self.from[at as usize];
            steps.push((node, self.graph.edges[node as usize][edge as usize]));
            at = node;
        }
        steps.reverse();
        steps
    }

    /// Finds a path that has no two read-write (rw) edges in a row, neither starts nor ends with an rw edge,
    /// and visits no node twice.
    ///
    /// The search is breadth-first. Its states are pairs: a node, and whether that node was reached by an rw
    /// edge. So the search may find a walk that visits a node twice, once by an rw edge and once by another
    /// edge. Such a walk is rejected.
    fn apart(&mut self, from: u32, to: u32, others: Mask) -> Option<Steps> {
        let mut reached: BTreeMap<State, Option<(State, Edge)>> = [((from, true), None)].into();
        let mut queue = VecDeque::from([(from, true)]);
        while let Some((node, by_rw)) = queue.pop_front() {
            self.work += 1;
            for edge in self.graph.edges[node as usize].iter().filter(|edge| self.inside[edge.to as usize]) {
                let rw = matches!(edge.why, Why::Rw { .. });
                if if rw { by_rw } else { !others.allows(&edge.why) } {
                    continue;
                }
                // Some read-write (rw) edges pass through a helper node, which is not a transaction. The
                // `After` edge that leaves a helper node is the second half of an rw edge, so it counts as
                // rw, too.
                let state = (edge.to, rw || by_rw && matches!(edge.why, Why::After { .. }));
                if reached.contains_key(&state) {
                    continue;
                }
                reached.insert(state, Some(((node, by_rw), *edge)));
                queue.push_back(state);
            }
        }
        let (mut steps, mut state) = (Vec::new(), (to, false));
        while let Some((before, edge)) = *reached.get(&state)? {
            steps.push((before.0, edge));
            state = before;
        }
        steps.reverse();
        let mut nodes: Vec<u32> = steps.iter().map(|(node, _)| *node).chain([to]).collect();
        nodes.sort_unstable();
        nodes.windows(2).all(|pair| pair[0] != pair[1]).then_some(steps)
    }
}
