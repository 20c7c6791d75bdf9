//! Tests that repair follows a bucket's changes: what that costs, and that it overlooks nothing.

use std::fmt::Debug;

use quorate_files::*;
use quorate_golden::encodings::{self, Form};
use quorate_kv::{self as kv, DirectoryChange, GroupKind, Placement, Rebuild};
use quorate_protocol::codec::{Decode, Encode};
use quorate_volumes::{ChangesSince, Position};

use crate::common::{self, blob, put};
use crate::running::{Cluster, OPTIONS};

const ROUND_MS: u64 = 2_000;

fn start(members: u64, level: u32) -> Cluster {
    let cluster = Cluster::start(members, Options { repair_ms: ROUND_MS, ..OPTIONS });
    cluster.world().level = level;
    cluster
}

fn apply(cluster: &Cluster, command: Command) -> Outcome {
    bucket::apply(cluster.world().buckets.values_mut().next().unwrap(), 1, 1, command).unwrap()
}

/// Commits objects whose blocks only `holders` have, without any hint.
fn commit(cluster: &Cluster, nonces: std::ops::Range<u64>, holders: &[u64]) {
    let directory = cluster.directory();
    let volumes = Vec::from_iter(directory.of_kind(GroupKind::Volume).map(|(_, volume)| volume.id));
    let owner = *cluster.world().buckets.keys().next().unwrap();
    for nonce in nonces {
        let id = BlobId { volume: volumes[nonce as usize % volumes.len()], epoch: 0, nonce };
        for member in holders {
            cluster.machine(*member, |it| it.blocks.insert(id.block(owner, 0), "data".into()));
        }
        let blob = Blob { id, size: 4, block_bytes: 4 };
        apply(cluster, Command::Change(vec![put(&nonce.to_string(), blob, Condition::Always)]));
    }
}

fn delete(cluster: &Cluster, key: &str) {
    apply(
        cluster,
        Command::DeleteEach(vec![Delete { key: key.into(), version: None, condition: Condition::Always }]),
    );
}

fn pass_epochs(cluster: &Cluster, count: usize) {
    for _ in 0..count {
        apply(cluster, Command::Sweep);
        cluster.pass(ROUND_MS + 200);
    }
}

/// Returns the bytes of lists that member 1 exchanges during `act` and the round after it.
fn cost(cluster: &Cluster, act: impl FnOnce()) -> u64 {
    let before = cluster.files(1).volumes().list_bytes();
    act();
    cluster.pass(ROUND_MS + 200);
    cluster.files(1).volumes().list_bytes() - before
}

fn cost_of_ten_puts(level: u32, blobs: u64) -> u64 {
    let cluster = start(1, level);
    commit(&cluster, 1000..1000 + blobs, &[1]);
    cluster.run(cluster.files(1).volumes().repair_all());
    cost(&cluster, || (0..10).for_each(|key| _ = cluster.put(1, &key.to_string(), b"data").unwrap()))
}

#[test]
fn a_round_costs_what_has_changed() {
    assert_eq!(cost_of_ten_puts(7, 50), cost_of_ten_puts(7, 500));
    assert!(cost_of_ten_puts(6, 500) > 5 * cost_of_ten_puts(6, 50));
}

#[test]
fn a_change_of_a_member_or_a_volume_compares_only_a_volume_that_is_gained() {
    for level in [6, 7] {
        let cluster = start(3, level);
        let everything = cost(&cluster, || commit(&cluster, 0..800, &[1, 2, 3]));
        let id = cluster.directory().of_kind(GroupKind::Volume).next().unwrap().1.id;
        let place = |replicas: &[u64]| {
            let placement = Placement { id, replicas: replicas.into() };
            cluster.commit(kv::Command::Keyspace(DirectoryChange::Place(vec![placement])));
        };
        assert!(cost(&cluster, || cluster.kill(3)) < everything / 50);
        assert!(cost(&cluster, || cluster.restart(3)) < everything / 50);
        assert!(cost(&cluster, || place(&[2, 3])) < everything / 50);
        assert_eq!(cluster.block_count(1), 600);
        assert!(cost(&cluster, || place(&[1, 2, 3])) < everything / 3);
        assert_eq!(cluster.block_count(1), 800);
    }
}

#[test]
fn compacted_changes_are_a_gap_and_compacted_sweeps_are_not() {
    let cluster = start(3, 7);
    cost(&cluster, || commit(&cluster, 0..100, &[1, 2, 3]));
    let sweeps = || (0..5).for_each(|_| _ = apply(&cluster, Command::Sweep));
    commit(&cluster, 100..101, &[2, 3]);
    cost(&cluster, sweeps);
    assert_eq!(cluster.block_count(1), 101);
    assert_eq!(cost(&cluster, sweeps), 0);
    assert!(cost(&cluster, || delete(&cluster, "0")) < 500);
}

