//! Tests how a member that hangs, is full or has a failing disk affects the others, and what the members
//! report about it.

use quorate_files::{Error, Health, Options};
use quorate_kv::{Command, DirectoryChange, GroupKind, Placement};

use crate::running::{Cluster, Machine, OPTIONS};

/// Returns a member's health as the status shows it.
pub fn health(cluster: &Cluster, of: u64) -> Health {
    let members = cluster.run(cluster.files(1).survey_members(Some(100)));
    members.into_iter().find(|(id, ..)| *id == of).and_then(|(.., health)| health).expect("it answers")
}

fn is_well(cluster: &Cluster, id: u64) -> bool {
    let health = health(cluster, id);
    health.is_counted && health.report.missing == 0
}

#[test]
fn a_member_or_a_disk_that_hangs_does_not_slow_uploads_down() {
    let faults: [fn(&mut Machine); 2] =
        [|machine| machine.hangs = true, |machine| machine.stalls_writes = true];
    for fault in faults {
        let cluster = Cluster::start(3, OPTIONS);
        let usual_ms = cluster.put(1, "k", b"data").expect("a put");
        cluster.machine(3, fault);
        cluster.put(1, "k", b"data").expect("a put");
        cluster.pass(1_000);
        // Run for longer than a call's timeout.
        for _ in 0..100 {
            assert!(cluster.put(2, "k", b"data").expect("a put") <= usual_ms);
            cluster.pass(300);
        }
    }
}

#[test]
fn a_member_that_has_hung_catches_up_at_once() {
    let cluster = Cluster::start(3, OPTIONS);
    cluster.machine(3, |machine| machine.hangs = true);
    cluster.pass(2_000);
    cluster.put(1, "k", b"two blks").expect("a put");
    cluster.machine(3, |machine| machine.hangs = false);
    assert!(!is_well(&cluster, 3));
    cluster.pass(1_500);
    assert!(cluster.block_count(3) == 2 && is_well(&cluster, 3));
    assert!(cluster.has_logged(1, "member m3 is connected but does not answer"));
}

#[test]
fn reads_do_not_wait_for_the_timeout_of_a_member_that_hangs() {
    for hanging in 1..=3 {
        let cluster = Cluster::start(5, OPTIONS);
        let directory = cluster.directory();
        let volumes = directory.of_kind(GroupKind::Volume);
        let placed = volumes.map(|(_, volume)| Placement { id: volume.id, replicas: vec![1, 2, 3] });
        cluster.commit(Command::Keyspace(DirectoryChange::Place(placed.collect())));
        cluster.pass(3_000);
        (0..8).for_each(|key| _ = cluster.put(1, &key.to_string(), b"data").expect("a put"));
        assert_eq!([4, 5].map(|id| cluster.block_count(id)), [0, 0], "so they must ask others");
        // The reads begin before any member suspects the hanging member.
        let readers = 4..=5;
        let mut downloads: Vec<_> = readers
            .flat_map(|at| (0..8).map(move |key| (at, key)))
            .map(|(at, key)| cluster.download(at, &key.to_string()))
            .collect();
        cluster.machine(hanging, |machine| machine.hangs = true);
        let begun_ms = cluster.world().now_ms;
        for download in &mut downloads {
            assert_eq!(cluster.run(download.next()), Ok(Some(b"data"[..].into())));
        }
        assert!(cluster.world().now_ms < begun_ms + 3_000, "m{hanging}");
    }
}

#[test]
fn uploads_go_on_while_a_majority_has_room() {
    let cluster = Cluster::start(3, OPTIONS);
    let put_after = |change: &dyn Fn()| {
        change();
        cluster.pass(4_000);
        cluster.put(1, "k", b"data").map(drop)
    };
    let set_full = |id, is_full| cluster.machine(id, |machine| machine.is_full = is_full);
    assert_eq!(put_after(&|| set_full(1, true)), Ok(()));
    assert_eq!(health(&cluster, 1).report.missing, 0, "it has not been told yet");
    assert!(!is_well(&cluster, 1));
    assert_eq!(put_after(&|| set_full(2, true)), Err(Error::Full));
    assert_eq!(put_after(&|| set_full(2, false)), Ok(()));
    assert!(cluster.has_logged(1, "the repair of blocks is held up: this member's disk is full"));
    assert_eq!(put_after(&|| cluster.kill(3)), Err(Error::Full));
}

#[test]
fn a_member_that_has_refused_blocks_is_never_well_until_it_has_them() {
    for level in [5, 6] {
        let cluster = Cluster::start(3, OPTIONS);
        cluster.world().level = level;
        cluster.machine(3, |machine| machine.fails_writes = true);
        for key in 0..10 {
            cluster.put(1, &key.to_string(), b"data").expect("a put");
            assert!(level == 5 || !is_well(&cluster, 3));
        }
        cluster.pass(1_000);
        assert_eq!(cluster.files(3).report().missing, 10);
        cluster.machine(3, |machine| machine.fails_writes = false);
        cluster.pass(2_000);
        assert_eq!((cluster.block_count(3), cluster.files(3).report().missing), (10, 0));
        assert!(
            cluster.has_logged(3, "repair begins") && cluster.has_logged(3, "repair ends: 10 blocks fetched")
        );
    }
}

