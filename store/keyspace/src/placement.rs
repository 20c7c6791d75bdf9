//! Where the replicas of keyspaces ought to be, and which of them ought to lead: the ring's choice, with bounded loads
//! (`quorate-ring`). And how a group's membership gets there.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use quorate_kv::{Directory, Keyspace, Member, Members, NodeSettings, Placed};
use quorate_protocol::{Membership, NodeId, PeerStatus, Status};
use quorate_ring::{self as ring, Factor, Key, Node, Ring};

/// Points of each node on the ring.
const RING_POINTS: u32 = 64;

/// No member has more than this percentage of its fair share, of replicas and of leaders.
const MAX_LOAD_PERCENT: u32 = 110;

/// The replicas of dead members are replaced only while at least this many members are alive.
const MIN_ALIVE: usize = 3;

/// Entries that a learner may lack when it is to become a voter.
const MAX_LAG: u64 = 100;

fn key(id: u32) -> Key {
    Key::of(&id.to_le_bytes())
}

fn factor() -> Factor {
    Factor::percent(MAX_LOAD_PERCENT)
}

fn group(keyspace: &Keyspace) -> ring::Group {
    ring::Group {
        key: key(keyspace.id),
        wanted: keyspace.settings.wanted_replicas(),
        replicas: keyspace.replicas.iter().map(|id| NodeId(*id)).collect(),
    }
}

/// The voters that may have replicas.
fn ring_of(members: &Members, directory: &Directory, is_dead: impl Fn(u64) -> bool) -> Ring {
    let settings = |id: u64| directory.nodes().get(&id).cloned().unwrap_or_default();
    let zones: BTreeSet<&str> = directory.nodes().values().map(|node| &*node.zone).collect();
    let zone =
        |settings: &NodeSettings| zones.iter().position(|zone| *zone == settings.zone).unwrap_or(0) as u32;
    // One that has just been added gets its replicas once it has started.
    let with_replicas: BTreeSet<u64> =
        directory.iter().flat_map(|(_, keyspace)| keyspace.replicas.iter().copied()).collect();
    let is_ready = |member: &Member| {
        !settings(member.id).is_drained && (member.is_started() || with_replicas.contains(&member.id))
    };
    let voters = || members.iter().filter(|member| !member.is_learner);
    let alive = voters().filter(|member| is_ready(member) && !is_dead(member.id)).count();
    let nodes = voters().map(|member| {
        let may_have_replicas = is_ready(member) && (alive < MIN_ALIVE || !is_dead(member.id));
        Node::new(member.id).at(zone(&settings(member.id))).weighing(u32::from(may_have_replicas))
    });
    Ring::of(RING_POINTS, &nodes.collect::<Vec<_>>()).expect("the members are distinct")
}

/// The members on which a keyspace begins. Empty if none is ready: then all voters should have it.
pub fn choose(members: &Members, directory: &Directory, wanted: usize) -> Vec<u64> {
    let mut groups: Vec<ring::Group> = directory.iter().map(|(_, keyspace)| group(keyspace)).collect();
    let key = key(directory.last_id().wrapping_add(1));
    groups.push(ring::Group { key, wanted, replicas: Vec::new() });
    ring::rebalance(&ring_of(members, directory, |_| false), factor(), &mut groups);
    groups.pop().into_iter().flat_map(|group| group.replicas).map(|node| node.0).collect()
}

/// The moves that are needed, of keyspaces that are not moving already.
pub fn plan(members: &Members, directory: &Directory, is_dead: impl Fn(u64) -> bool) -> Vec<Placed> {
    let mut groups: Vec<ring::Group> = directory.iter().map(|(_, keyspace)| group(keyspace)).collect();
    ring::rebalance(&ring_of(members, directory, is_dead), factor(), &mut groups);
    let planned = directory.iter().zip(groups).filter_map(|((_, keyspace), group)| {
        let replicas: Vec<u64> = group.replicas.iter().map(|node| node.0).collect();
        let is_move = keyspace.is_settled() && replicas != keyspace.replicas && !replicas.is_empty();
        is_move.then_some(Placed { id: keyspace.id, replicas })
    });
    planned.collect()
}

