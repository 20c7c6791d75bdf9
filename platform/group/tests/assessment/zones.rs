//! Which zones can be lost, and which moves are stalled.

use quorate_group::cluster::placement::Obstacle;
use quorate_group::cluster::space::Space;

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
fn a_volume_waits_for_its_stopped_holder_while_a_bucket_has_no_quorum() {
    let mut cluster = Cluster::of(5);
    cluster.create(GroupKind::Bucket, "b", &[5]);
    let id = cluster.create(GroupKind::Volume, "0", &[1, 2, 3]);
    cluster.change(&DirectoryChange::Place(vec![Placement { id, replicas: vec![1, 2, 4] }]));
    cluster.stop(3);
    assert!(cluster.0.stalled_moves(|_| 10).is_empty());
    cluster.stop(5);
    assert_eq!(cluster.0.stalled_moves(|_| 10), [(Obstacle::Down(3), 1)].into());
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

/// Returns seven members with a volume that has had these placements, of which only the first has settled.
fn recalled(placements: [&[u64]; 3], stopped: &[u64]) -> (Cluster, u32) {
    let mut cluster = Cluster::of(7);
    let id = cluster.create(GroupKind::Volume, "0", placements[0]);
    for replicas in placements {
        cluster.change(&DirectoryChange::Place(vec![Placement { id, replicas: replicas.into() }]));
    }
    stopped.iter().for_each(|member| cluster.stop(*member));
    (cluster, id)
}

#[test]
fn the_source_of_a_recalled_move_counts_as_a_copy_but_its_former_target_does_not() {
    let state = |stopped| {
        let (cluster, id) = recalled([&[1, 2, 3], &[1, 2, 4], &[1, 2, 5]], stopped);
        cluster.health(id).0
    };
    assert_eq!([state(&[]), state(&[4])], [State::Healthy; 2]);
    assert_eq!([state(&[3]), state(&[3, 4])], [State::UnderReplicated; 2]);
    assert_eq!(state(&[1, 2, 3]), State::NoCopy);
}

#[test]
fn blocks_that_were_written_to_former_targets_need_their_majority() {
    let placements = [&[1, 2, 3][..], &[1, 4, 5], &[1, 6, 7]];
    assert_eq!(names(recalled(placements, &[4]).0.0.against_stop(&[5])), ["0"]);
    for (lost, fate) in [(&[4][..], None), (&[4, 5], Some(Fate::Incomplete)), (&[1, 2, 3], Some(Fate::Lost))]
    {
        let plan = recalled(placements, lost).0.0.plan_recovery(lost).expect("a plan");
        assert_eq!(plan.affected.first().map(|it| it.fate), fate, "{lost:?}");
    }
}

#[test]
fn a_drain_needs_room_for_all_replicas_together() {
    let mut cluster = Cluster::of(4);
    let volumes = ["0", "1"].map(|name| cluster.create(GroupKind::Volume, name, &[1, 2, 3]));
    cluster.create(GroupKind::Keyspace, "k", &[1, 2, 3]);
    let shard = cluster.create(GroupKind::Shard, "s", &[1, 2, 3]);
    let stranded = |cluster: &mut Cluster, [data, files]: [u64; 2], withdrawn: &[(u64, u32)]| {
        cluster.report(4).data_disk = DiskSpace { used_bytes: 1, free_bytes: data };
        cluster.report(4).files_disk = DiskSpace { used_bytes: 1, free_bytes: files };
        let block_bytes = [(1, 200), (2, 200), (3, 200), (4, 0)].into();
        let space = Space { block_bytes, ..Space::of(&cluster.0, 1..=4, |_| 10) };
        assert!(cluster.0.without_room(4, &space, withdrawn).is_empty());
        names(cluster.0.without_room(3, &space, withdrawn)).join(" ")
    };
    assert_eq!(stranded(&mut cluster, [11, 211], &[]), "");
    assert_eq!(stranded(&mut cluster, [11, 210], &[]), "1");
    assert_eq!(stranded(&mut cluster, [10, 211], &[]), "k s");
    assert_eq!(stranded(&mut cluster, [11, 211], &[(4, shard + 1)]), "s");
    cluster.change(&DirectoryChange::Place(vec![Placement { id: volumes[0], replicas: vec![1, 2, 4] }]));
    assert_eq!(stranded(&mut cluster, [11, 210], &[]), "1", "a move in progress takes room");
    cluster.report(4).withheld_bytes = 1;
    assert_eq!(stranded(&mut cluster, [13 << 20, 211], &[]), "1", "topics take room");
    cluster.report(4).withheld_bytes = 1 << 20;
    assert_eq!(stranded(&mut cluster, [13 << 20, 2 << 20], &[]), "s", "an arriving shard needs room to grow");
}
