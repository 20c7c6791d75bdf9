//! How far moves and drains are.

use super::*;

#[test]
fn moves_and_drains_count_their_bytes() {
    let mut cluster = Cluster::of(2);
    let kinds = [GroupKind::Keyspace, GroupKind::Volume, GroupKind::Bucket];
    let [keyspace, volume, waiting] = kinds.map(|kind| cluster.create(kind, "a", &[1]));
    cluster.report(1).usage.bytes = [(FIRST_GROUP, 9), (keyspace, 2_000), (volume, 500), (waiting, 7)].into();
    let progress = |cluster: &Cluster| {
        let moves = cluster.0.moves().into_iter().map(|it| (it.done_bytes, it.total_bytes));
        (Vec::from_iter(moves), cluster.0.bytes_to_drain(1))
    };
    assert_eq!(progress(&cluster), (vec![], 0));
    let settings = NodeSettings { is_drained: true, ..NodeSettings::default() };
    cluster.change(&DirectoryChange::Node { member: 1, settings });
    cluster.change(&DirectoryChange::Place(
        [keyspace, volume].map(|id| Placement { id, replicas: vec![2] }).into(),
    ));
    assert_eq!(progress(&cluster), (vec![(0, 2_000), (0, 500)], 2_507));

    cluster.report(1).snapshot_permille.insert((keyspace, 2), 250);
    cluster.report(2).usage.bytes.insert(volume, 100);
    assert_eq!(progress(&cluster), (vec![(500, 2_000), (100, 500)], 1_907));

    // The source removes its blocks before the move settles.
    cluster.report(1).usage.bytes.remove(&volume);
    cluster.report(2).usage.bytes.insert(volume, 500);
    cluster.report(1).snapshot_permille.clear();
    cluster.run(keyspace, &[1, 2]);
    assert_eq!(progress(&cluster), (vec![(2_000, 2_000), (500, 500)], 7));
}
