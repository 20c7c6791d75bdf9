//! Tests which leaderships the balancer transfers when some replicas cannot take over.

use quorate_group::cluster::{Balancer, Cluster, Moves, Timing, election_priority};
use quorate_group::{FIRST_GROUP, GroupId};
use quorate_kv::{Directory, DirectoryChange, GroupKind, Member, Members};
use quorate_protocol::NodeId;

/// Runs the balancer of member 1, which leads all 30 groups of a cluster of three.
fn balance(can_lead: impl Fn(GroupId, NodeId) -> bool) -> Moves {
    let member =
        |id| Member { id, name: format!("m{id}"), client_urls: vec!["url".into()], ..Member::default() };
    let groups = (0..30).map(|number| (format!("k{number}"), vec![1, 2, 3])).collect();
    let create = DirectoryChange::CreateAll { kind: GroupKind::Keyspace, write_quorum: 0, groups };
    let mut directory = Directory::default();
    directory.change(&create, &[1, 2, 3]).expect("a valid change");
    let cluster = Cluster {
        own: NodeId(1),
        members: &Members::founding((1..=3).map(member)),
        directory: &directory,
        is_connected: &|_| true,
        leads: &|_| true,
    };
    Balancer::default().balance_among(&cluster, 1_000, can_lead)
}

#[test]
fn postponed_transfers_do_not_hold_up_others() {
    let postponed = balance(|_, _| true).leaderships;
    assert_eq!(postponed.len(), 4);
    let others = balance(|group, to| !postponed.contains(&(group, to))).leaderships;
    assert_eq!(others.len(), 4);
    assert!(others.iter().all(|transfer| !postponed.contains(transfer)), "{others:?}");
}

#[test]
fn postponed_transfers_are_tried_again_soon() {
    let moves = balance(|_, _| false);
    assert_eq!(moves.leaderships, []);
    assert_eq!(moves.wait_ticks, Timing::default().transfer_ticks);
}

/// A member of higher priority would take back each leadership that the balancer moves away from it.
#[test]
fn election_priorities_do_not_apply_to_the_groups_that_are_balanced() {
    assert_eq!(election_priority(FIRST_GROUP, 9), 9);
    let transfers = balance(|_, _| true).leaderships;
    assert_eq!(Vec::from_iter(transfers.iter().map(|(group, _)| election_priority(*group, 9))), [0; 4]);
}
