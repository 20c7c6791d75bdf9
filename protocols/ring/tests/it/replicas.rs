//! Tests the placement of the replicas of groups: loads stay within their bounds, a group's replicas are in
//! different zones, and few replicas move.

use std::collections::{BTreeMap, BTreeSet};

use crate::common::keys;
use quorate_protocol::NodeId;
use quorate_ring::{Factor, Group, Node, Ring, equalize, leaders, rebalance};

const FACTOR: u32 = 110;

fn ring(nodes: impl IntoIterator<Item = Node>) -> Ring {
    Ring::of(64, &nodes.into_iter().collect::<Vec<_>>()).unwrap()
}

fn groups(count: u64) -> Vec<Group> {
    keys(count).map(|key| Group { key, wanted: 3, replicas: Vec::new() }).collect()
}

fn balanced(ring: &Ring, mut groups: Vec<Group>) -> Vec<Group> {
    rebalance(ring, Factor::percent(FACTOR), &mut groups);
    groups
}

fn loads(groups: &[Group]) -> BTreeMap<NodeId, usize> {
    let mut loads = BTreeMap::new();
    groups.iter().flat_map(|group| &group.replicas).for_each(|node| *loads.entry(*node).or_default() += 1);
    loads
}

/// Counts the replicas in `after` that were not there before.
fn moves(before: &[Group], after: &[Group]) -> usize {
    let new = |(before, after): (&Group, &Group)| {
        after.replicas.iter().filter(|node| !before.replicas.contains(node)).count()
    };
    before.iter().zip(after).map(new).sum()
}

fn bound(groups: usize, nodes: usize) -> usize {
    (groups * 3 * FACTOR as usize).div_ceil(100 * nodes)
}

#[test]
fn no_node_has_more_than_its_bound() {
    for nodes in 3..=12 {
        let ring = ring((1..=nodes).map(Node::new));
        let placed = balanced(&ring, groups(300));
        for group in &placed {
            assert_eq!(group.replicas.iter().collect::<BTreeSet<_>>().len(), 3, "{nodes}");
        }
        let highest = loads(&placed).into_values().max().unwrap();
        assert!(highest <= bound(300, nodes as usize), "{nodes} nodes: {highest}");
        assert_eq!(balanced(&ring, placed.clone()), placed, "nothing moves without need");
    }
}

#[test]
fn equalized_nodes_have_their_share_and_only_the_new_one_takes() {
    let mut placed = balanced(&ring((1..=3).map(Node::new)), groups(64));
    for nodes in 4..=20 {
        let (ring, before) = (ring((1..=nodes).map(Node::new)), placed.clone());
        equalize(&ring, &mut placed);
        let (loads, nodes) = (loads(&placed), nodes as usize);
        let share = 192 / nodes..=192_usize.div_ceil(nodes);
        assert!(loads.len() == nodes && loads.values().all(|load| share.contains(load)), "{loads:?}");
        assert_eq!(moves(&before, &placed), loads[&NodeId(nodes as u64)], "{nodes} nodes");
        let mut again = placed.clone();
        equalize(&ring, &mut again);
        assert_eq!(again, placed, "nothing moves without need");
    }
}

#[test]
fn a_node_that_joins_takes_what_is_above_the_bound_and_one_that_is_drained_leaves_all() {
    let before = balanced(&ring((1..=3).map(Node::new)), groups(300));
    let joined = balanced(&ring((1..=4).map(Node::new)), before.clone());
    let surplus: usize = loads(&before).values().map(|load| load.saturating_sub(bound(300, 4))).sum();
    assert_eq!(moves(&before, &joined), surplus);
    assert!(loads(&joined).into_values().all(|load| load <= bound(300, 4)));

    let drained =
        balanced(&ring((1..=4).map(|id| Node::new(id).weighing(u32::from(id != 1)))), joined.clone());
    assert_eq!(loads(&drained).get(&NodeId(1)), None);
    assert_eq!(moves(&joined, &drained), loads(&joined)[&NodeId(1)], "no other moves");
}

#[test]
fn replicas_are_in_different_zones_while_there_are_enough() {
    let zones = |nodes: &[(u64, u32)]| ring(nodes.iter().map(|(id, zone)| Node::new(*id).at(*zone)));
    let even: Vec<(u64, u32)> = (0..9).map(|id| (id + 1, id as u32 % 3)).collect();
    // In this layout zone 2 has a single node. Every group must still get a replica there, even though that
    // node then exceeds the load bound.
    let uneven = [(1, 0), (2, 0), (3, 0), (4, 1), (5, 1), (6, 2)];
    for nodes in [&even[..], &uneven] {
        let zone: BTreeMap<u64, u32> = nodes.iter().copied().collect();
        for group in balanced(&zones(nodes), groups(100)) {
            let used: BTreeSet<u32> = group.replicas.iter().map(|node| zone[&node.0]).collect();
            assert_eq!(used.len(), 3, "{group:?}");
        }
    }
}

#[test]
fn leaders_are_spread_over_the_replicas() {
    for nodes in [3, 4, 7] {
        let ring = ring((1..=nodes).map(Node::new));
        let placed = balanced(&ring, groups(300));
        let leaders = leaders(&ring, Factor::percent(FACTOR), &placed);
        assert_eq!(leaders.len(), 300);
        let mut loads = BTreeMap::<NodeId, usize>::new();
        for group in &placed {
            assert!(group.replicas.contains(&leaders[&group.key]));
            *loads.entry(leaders[&group.key]).or_default() += 1;
        }
        let bound = (300 * FACTOR as usize).div_ceil(100 * nodes as usize);
        assert!(loads.values().all(|load| *load <= bound), "{nodes}: {loads:?}");
    }
}

#[test]
fn without_nodes_everything_stays() {
    let placed = balanced(&ring((1..=3).map(Node::new)), groups(5));
    assert_eq!(balanced(&ring([]), placed.clone()), placed);
    let few = balanced(&ring((1..=2).map(Node::new)), groups(5));
    assert!(few.iter().all(|group| group.replicas.len() == 2));
    assert!(leaders(&ring([]), Factor::percent(FACTOR), &few).is_empty());
}

fn in_three_zones(nodes: u64) -> Ring {
    ring(crate::common::nodes(1..=nodes))
}

fn has_three_zones(group: &Group) -> bool {
    BTreeSet::from_iter(group.replicas.iter().map(|node| node.0 % 3)).len() == 3
}

#[test]
fn zones_that_are_set_later_are_followed() {
    let before = balanced(&ring((1..=9).map(Node::new)), groups(64));
    assert!(!before.iter().all(has_three_zones));
    assert!(balanced(&in_three_zones(9), before).iter().all(has_three_zones));
}

#[test]
fn a_group_that_shrinks_keeps_a_replica_in_each_zone() {
    let with = |wanted, groups: Vec<Group>| groups.into_iter().map(|it| Group { wanted, ..it }).collect();
    let before = balanced(&in_three_zones(9), with(5, groups(64)));
    let mut after: Vec<Group> = with(3, before.clone());
    rebalance(&in_three_zones(9), Factor::percent(300), &mut after);
    assert!(after.iter().all(has_three_zones));
    assert_eq!(moves(&before, &after), 0);
}

#[test]
fn the_nodes_of_a_larger_zone_share_its_replicas_equally() {
    let mut placed = groups(63);
    equalize(&in_three_zones(6), &mut placed);
    equalize(&in_three_zones(7), &mut placed);
    assert_eq!([1, 4, 7].map(|id| loads(&placed)[&NodeId(id)]), [21; 3]);
}
