//! Property **ChordRing**: every member has a live successor, and there are at least r + 1 *principals*. Here
//! r is the length of a successor list, and a principal is a member that is not skipped by any successor
//! list. It follows that the successors form exactly one ring, ordered by position, and that following the
//! successors from any member leads into that ring.
//!
//! Source: Zave, "Reasoning about Identifier Spaces: How to Make Chord Correct" (IEEE Transactions on
//! Software Engineering 2017). The property is the invariant of her theorem. The invariant and its
//! consequences are checked separately, so that a mistake in either check is noticed. The theorem has two
//! assumptions: no live node is considered dead, and a node leaves or fails only if the invariant holds
//! without that node. See [`may_go`].
//!
//! Positions are numbers on a circle. A node changes its pointers (predecessor and successors) when the
//! answer to its query arrives, and hides them from other nodes while it waits. In effect, the change happens
//! when the answer is sent. So if an answer is in flight, the caller must describe the receiving `Node` as if
//! the answer had already arrived.

use crate::Violation;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

const PROPERTY: &str = "ChordRing";

/// A node's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub id: u64,
    /// True if the node is a member of the ring. The checks ignore all other nodes.
    pub member: bool,
    /// True if the node is the only member, and its own successor.
    pub alone: bool,
    pub predecessor: Option<u64>,
    pub successors: Vec<u64>,
}

/// Returns true if `place` lies strictly between `from` and `upto`, going around the ring. If `from` equals
/// `upto`, all other positions lie between them.
fn between(place: u64, from: u64, upto: u64) -> bool {
    let to = |other: u64| other.wrapping_sub(from);
    place != from && place != upto && (from == upto || to(place) < to(upto))
}

/// Checks the ring invariant and its consequences. `principals` is the minimum number of members that no
/// successor list skips. It is one more than the length of a successor list.
pub fn check(nodes: &[Node], principals: usize) -> Result<(), Violation> {
    let members = members(nodes);
    wrong(&members, principals).map_or(Ok(()), |what| Err(Violation::new(PROPERTY, what)))
}

/// Returns true if the member `gone` may fail or leave without breaking the assumptions of Zave's theorem.
/// `principals` is the number of principals (members that no successor list skips) that must remain.
pub fn may_go(nodes: &[Node], gone: u64, principals: usize) -> bool {
    let mut members = members(nodes);
    members.remove(&gone);
    best_successors(&members).is_ok() && count_principals(&members) >= principals
}

/// Returns true if the ring is ideal: all pointers are correct for the set of members. `limit` is the length
/// of a complete successor list.
pub fn ideal(nodes: &[Node], limit: usize) -> bool {
    let members: Vec<&Node> = members(nodes).into_values().collect();
    let count = members.len();
    members.iter().enumerate().all(|(at, node)| {
        let after = |by: usize| members[(at + by) % count].id;
        let list: Vec<u64> = (1..count).map(after).take(limit).collect();
        node.successors == list && node.predecessor == (count > 1).then(|| after(count - 1))
    })
}

type Members<'a> = BTreeMap<u64, &'a Node>;

fn members(nodes: &[Node]) -> Members<'_> {
    nodes.iter().filter(|node| node.member).map(|node| (node.id, node)).collect()
}

fn wrong(members: &Members, principals: usize) -> Option<String> {
    if let Some(what) = members.values().find_map(|node| list_wrong(node)) {
        return Some(what);
    }
    let next = match best_successors(members) {
        Ok(next) => next,
        Err(what) => return Some(what),
    };
    let count = count_principals(members);
    if count < principals {
        return Some(format!("{count} principals, fewer than {principals}"));
    }
    ring_wrong(&next)
}

/// Describes the fault if a node's successor list is unsorted, has duplicates or contains the node itself.
fn list_wrong(node: &Node) -> Option<String> {
    let mut after = node.id;
    for place in &node.successors {
        if !between(*place, after, node.id) {
            return Some(format!("the list of {} is out of order: {:?}", node.id, node.successors));
        }
        after = *place;
    }
    None
}

/// Returns each member's first live successor. Fails if a member has none.
fn best_successors(members: &Members) -> Result<BTreeMap<u64, u64>, String> {
    let best = |(id, node): (&u64, &&Node)| {
        let live = node.successors.iter().copied().find(|id| members.contains_key(id));
        match live.or(node.alone.then_some(*id)) {
            Some(next) => Ok((*id, next)),
            None => Err(format!("{id} has no live successor among {:?}", node.successors)),
        }
    };
    members.iter().map(best).collect()
}

/// Counts the principals: the members that are not skipped by any member's successor list. Each list is taken
/// to begin with the member that holds it.
fn count_principals(members: &Members) -> usize {
    members.keys().filter(|id| !members.values().any(|node| skips(node, **id))).count()
}

/// Returns true if position `id` lies in a gap of `node`'s successor list, or between `node` and its first
/// successor.
fn skips(node: &Node, id: u64) -> bool {
    let mut after = node.id;
    node.successors.iter().any(|place| {
        let skipped = between(id, after, *place);
        after = *place;
        skipped
    })
}

/// Returns `None` if the successors in `next` form exactly one ring that goes around the circle once, and
/// every member leads to that ring. Otherwise returns a description of the fault.
fn ring_wrong(next: &BTreeMap<u64, u64>) -> Option<String> {
    let step = |at: u64| next.get(&at).copied().unwrap_or(at);
    // After as many steps as there are members, every walk is in a cycle.
    let walk = |from: u64| (0..next.len()).fold(from, |at, _| step(at));
    let first = walk(*next.keys().next()?);
    let mut cycle = vec![first];
    let mut at = step(first);
    while at != first {
        cycle.push(at);
        at = step(at);
    }
    if let Some(other) = next.keys().find(|id| !cycle.contains(&walk(**id))) {
        return Some(format!("{other} leads to another ring than {cycle:?}"));
    }
    let turns = cycle.iter().zip(cycle.iter().cycle().skip(1)).filter(|(from, to)| to <= from).count();
    (turns != 1).then(|| format!("the ring goes round {turns} times: {cycle:?}"))
}
