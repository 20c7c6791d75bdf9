//! Nothing is deleted or given up on an absence that was not proven.

use quorate_files::{Error, Options};
use quorate_kv::{Command, DirectoryChange, ErasureChange, Placement};

use crate::running::{Cluster, OPTIONS};

const DATA: &[u8] = b"two blks";

/// Longer than a new replica waits for an owner's list, and than the pause between rounds of repair.
const PATIENCE_MS: u64 = 60_000;

/// Member 1 leads the first group, so it stays up.
const STOPPED: u64 = 4;

fn change(cluster: &Cluster, change: DirectoryChange) {
    cluster.commit(Command::Keyspace(change));
}

/// Returns the volume that ought to have the blocks.
fn volume(cluster: &Cluster) -> u32 {
    let directory = cluster.directory();
    let (_, plain) = directory.plain_volumes().next().expect("a volume");
    directory.target_volume(plain.id).expect("a volume of the code")
}

fn place(cluster: &Cluster, id: u32, replicas: &[u64]) {
    change(cluster, DirectoryChange::Place(vec![Placement { id, replicas: replicas.into() }]));
    cluster.pass(PATIENCE_MS);
}

/// Starts seven members. The object `k` has copies on 2 to 4, or its fragments are on 2 to 5.
fn start(is_coded: bool) -> Cluster {
    let cluster = Cluster::start(7, Options { volumes: 1, ..OPTIONS });
    cluster.commit(Command::Level(7));
    cluster.world().level = 7;
    place(&cluster, volume(&cluster), if is_coded { &[1, 2, 3] } else { &[2, 3, 4] });
    cluster.put(1, "k", DATA).expect("a put");
    if is_coded {
        let sources = vec![Placement { id: volume(&cluster), replicas: vec![2, 3, 4, 5] }];
        let code = "2+2".parse().expect("a code");
        change(&cluster, DirectoryChange::Erasure(ErasureChange::Code(Some(code))));
        change(&cluster, DirectoryChange::Erasure(ErasureChange::Add { code, sources }));
        cluster.pass(2_000);
        cluster.run(cluster.files(1).volumes().convert_everywhere());
        assert_eq!([1, 2, 5].map(|id| cluster.block_count(id)), [0, 2, 2]);
    }
    cluster
}

/// Returns the holders after member 6 has replaced [`STOPPED`].
fn replaced(is_coded: bool) -> &'static [u64] {
    if is_coded { &[2, 3, 5, 6] } else { &[2, 3, 6] }
}

fn silence_bucket(cluster: &Cluster) {
    let id = cluster.directory().get("bucket/b").expect("the bucket").id;
    cluster.world().silent.insert(id);
}

fn lose_folders(cluster: &Cluster, members: &[u64]) {
    for member in members {
        cluster.machine(*member, |machine| machine.blocks.clear());
        cluster.restart(*member);
    }
}

fn is_on_record(cluster: &Cluster) -> bool {
    cluster.directory().volume(volume(cluster)).expect("a volume").is_held_by(STOPPED)
}

fn without_copy(cluster: &Cluster) -> Option<u64> {
    cluster.run(cluster.files(1).secure_blocks_of(STOPPED)).expect("a verdict").blocks_without_copy
}

fn check_stopped_holder_stays(is_coded: bool) {
    let cluster = start(is_coded);
    silence_bucket(&cluster);
    cluster.kill(STOPPED);
    lose_folders(&cluster, &[2, 3]);
    place(&cluster, volume(&cluster), replaced(is_coded));
    assert!(is_on_record(&cluster));
    assert_eq!(without_copy(&cluster), None);

    cluster.world().silent.clear();
    cluster.pass(PATIENCE_MS);
    assert!(is_on_record(&cluster));
    assert_eq!(without_copy(&cluster), Some(2));

    cluster.restart(STOPPED);
    cluster.pass(2 * PATIENCE_MS);
    assert!(!is_on_record(&cluster));
    cluster.kill(STOPPED);
    assert_eq!(without_copy(&cluster), Some(0));
    assert_eq!(cluster.get(1, "k").as_deref(), Ok(DATA));
}

#[test]
fn a_stopped_holder_of_the_last_copies_stays_on_record() {
    check_stopped_holder_stays(false);
}

#[test]
fn a_stopped_holder_of_needed_fragments_stays_on_record() {
    check_stopped_holder_stays(true);
}

#[test]
fn a_move_that_waits_for_a_stopped_holder_restores_the_redundancy_meanwhile() {
    for is_coded in [false, true] {
        let cluster = start(is_coded);
        silence_bucket(&cluster);
        cluster.kill(STOPPED);
        place(&cluster, volume(&cluster), replaced(is_coded));
        assert!(is_on_record(&cluster) && cluster.block_count(6) == 2);
        cluster.world().silent.clear();
        cluster.pass(PATIENCE_MS);
        assert!(!is_on_record(&cluster));
    }
}

