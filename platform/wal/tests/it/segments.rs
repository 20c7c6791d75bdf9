//! Tests that segments are prepared in advance, reused and removed, so that the log's size stays bounded.

use crate::common::*;
use quorate_wal::{Disk, MemoryDisk, Options, Wal, WalError};

fn segments(disk: &MemoryDisk) -> Vec<u64> {
    let number =
        |file: &String| u64::from_str_radix(file.strip_prefix("wal-")?.strip_suffix(".log")?, 16).ok();
    disk.list().unwrap().iter().filter_map(number).collect()
}

#[test]
fn purged_segments_are_reused() {
    let disk = MemoryDisk::new();
    let (mut wal, mut model) = open(&disk).unwrap();
    let mut largest = 0;
    for index in 1..=400u64 {
        let mut ops = vec![append(1, index..=index, 300)];
        if index % 20 == 0 {
            ops.push(purge(1, index - 5));
        }
        commit_both(&mut wal, &mut model, 1, &ops);
        if wal.wants_next() {
            let recycled = wal.metrics().segments_recycled;
            wal.prepare_next().unwrap();
            let newest = segments(&disk).pop().unwrap();
            let content = disk.content(&format!("wal-{newest:016x}.log")).unwrap();
            let used_again = wal.metrics().segments_recycled > recycled;
            assert_eq!(
                content.iter().any(|byte| *byte != 0),
                used_again,
                "old bytes in a segment used again"
            );
        }
        largest = largest.max(segments(&disk).len());
        assert_eq!(wal.size_bytes(), segments(&disk).len() as u64 * OPTIONS.segment_bytes);
    }
    let metrics = wal.metrics();
    // The number of segments stays bounded. At most 25 entries are unpurged, and about five entries fit into
    // a segment. In addition, one segment is prepared and one is spare.
    assert!(largest <= 9, "{largest}");
    assert!(metrics.segments_recycled > 10 && metrics.segments_removed > 10, "{metrics:?}");
    assert_eq!(metrics.segments_waited_for, 0, "each was ready in time");
    assert_eq!(metrics.commits, 400);
    drop(wal);
    assert_eq!(found(&disk).unwrap(), model);
}

#[test]
fn a_segment_stays_while_any_group_needs_it() {
    let disk = MemoryDisk::new();
    let (mut wal, mut model) = open(&disk).unwrap();
    commit_both(&mut wal, &mut model, 2, &[append(1, 1..=3, 10)]);
    for index in 1..=40 {
        commit_both(&mut wal, &mut model, 1, &[append(1, index..=index, 300)]);
    }
    commit_both(&mut wal, &mut model, 1, &[purge(1, 40)]);
    let held = wal.segment_count();
    assert!(held > 5, "group 2 still needs its entries in segment 1: {held}");
    commit_both(&mut wal, &mut model, 2, &[reset(4, 2)]);
    assert_eq!(wal.segment_count(), 1, "a reset frees it");
    wal.prepare_next().unwrap();
    assert_eq!(segments(&disk).len(), 3, "current, next and one spare");
    drop(wal);
    assert_eq!(found(&disk).unwrap(), model);
}

/// Returns a log in which the entries of group 1 span several segments and are all purged except for the
/// last. The first segment also holds entries of two idle groups.
fn pinned_by_idle_groups() -> (MemoryDisk, Wal<MemoryDisk>, Model) {
    let disk = MemoryDisk::new();
    let (mut wal, mut model) = open(&disk).unwrap();
    for (group, op) in [
        (2, promise(1)),
        (2, append(1, 1..=5, 10)),
        (2, append(2, 4..=6, 10)),
        (2, purge(1, 2)),
        (PUT, put(1, [1, 2, 5, 9], 10)),
        (PUT, put(2, [2, 7], 10)),
    ] {
        commit_both(&mut wal, &mut model, group, &[op]);
    }
    for index in 1..=40 {
        commit_both(&mut wal, &mut model, 1, &[append(3, index..=index, 300)]);
    }
    commit_both(&mut wal, &mut model, 1, &[purge(3, 39)]);
    (disk, wal, model)
}

#[test]
fn rewriting_an_idle_group_frees_old_segments() {
    let (disk, mut wal, model) = pinned_by_idle_groups();
    let before = wal.segment_count();
    assert!(before > 5, "{before}");
    assert_eq!(wal.groups_pinning(2), [2, PUT].into());
    wal.rewrite(2, model[&2].entries.clone()).unwrap();
    assert_eq!((wal.segment_count(), wal.groups_pinning(2)), (before, [PUT].into()));
    wal.rewrite(PUT, model[&PUT].entries.clone()).unwrap();
    assert!(wal.segment_count() <= 2 && wal.groups_pinning(2).is_empty(), "{}", wal.segment_count());
    wal.prepare_next().unwrap();
    assert!(segments(&disk)[0] > 3, "the first segments are gone: {:?}", segments(&disk));
    drop(wal);
    let (wal, found) = open(&disk).unwrap();
    assert_eq!((found, wal.missing()), (model, &[][..]));
    assert!(wal.segment_count() <= 2, "they stay free: {}", wal.segment_count());
}

