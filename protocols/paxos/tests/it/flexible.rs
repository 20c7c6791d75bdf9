//! Tests flexible quorums (Howard and others, "Flexible Paxos", 2016). The sizes of the write quorum and the
//! election quorum are part of a group's membership configuration.

use crate::common::Adapter;
use quorate_golden::{Cluster, Detail, ReadState, Settings};
use quorate_protocol::{Event, Membership, NodeId, ReadId};

const ONE: NodeId = NodeId(1);

/// Returns a cluster of five nodes with this write quorum, led by node 1.
fn five(write_quorum: u32) -> Cluster<Adapter> {
    let mut cluster = Cluster::new(Settings::new(5, 1, Detail::Silent));
    let all = cluster.ids();
    cluster.campaign(ONE);
    cluster.stabilize(&all);
    assert_eq!(cluster.leaders(), [ONE]);
    let target = Membership::new(all.clone(), []).with_write_quorum(write_quorum);
    cluster.step(ONE, Event::Change(target.clone()));
    pass(&mut cluster, 3);
    let status = cluster.status(ONE).expect("it runs");
    assert_eq!((status.membership, status.commit), (target, status.last.index), "by way of a joint one");
    cluster
}

fn pass(cluster: &mut Cluster<Adapter>, ticks: usize) {
    let live = cluster.live();
    for _ in 0..ticks {
        live.iter().for_each(|id| cluster.tick(*id));
        cluster.stabilize(&live);
    }
    assert_eq!(cluster.violation, None);
}

/// Proposes a command at `leader`, and returns true if it is applied there within five ticks.
fn serves(cluster: &mut Cluster<Adapter>, leader: NodeId) -> bool {
    let before = cluster.nodes[&leader].state.entries.len();
    cluster.propose(leader, vec!["x".into()]);
    pass(cluster, 5);
    cluster.nodes[&leader].state.entries.len() > before
}

/// Cuts nodes 3 to 5 off from nodes 1 and 2.
fn isolate_last_three(cluster: &mut Cluster<Adapter>) {
    for (near, far) in [1, 2].into_iter().flat_map(|near| [3, 4, 5].map(|far| (NodeId(near), NodeId(far)))) {
        cluster.network.cut(near, far);
        cluster.network.cut(far, near);
    }
}

fn crash(cluster: &mut Cluster<Adapter>, nodes: &[u64]) {
    nodes.iter().for_each(|id| cluster.crash(NodeId(*id)));
}

#[test]
fn two_of_five_choose_with_three_down_and_four_elect_with_one_down() {
    let mut cluster = five(2);
    crash(&mut cluster, &[3, 4, 5]);
    assert!(serves(&mut cluster, ONE));
    cluster.read(ONE, ReadId(1));
    pass(&mut cluster, 1);
    assert!(matches!(cluster.nodes[&ONE].reads[&ReadId(1)], ReadState::Served(_)), "a read needs no more");
    crash(&mut cluster, &[2]);
    assert!(!serves(&mut cluster, ONE), "one is not two");
    // With a write quorum of two, an election needs four of the five nodes.
    let mut cluster = five(2);
    crash(&mut cluster, &[1, 2]);
    pass(&mut cluster, 200);
    assert_eq!(cluster.leaders(), [], "three do not meet every two");
    cluster.restart(NodeId(2));
    pass(&mut cluster, 100);
    let leader = cluster.leaders()[0];
    crash(&mut cluster, &[if leader == NodeId(2) { 3 } else { 2 }]);
    assert!(serves(&mut cluster, leader));
}

#[test]
fn four_of_five_choose_and_two_elect() {
    let mut cluster = five(4);
    crash(&mut cluster, &[5]);
    assert!(serves(&mut cluster, ONE));
    crash(&mut cluster, &[1, 4]);
    pass(&mut cluster, 100);
    let leader = cluster.leaders()[0];
    assert!(!serves(&mut cluster, leader), "two elect and cannot choose");
    crash(&mut cluster, &[2, 3]);
    cluster.restart(NodeId(2));
    cluster.restart(NodeId(4));
    cluster.restart(ONE);
    cluster.restart(NodeId(3));
    pass(&mut cluster, 100);
    let leader = cluster.leaders()[0];
    assert!(serves(&mut cluster, leader));
}

#[test]
fn quorums_change_as_voters_do() {
    let mut cluster = five(2);
    crash(&mut cluster, &[5]);
    let majority = Membership::new((1..=5).map(NodeId), []);
    cluster.step(ONE, Event::Change(majority.clone()));
    pass(&mut cluster, 3);
    assert_eq!(cluster.status(NodeId(2)).expect("it runs").membership, majority);
    crash(&mut cluster, &[1, 5]);
    pass(&mut cluster, 100);
    assert_eq!(cluster.leaders().len(), 1, "three of five elect again");
}

/// Node 1 leads until its own removal is chosen. The write quorum is 1, so only node 2 has to accept the
/// removal. Nodes 3 to 5 have not heard of the removal. They lack slots that nodes 1 and 2 have compacted, so
/// they ask node 1 to campaign. Node 1 must decline, or its ballots would preempt those of node 2 for ever.
#[test]
fn a_removed_node_does_not_campaign_in_place_of_others() {
    let mut cluster = five(1);
    isolate_last_three(&mut cluster);
    assert!(serves(&mut cluster, ONE));
    let target = Membership::new((2..=5).map(NodeId), []).with_write_quorum(1);
    cluster.step(ONE, Event::Change(target.clone()));
    pass(&mut cluster, 3);
    for node in [ONE, NodeId(2)] {
        let status = cluster.status(node).expect("it runs");
        assert_eq!((&status.membership, status.commit), (&target, status.last.index), "node {node}");
        cluster.compact(node, status.commit);
    }
    cluster.network.heal(|_, _| true);
    cluster.network.cut(ONE, NodeId(2));
    pass(&mut cluster, 100);
    assert_eq!(cluster.leaders(), [NodeId(2)]);
}

/// Node 1 has been removed, but only node 2 knows that. The link from node 1 to node 2 is cut, so node 2
/// never promises node 1's ballots. Nodes 3 to 5 lack compacted slots and keep asking node 1 to campaign, so
/// node 1's rounds keep rising. Node 2 must eventually get ahead with a greater round.
#[test]
fn a_removed_node_that_is_turned_away_does_not_prevent_elections() {
    let mut cluster = five(1);
    cluster.step(ONE, Event::Transfer(NodeId(2)));
    pass(&mut cluster, 3);
    assert_eq!(cluster.leaders(), [NodeId(2)]);
    isolate_last_three(&mut cluster);
    assert!(serves(&mut cluster, NodeId(2)));
    for node in [ONE, NodeId(2)] {
        let commit = cluster.status(node).expect("it runs").commit;
        cluster.compact(node, commit);
    }
    cluster.network.cut(ONE, NodeId(2));
    cluster.network.cut(NodeId(2), ONE);
    let target = Membership::new((2..=5).map(NodeId), []).with_write_quorum(1);
    cluster.step(NodeId(2), Event::Change(target.clone()));
    pass(&mut cluster, 3);
    assert_eq!(cluster.status(NodeId(2)).expect("it runs").membership, target);
    cluster.crash(NodeId(2));
    cluster.restart(NodeId(2));
    cluster.network.heal(|_, _| true);
    cluster.network.cut(ONE, NodeId(2));
    pass(&mut cluster, 200);
    assert_eq!(cluster.leaders(), [NodeId(2)]);
}