#[test]
fn a_move_without_a_new_replica_keeps_a_stopped_holder_while_an_owner_is_silent() {
    let cluster = start(false);
    silence_bucket(&cluster);
    cluster.kill(STOPPED);
    lose_folders(&cluster, &[2, 3]);
    place(&cluster, volume(&cluster), &[2, 3]);
    assert!(is_on_record(&cluster));
    cluster.restart(STOPPED);
    cluster.pass(2 * PATIENCE_MS);
    assert!(!is_on_record(&cluster) && cluster.block_count(2) == 2);
}

#[test]
fn a_holder_with_unreadable_packs_is_not_taken_for_empty() {
    let cluster = start(false);
    silence_bucket(&cluster);
    lose_folders(&cluster, &[2, 3, STOPPED]);
    cluster.machine(STOPPED, |machine| machine.has_unlisted = true);
    place(&cluster, volume(&cluster), replaced(false));
    assert!(is_on_record(&cluster));
}

#[test]
fn a_removal_counts_the_blocks_of_volumes_that_have_moved_away() {
    let cluster = start(false);
    cluster.kill(STOPPED);
    place(&cluster, volume(&cluster), replaced(false));
    assert!(!is_on_record(&cluster));
    lose_folders(&cluster, replaced(false));
    assert_eq!(without_copy(&cluster), Some(2));
}

#[test]
fn the_reports_of_complete_members_replace_a_count_that_takes_too_long() {
    for is_coded in [false, true] {
        let cluster = start(is_coded);
        cluster.world().query_ms = 2_000;
        cluster.kill(STOPPED);
        cluster.pass(PATIENCE_MS);
        assert_eq!(without_copy(&cluster), Some(0));
        lose_folders(&cluster, &[2, 3]);
        cluster.pass(PATIENCE_MS);
        assert_eq!(without_copy(&cluster), None);
    }
}

#[test]
fn a_retired_volume_stays_while_an_owner_is_silent() {
    let cluster = start(true);
    let coded = volume(&cluster);
    cluster.kill(STOPPED);
    cluster.kill(5);
    place(&cluster, coded, &[2, 3, 6, 7]);
    silence_bucket(&cluster);
    lose_folders(&cluster, &[2, 3, 6, 7]);
    change(&cluster, DirectoryChange::Erasure(ErasureChange::Code(None)));
    cluster.pass(2 * PATIENCE_MS);
    assert!(cluster.directory().volume(coded).is_some());

    cluster.world().silent.clear();
    [STOPPED, 5].into_iter().for_each(|member| cluster.restart(member));
    cluster.pass(PATIENCE_MS);
    assert_eq!(cluster.get(1, "k").as_deref(), Ok(DATA));
}

fn losses(cluster: &Cluster, given_up: &[u64]) -> Result<usize, Error> {
    let mut bucket = cluster.run(cluster.files(1).bucket("b")).expect("a bucket");
    cluster.run(bucket.losses(Default::default(), None, given_up)).map(|losses| losses.versions.len())
}

#[test]
fn an_object_is_not_called_lost_while_a_disk_cannot_be_read() {
    let cluster = start(false);
    lose_folders(&cluster, &[2, 3, 4]);
    cluster.machine(4, |machine| machine.disk_failure = Some("some packs cannot be read".into()));
    assert_eq!(losses(&cluster, &[]), Err(Error::IndexDamaged));
    cluster.machine(4, |machine| machine.disk_failure = None);
    assert_eq!(losses(&cluster, &[]), Ok(1));
}

#[test]
fn an_object_is_not_called_lost_while_a_member_is_down_unless_that_is_given_up() {
    for is_coded in [false, true] {
        let cluster = start(is_coded);
        cluster.kill(STOPPED);
        assert_eq!(losses(&cluster, &[]), Ok(0));
        cluster.restart(STOPPED);
        cluster.kill(2);
        cluster.kill(STOPPED);
        lose_folders(&cluster, &[3]);
        assert_eq!(losses(&cluster, &[]), Err(Error::IndexDamaged));
        assert_eq!(losses(&cluster, &[2]), Err(Error::IndexDamaged));
        assert_eq!(losses(&cluster, &[2, STOPPED]), Ok(1));
    }
}

#[test]
fn an_object_is_not_called_lost_while_reads_of_its_blocks_fail() {
    let cluster = start(false);
    [2, 3, 4].into_iter().for_each(|member| cluster.machine(member, |machine| machine.fails_reads = true));
    assert!(cluster.get(1, "k").is_err());
    assert_eq!(losses(&cluster, &[]), Err(Error::IndexDamaged));
}

#[test]
fn an_object_is_not_called_lost_by_a_member_that_has_missed_its_conversion() {
    let cluster = start(true);
    let without_code = start(false).directory();
    cluster.machine(1, |machine| machine.stale_directory = Some(without_code));
    cluster.world().fails_directory = true;
    assert_eq!(cluster.get(1, "k"), Err(Error::Unreadable));
    assert_eq!(losses(&cluster, &[]), Err(Error::Unavailable));
    cluster.world().fails_directory = false;
    assert_eq!(losses(&cluster, &[]), Ok(0));
}
