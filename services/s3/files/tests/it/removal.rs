//! Removing a member never loses the last copy of a block.

use quorate_files::{Error, Removal};
use quorate_kv::{Command, DirectoryChange, GroupKind, MemberChange, Placement};

use crate::running::{Cluster, OPTIONS};

fn remove(cluster: &Cluster, by: u64, id: u64) -> Result<Removal, Error> {
    let removal = cluster.run(cluster.files(by).secure_blocks_of(id))?;
    cluster.commit(Command::Member(MemberChange::Remove { id, strict: false }));
    cluster.kill(id);
    Ok(removal)
}

/// Creates three members and the object `k`. Member 3 cannot write to its disk, so it lacks both blocks of
/// `k`.
fn degraded() -> Cluster {
    let cluster = Cluster::start(3, OPTIONS);
    cluster.machine(3, |machine| machine.fails_writes = true);
    cluster.put(1, "k", b"two blks").expect("a put");
    cluster
}

#[test]
fn a_member_stays_until_the_others_have_its_blocks() {
    for level in [5, 6] {
        let cluster = degraded();
        cluster.world().level = level;
        assert_eq!(remove(&cluster, 2, 1), Err(Error::Unconfirmed));
        cluster.put(1, "other", b"data").expect("it takes blocks again");
        cluster.machine(3, |machine| machine.fails_writes = false);
        assert!(remove(&cluster, 2, 1).is_ok() && remove(&cluster, 3, 2).is_ok());
        assert_eq!(cluster.get(3, "k").as_deref(), Ok(&b"two blks"[..]));
    }
}

#[test]
fn a_member_stays_while_packs_that_it_could_not_load_may_have_the_last_copy() {
    for level in [5, 6] {
        let cluster = degraded();
        cluster.world().level = level;
        cluster.machine(2, |machine| machine.blocks.clear());
        cluster.machine(1, |machine| (machine.blocks, machine.has_unlisted) = (Default::default(), true));
        assert_eq!(remove(&cluster, 2, 1), Err(Error::Unconfirmed), "at level {level}");
    }
}

/// Creates two members and the object `k`. Member 2 has damaged copies of its blocks, but has not noticed.
fn damaged_unnoticed() -> Cluster {
    let cluster = Cluster::start(2, OPTIONS);
    cluster.put(1, "k", b"two blks").expect("a put");
    cluster.machine(2, |machine| machine.damaged = machine.blocks.keys().copied().collect());
    cluster
}

#[test]
fn a_member_stays_until_the_last_replica_has_sound_copies() {
    for level in [5, 6] {
        let cluster = damaged_unnoticed();
        cluster.world().level = level;
        assert_eq!(remove(&cluster, 2, 1), Err(Error::Unconfirmed), "at level {level}");
        cluster.pass(1_000);
        assert!(remove(&cluster, 2, 1).is_ok(), "at level {level}");
        assert_eq!(cluster.get(2, "k").as_deref(), Ok(&b"two blks"[..]));
    }
}

#[test]
fn a_drain_removes_no_block_until_the_last_replica_has_a_sound_copy() {
    let cluster = damaged_unnoticed();
    let directory = cluster.directory();
    let volumes = directory.of_kind(GroupKind::Volume);
    let placed = volumes.map(|(_, volume)| Placement { id: volume.id, replicas: vec![2] });
    cluster.commit(Command::Keyspace(DirectoryChange::Place(placed.collect())));
    cluster.pass(30_000);
    assert_eq!(cluster.block_count(1), 0);
    assert_eq!(cluster.get(2, "k").as_deref(), Ok(&b"two blks"[..]));
}

#[test]
fn blocks_that_are_not_committed_yet_are_secured_too() {
    let cluster = Cluster::start(3, OPTIONS);
    cluster.machine(3, |machine| machine.fails_writes = true);
    let (mut bucket, put) = cluster.run(cluster.upload(3, "k", b"data")).expect("an upload");
    cluster.machine(3, |machine| machine.fails_writes = false);
    assert!(remove(&cluster, 3, 1).is_ok() && remove(&cluster, 3, 2).is_ok());
    cluster.run(bucket.change(put)).expect("a commit");
    assert_eq!(cluster.get(3, "k").as_deref(), Ok(&b"data"[..]));
}

#[test]
fn two_members_that_leave_together_do_not_rely_on_each_other() {
    let cluster = Cluster::start(3, OPTIONS);
    cluster.put(1, "k", b"data").expect("a put");
    let first = cluster.run(cluster.files(3).secure_blocks_of(1)).expect("the others have its block");
    assert_eq!(remove(&cluster, 3, 2), Err(Error::Unconfirmed));
    assert!(!cluster.files(1).health().is_counted);
    cluster.put(1, "later", b"data").expect("a put");
    assert_eq!(cluster.block_count(1), 1, "it takes no blocks that would leave with it");
    cluster.files(3).cancel_removal(first);
    assert!(remove(&cluster, 3, 2).is_ok());
}

#[test]
fn the_removal_of_a_dead_member_counts_what_has_no_copy() {
    let cluster = degraded();
    cluster.kill(1);
    assert_eq!(remove(&cluster, 3, 1).map(|it| it.blocks_without_copy), Ok(Some(0)));
    cluster.machine(2, |machine| machine.hangs = true);
    cluster.pass(2_000);
    assert_eq!(remove(&cluster, 3, 2), Err(Error::Unconfirmed), "it may only be slow");
    assert_eq!(remove(&cluster, 3, 2).map(|it| it.blocks_without_copy), Ok(Some(2)));
}

#[test]
fn what_cannot_be_counted_is_not_called_zero() {
    let cluster = degraded();
    let id = cluster.directory().last_id();
    cluster.world().silent.insert(id);
    cluster.kill(1);
    assert_eq!(remove(&cluster, 2, 1).map(|it| it.blocks_without_copy), Ok(None));
}