#[test]
fn only_a_complete_log_can_be_rewritten() {
    let (_, mut wal, model) = pinned_by_idle_groups();
    let entries = &model[&2].entries;
    let mut other = entries.clone();
    other[1] = entries[0].clone();
    for wrong in [&entries[1..], &entries[..2], &[], &other, &model[&1].entries] {
        let refused = wal.rewrite(2, wrong.to_vec()).unwrap_err();
        assert!(matches!(refused, WalError::Refused { group: 2, .. }), "{refused}");
    }
    wal.rewrite(3, Vec::new()).unwrap();
    assert!(wal.is_idle());
}

#[test]
fn start_over_affects_one_group_only() {
    let (disk, mut wal, mut model) = pinned_by_idle_groups();
    let told = wal.start_over(2).unwrap();
    assert_eq!((told.promised, told.held), (model[&2].promised, model[&2].held));
    model.insert(2, told);
    drop(wal);
    assert_eq!(found(&disk).unwrap(), model);
}

#[test]
fn promises_and_bases_survive_the_removal_of_segments() {
    let disk = MemoryDisk::new();
    let (mut wal, mut model) = open(&disk).unwrap();
    let setup = [(7, vec![promise(3)]), (8, vec![promise(4), reset(2, 100)])];
    for (group, ops) in setup {
        append_both(&mut wal, &mut model, group, &ops);
    }
    for index in 1..=60 {
        commit_both(&mut wal, &mut model, 1, &[append(1, index..=index, 300), purge(1, index)]);
        wal.prepare_next().unwrap();
    }
    drop(wal);
    assert!(segments(&disk)[0] > 5, "the segments with those frames are gone: {:?}", segments(&disk));
    assert_eq!(found(&disk).unwrap(), model);
}

#[test]
fn a_frame_longer_than_a_segment_gets_one_of_its_own() {
    let disk = MemoryDisk::new();
    let (mut wal, mut model) = open(&disk).unwrap();
    for (index, bytes) in [(1, 10), (2, 50_000), (3, 10), (4, 9_000), (5, 9_000)] {
        let op = append(1, index..=index, bytes);
        if index == 4 {
            wal.prepare_next().unwrap();
        }
        commit_both(&mut wal, &mut model, 1, &[op]);
        wal.seal().unwrap();
    }
    let files = disk.sizes().into_iter().filter(|(file, _)| file.starts_with("wal"));
    assert_eq!(wal.size_bytes(), files.map(|(_, size)| size).sum::<u64>());
    drop(wal);
    assert_eq!(found(&disk).unwrap(), model);
    let (mut wal, _) = open(&disk).unwrap();
    commit(&mut wal, 1, &[purge(1, 5)]);
    wal.prepare_next().unwrap();
    assert!(
        wal.size_bytes() < 30_000,
        "segments of unusual length are removed, not kept: {}",
        wal.size_bytes()
    );
}

#[test]
fn the_segment_length_can_change() {
    let (disk, mut models) = small_log(3, true);
    for (step, segment_bytes) in [8192, 1, 5000].into_iter().enumerate() {
        let options = Options { segment_bytes, spares: 0 };
        let (mut wal, found) = Wal::open(disk.clone(), options, &identity()).unwrap();
        assert_eq!(found, models[3 + 10 * step]);
        for _ in 0..10 {
            let index = models.len() as u64;
            let op = append(1, index..=index, 700);
            let mut model = models[models.len() - 1].clone();
            commit_both(&mut wal, &mut model, 1, &[op]);
            models.push(model);
        }
    }
    assert_eq!(found(&disk).unwrap(), models[33]);
}

#[test]
fn a_commit_is_one_write_and_one_sync() {
    use quorate_wal::{Injection, Operation};
    use std::sync::{Arc, Mutex};
    let disk = MemoryDisk::new();
    let (mut wal, _) = Wal::open(disk.clone(), Options::default(), &identity()).unwrap();
    let seen = Arc::new(Mutex::new(Vec::new()));
    let log = seen.clone();
    disk.set_hook(move |operation, _, _| {
        log.lock().unwrap().push(operation);
        Injection::Pass
    });
    for group in 0..100 {
        wal.append(group, &[promise(1), append(1, 1..=3, 5000)]).unwrap();
    }
    assert!(seen.lock().unwrap().is_empty(), "appending touches nothing");
    wal.commit().unwrap();
    wal.commit().unwrap();
    wal.seal().unwrap();
    wal.seal().unwrap();
    assert_eq!(*seen.lock().unwrap(), [Operation::Write, Operation::Sync, Operation::Write]);
    let metrics = wal.metrics();
    assert_eq!((metrics.commits, metrics.seals), (1, 1));
    seen.lock().unwrap().clear();
    wal.prepare_next().unwrap();
    wal.prepare_next().unwrap();
    use Operation::{Allocate, Create, Open, Rename, Sync, SyncDir};
    assert_eq!(*seen.lock().unwrap(), [Create, Allocate, Sync, Rename, SyncDir, Open]);
    assert!(metrics.written_bytes > metrics.payload_bytes && metrics.payload_bytes > 1_500_000);
}

#[test]
fn an_unused_segment_is_removed_at_open() {
    let (disk, models) = small_log(2, true);
    let (wal, _) = open(&disk).unwrap();
    wal.prepare_next().unwrap();
    drop(wal);
    disk.create("wal-next.tmp").unwrap();
    disk.create("superblock.tmp").unwrap();
    assert_eq!(disk.list().unwrap().len(), 6);
    assert_eq!(found(&disk).unwrap(), models[2]);
    assert_eq!(disk.list().unwrap(), ["superblock-a", "superblock-b", FIRST]);
}
