//! Tests that a listing of buckets queries as few buckets as possible, and does not wait long for any of
//! them.

use quorate_files::{Command, Error};

use crate::cluster::Cluster;
use crate::common::START_MS;

/// Creates five members, the bucket `b` on all of them, and the buckets `n0` to `n9` on three each. Returns
/// the cluster, and each bucket's name and creation time.
fn cluster() -> (Cluster, Vec<(String, u64)>) {
    let (cluster, mut dated) = (Cluster::new(&[0; 5]), vec![("b".to_owned(), START_MS)]);
    cluster.execute(1, Command::Open).unwrap();
    for number in 0..10 {
        let name = format!("n{number}");
        let id = cluster.add_bucket(&name, &[0, 1, 2].map(|far| (number + far) % 5 + 1));
        cluster.world().buckets.get_mut(&id).unwrap().apply_at(Command::Open, START_MS + number).unwrap();
        dated.push((name, START_MS + number));
    }
    (cluster, dated)
}

fn list(cluster: &Cluster, prefix: &str, limit: usize) -> (Vec<(String, u64)>, bool) {
    cluster.run(cluster.member(1).list_buckets(|name| name.starts_with(prefix), limit)).unwrap()
}

#[test]
fn dates_need_neither_a_majority_nor_a_read_of_the_group() {
    let (cluster, dated) = cluster();
    cluster.world().down.insert(2);
    cluster.world().hanging.insert(3);
    assert_eq!(list(&cluster, "", usize::MAX), (dated, false));
    let world = cluster.world();
    assert_eq!((world.queries, world.elapsed_ms), (0, 0));
}

#[test]
fn below_level_6_only_those_on_the_page_are_asked_and_all_at_once() {
    let (cluster, dated) = cluster();
    cluster.world().level = 5;
    assert_eq!(list(&cluster, "n", 2), (dated[1..3].to_vec(), true));
    assert_eq!(cluster.world().queries, 2);
    cluster.world().down.extend([2, 3]);
    let (listed, _) = list(&cluster, "", usize::MAX);
    assert_eq!((listed.len(), &listed[1]), (dated.len(), &dated[1]), "n0 has only this member's replica");
    assert_eq!(cluster.world().elapsed_ms, 2_000);
}

#[test]
fn a_closed_bucket_leaves_its_place_to_the_next() {
    for level in [5, 6] {
        let (cluster, dated) = cluster();
        cluster.world().level = level;
        cluster.world().buckets.get_mut(&4).unwrap().apply(Command::Close).unwrap();
        assert_eq!(list(&cluster, "n", 2), (vec![dated[1].clone(), dated[3].clone()], true));
    }
}

/// A deletion must not be acknowledged while the bucket is still in the directory, because a listing
/// could still show the bucket. A listing takes the names from the directory, and the creation times
/// from replicas that may lag.
#[test]
fn a_deletion_is_not_reported_before_the_directory_has_it() {
    let (cluster, _) = cluster();
    cluster.world().is_directory_stuck = true;
    assert_eq!(cluster.run(cluster.member(1).delete_bucket("n0")), Err(Error::OutcomeUnknown));
}