/// Who should lead each keyspace, of the members that can be reached and have all data.
pub fn leaders(
    members: &Members,
    directory: &Directory,
    is_up: impl Fn(u64) -> bool,
) -> BTreeMap<u32, NodeId> {
    let nodes: Vec<Node> = members.voters().filter(|id| is_up(*id)).map(Node::new).collect();
    let ring = Ring::of(RING_POINTS, &nodes).expect("the members are distinct");
    let replicas = |keyspace: &Keyspace| keyspace.serving().map(NodeId).collect();
    let groups: Vec<ring::Group> = directory
        .iter()
        .map(|(_, keyspace)| ring::Group { replicas: replicas(keyspace), ..group(keyspace) })
        .collect();
    let leaders = ring::leaders(&ring, factor(), &groups);
    let leader = |(_, keyspace): (&str, &Keyspace)| Some((keyspace.id, *leaders.get(&key(keyspace.id))?));
    directory.iter().filter_map(leader).collect()
}

/// The next step of a group towards a membership: its new voters learn, and vote once all of them have caught up. So a group never
/// waits for a voter without data.
pub fn next_membership(target: Membership, status: &Status) -> Membership {
    let present = &status.membership;
    let is_new = |node: &NodeId| !present.is_voter(*node);
    let new: Vec<NodeId> = target.voters().nodes().iter().copied().filter(is_new).collect();
    let has_caught_up = |node: &NodeId| {
        let enough = |peer: &PeerStatus| peer.active && peer.matched.0 + MAX_LAG >= status.last.index.0;
        present.learners().contains(node)
            && status.peers.iter().any(|peer| peer.node == *node && peer.matched.0 > 0 && enough(peer))
    };
    match new.iter().all(has_caught_up) {
        true => target,
        false => with_quorum_of(Membership::new(present.voters().nodes().iter().copied(), new), present),
    }
}

/// The same write quorum as at present, or all voters where there are no longer as many.
pub fn with_quorum_of(membership: Membership, present: &Membership) -> Membership {
    let voters = u32::try_from(membership.voters().nodes().len()).unwrap_or(u32::MAX);
    membership.with_write_quorum(present.write_quorum().min(voters))
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use quorate_protocol::{Ballot, Index, LogId, Role};

    use super::*;

    fn nodes(ids: &[u64]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn new_voters_learn_first() {
        let peer = |id, matched| PeerStatus {
            node: NodeId(id),
            matched: Index(matched),
            next: Index(matched + 1),
            active: true,
        };
        let status = |learners: &[u64], peers| Status {
            id: NodeId(1),
            role: Role::Leader,
            promised: Ballot::default(),
            leader: Some(NodeId(1)),
            base: LogId::default(),
            last: LogId { index: Index(500), ..LogId::default() },
            commit: Index(500),
            membership: Membership::new(nodes(&[1, 2, 3]), nodes(learners)),
            held: LogId::default(),
            repairing: false,
            peers,
            timer: (0, 0),
        };
        let target = Membership::new(nodes(&[2, 3, 4]), []);
        let next = |status: &Status| next_membership(target.clone(), status);
        let learning = Membership::new(nodes(&[1, 2, 3]), nodes(&[4]));
        assert_eq!(next(&status(&[], vec![])), learning);
        assert_eq!(next(&status(&[4], vec![peer(4, 0)])), learning);
        assert_eq!(next(&status(&[4], vec![peer(4, 399)])), learning, "too far behind");
        assert_eq!(next(&status(&[4], vec![peer(4, 400)])), target);
        let smaller = Membership::new(nodes(&[2, 3]), []);
        assert_eq!(next_membership(smaller.clone(), &status(&[4], vec![])), smaller, "nobody has to learn");
    }
}