#[test]
fn a_position_does_not_outlast_a_recovery() {
    let cluster = start(3, 7);
    let mut survivor = cluster.world().buckets.clone();
    cost(&cluster, || commit(&cluster, 0..2, &[1, 2, 3]));
    survivor.values_mut().for_each(|state| state.apply_noop(Rebuild::after(2, 9).index, (1, 1)));
    cluster.world().buckets = survivor;
    cost(&cluster, || commit(&cluster, 2..5, &[2, 3]));
    assert_eq!(cluster.block_count(1), 5);
    pass_epochs(&cluster, 2);
    assert_eq!(cluster.block_count(1), 3);
}

#[test]
fn reserved_and_held_blobs_are_removed_only_after_their_release() {
    let cluster = start(1, 7);
    cost(&cluster, || commit(&cluster, 100..101, &[1]));
    let Outcome::Held(revision) = apply(&cluster, Command::Hold) else { panic!("no hold") };
    delete(&cluster, "100");
    let (_, Operation::Put { object, .. }) = cluster.run(cluster.upload(1, "k", b"data")).unwrap() else {
        panic!("no put")
    };
    cluster.restart(1);
    for _ in 0..4 {
        apply(&cluster, Command::RenewHold(revision));
        apply(&cluster, Command::Reserve(object.content.blobs()[0].id));
        pass_epochs(&cluster, 1);
    }
    assert_eq!(cluster.block_count(1), 2);
    apply(&cluster, Command::ReleaseHold(revision));
    pass_epochs(&cluster, 3);
    assert_eq!(cluster.block_count(1), 0);
}

#[test]
fn a_replicas_cache_serves_members_at_any_position() {
    let mut bucket = common::Bucket::new();
    (0..1500).for_each(|it| bucket.change(put(&it.to_string(), blob(it, 0), Condition::Always)).unwrap());
    let mut cache = bucket::BlobChanges::default();
    for first in [300, 900, 0, 1500] {
        let mut position = Some(Position { revision: first + 1, ..Position::default() });
        let mut nonces = Vec::new();
        while position.is_some() {
            let page = cache.page(&bucket.0, &ChangesSince { position, volumes: vec![2] }).unwrap();
            position = (page.next.revision < page.newest).then_some(page.next);
            nonces.extend(page.changes.unwrap().iter().map(|change| change.blob.nonce));
        }
        assert_eq!(nonces, Vec::from_iter((first..1500).step_by(3)));
    }
}

#[test]
fn idle_members_get_a_heartbeat_every_five_seconds() {
    let cluster = start(3, 7);
    cluster.pass(15_000);
    cluster.world().heartbeats = 0;
    cluster.pass(10_000);
    assert_eq!(cluster.world().heartbeats, 2 * 3 * 3);
    cluster.machine(3, |it| it.hangs = true);
    cluster.put(1, "k", b"data").unwrap();
    cluster.pass(600);
    assert!(cluster.files(1).volumes().is_suspected(3));
    cluster.machine(3, |it| it.hangs = false);
    cluster.pass(1_000);
    assert_eq!(cluster.block_count(3), 1);
}

#[test]
fn the_messages_keep_their_encodings() {
    fn check<T: Encode + Decode + Debug>(name: &str, samples: impl IntoIterator<Item = T>) {
        let form = Form::of(|sample| format!("{sample:?}"));
        encodings::check(&format!("tests/encodings/repair-{name}-level-7.txt"), &form, samples);
    }
    let mut bucket = common::Bucket::new();
    bucket.change(put("k", blob(3, 0), Condition::Always)).unwrap();
    let position = Some(Position { revision: 1, ..Position::default() });
    let queries = [
        Query::BlobChanges(ChangesSince { position, volumes: vec![2] }),
        Query::Uncommitted(vec![blob(4, 0).id]),
    ];
    check("answers", queries.clone().map(|query| bucket.query(query).unwrap()));
    check("queries", queries);
    check("requests", [Request::Status]);
}

mod long {
    #[test]
    fn a_round_costs_no_more_with_80_000_blobs_than_with_8_000() {
        let [few, many] = [8_000, 80_000].map(|blobs| super::cost_of_ten_puts(7, blobs));
        println!("{few} and {many} bytes");
        assert!(few > 0 && 10 * many <= 12 * few);
    }
}