#[test]
fn a_member_fetches_the_blocks_of_a_commit_that_takes_effect_after_its_hint() {
    let cluster = Cluster::start(3, Options { repair_ms: 600_000, ..OPTIONS });
    cluster.machine(3, |machine| machine.fails_writes = true);
    let (mut bucket, put) = cluster.run(cluster.upload(1, "late", b"data")).expect("an upload");
    cluster.pass(1_000);
    cluster.machine(3, |machine| machine.fails_writes = false);
    cluster.world().late_ms = Some(3_000);
    assert_eq!(cluster.run(bucket.change(put)).err(), Some(Error::OutcomeUnknown));
    cluster.pass(4_000);
    assert_eq!((cluster.block_count(3), is_well(&cluster, 3)), (0, false));
    cluster.pass(8_000);
    assert_eq!((cluster.block_count(3), is_well(&cluster, 3)), (1, true));
}

#[test]
fn a_bucket_that_does_not_answer_makes_the_count_unknown() {
    let cluster = Cluster::start(3, OPTIONS);
    assert!(is_well(&cluster, 2));
    let id = cluster.directory().last_id();
    cluster.world().silent.insert(id);
    cluster.pass(OPTIONS.repair_ms + 6_000);
    let said = health(&cluster, 2);
    assert_eq!((said.is_counted, said.silent_owners), (false, vec!["b".to_owned()]));
    assert!(cluster.has_logged(2, "these groups have no majority that answers: b"));
    cluster.pass(OPTIONS.repair_ms);
    assert!(!cluster.has_logged(2, "no longer held up"));
    cluster.world().silent.clear();
    cluster.pass(OPTIONS.repair_ms);
    assert!(is_well(&cluster, 2));
}

#[test]
fn a_scrub_counts_no_block_as_verified_that_it_could_not_read() {
    let cluster = Cluster::start(3, OPTIONS);
    cluster.put(1, "k", b"three blocks").expect("a put");
    cluster.machine(2, |machine| machine.fails_reads = true);
    cluster.run(cluster.files(1).scrub_all());
    let figures = [1, 2].map(|id| health(&cluster, id)).map(|it| (it.report.scrubbed, it.unreadable));
    assert_eq!(figures, [(3, 0), (0, 3)]);
    assert!(cluster.has_logged(2, "the scrub of all blocks ends: 0 sound, 0 damaged, 3 unreadable"));
}

#[test]
fn the_last_copy_is_read_again_after_an_error() {
    let cluster = Cluster::start(1, OPTIONS);
    cluster.put(1, "k", b"data").expect("a put");
    cluster.machine(1, |machine| machine.fails_reads = true);
    assert_eq!(cluster.get(1, "k"), Err(Error::Unreadable));
    cluster.machine(1, |machine| machine.fails_reads = false);
    assert_eq!(cluster.get(1, "k").as_deref(), Ok(&b"data"[..]));
}

/// The uploading member has not yet learned of the deletion, and the only replica that it can still ask is on
/// a member that hangs.
#[test]
fn a_deleted_bucket_is_not_sought_at_a_member_that_hangs() {
    let cluster = Cluster::start(4, OPTIONS);
    let stale = cluster.directory();
    let group = stale.get(&GroupKind::Bucket.name("b")).expect("a bucket");
    let outsider = (1..=4).find(|member| !group.is_held_by(*member)).expect("three replicas");
    let (mut bucket, put) = cluster.run(cluster.upload(outsider, "k", b"data")).expect("an upload");
    cluster.machine(group.replicas[0], |machine| machine.hangs = true);
    cluster.pass(2_000);
    cluster.commit(Command::Keyspace(DirectoryChange::Remove { id: group.id }));
    // The other replicas have ended, and refuse the command.
    cluster.world().silent.insert(group.id);
    cluster.pass(100);
    cluster.machine(outsider, |machine| machine.stale_directory = Some(stale.clone()));
    let begun = cluster.world().now_ms;
    assert_eq!(cluster.run(bucket.change(put)), Err(Error::NoSuchBucket));
    assert!(cluster.world().now_ms - begun < 500);
}

#[test]
fn a_suspected_replica_is_asked_at_once_if_another_refuses_and_the_directory_has_no_majority() {
    let cluster = Cluster::start(3, OPTIONS);
    let (mut bucket, put) = cluster.run(cluster.upload(1, "k", b"data")).expect("an upload");
    let set_hanging = |hangs| (2..=3).for_each(|id| cluster.machine(id, |machine| machine.hangs = hangs));
    set_hanging(true);
    cluster.pass(5_000);
    cluster.machine(1, |machine| machine.has_withdrawn = true);
    cluster.world().fails_directory = true;
    set_hanging(false);
    cluster.run(bucket.change(put)).expect("a commit");
}
