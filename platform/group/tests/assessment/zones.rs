//! Which zones can be lost, and which moves are stalled.

use quorate_group::cluster::placement::Obstacle;
use quorate_group::cluster::report::WholeVolumes;

use super::*;

#[test]
fn a_zone_is_needed_by_the_groups_that_have_no_majority_without_it() {
    let mut cluster = Cluster::of(5);
    for (member, zone) in (1..).zip(["a", "a", "b", "b", "c"]) {
        cluster.change(&DirectoryChange::Zone { member, zone: zone.into() });
    }
    cluster.create(GroupKind::Keyspace, "spread", &[1, 3, 5]);
    cluster.create(GroupKind::Volume, "crowded", &[1, 2, 3]);
    let at_risk = |cluster: &Cluster| {
        Vec::from_iter(cluster.0.zones().into_iter().map(|it| names(it.at_risk).join(" ")))
    };
    assert_eq!(at_risk(&cluster), ["crowded", "", ""]);
    cluster.stop(4);
    assert_eq!(at_risk(&cluster), ["default crowded", "", ""]);
}

#[test]
fn a_stalled_move_is_reported_with_its_cause() {
    let mut cluster = Cluster::of(5);
    for kind in [GroupKind::Keyspace, GroupKind::Volume] {
        let id = cluster.create(kind, "a", &[1, 2, 3]);
        cluster.change(&DirectoryChange::Place(vec![Placement { id, replicas: vec![1, 4, 5] }]));
    }
    let stalled = |cluster: &Cluster| Vec::from_iter(cluster.0.stalled_moves(|_| 10));
    assert_eq!(stalled(&cluster), []);
    cluster.report(5).files_disk = DiskSpace { used_bytes: 90, free_bytes: 10 };
    cluster.stop(2);
    cluster.stop(3);
    assert_eq!(stalled(&cluster), [(Obstacle::Full(5), 1), (Obstacle::NoSource, 1)]);
    cluster.stop(4);
    assert_eq!(stalled(&cluster), [(Obstacle::Down(4), 2)]);
}

#[test]
fn a_drain_that_waits_for_room_is_reported() {
    let mut cluster = Cluster::of(4);
    cluster.create(GroupKind::Keyspace, "a", &[1, 2, 3]);
    let settings = NodeSettings { is_drained: true, ..NodeSettings::default() };
    cluster.change(&DirectoryChange::Node { member: 3, settings });
    assert!(cluster.0.stalled_moves(|_| 10).is_empty());
    cluster.report(4).data_disk = DiskSpace { used_bytes: 90, free_bytes: 10 };
    assert_eq!(cluster.0.stalled_moves(|_| 10), [(Obstacle::NoRoom, 1)].into());
}

#[test]
fn the_source_of_a_recalled_move_counts_as_a_copy_but_its_former_target_does_not() {
    let mut cluster = Cluster::of(5);
    let id = cluster.create(GroupKind::Volume, "0", &[1, 2, 3]);
    let mut members = [3, 4].map(|member| (member, WholeVolumes::default()));
    for third in 3..=5 {
        cluster.change(&DirectoryChange::Place(vec![Placement { id, replicas: vec![1, 2, third] }]));
        for (member, whole) in &mut members {
            whole.observe(&cluster.0.directory, *member);
            cluster.report(*member).partial_volumes = whole.partial(&cluster.0.directory, *member);
        }
    }
    assert_eq!(cluster.health(id).0, State::Healthy);
    cluster.stop(3);
    assert_eq!(cluster.health(id).0, State::UnderReplicated);
}
