//! Sectors that the device cannot read are handled like other damage.

use crate::common::*;
use quorate_protocol::LogId;
use quorate_wal::{Injection, MemoryDisk, Operation, Wal, WalError};
use std::collections::BTreeMap;

/// Returns a log over several segments, and its content.
fn log(sealed: bool) -> (MemoryDisk, Model) {
    let disk = MemoryDisk::new();
    let (mut wal, mut model) = open(&disk).unwrap();
    for index in 1..=14 {
        commit_both(&mut wal, &mut model, 1, &[append(1, index..=index, 280), promise(index)]);
    }
    assert_eq!((wal.position().segment, wal.position().offset), (3, 1536));
    if sealed {
        wal.seal().unwrap();
    }
    (disk, model)
}

#[test]
fn any_unreadable_sector_of_a_sealed_log_is_read_around() {
    let (disk, model) = log(true);

    let (mut whole, mut less) = (0, 0);
    for (file, size) in disk.sizes() {
        for offset in (0..size).step_by(512) {
            let copy = disk.duplicate();
            assert!(copy.spoil(&file, offset..offset + 1));
            let at = format!("{file} {offset}");
            let (wal, found) = match open(&copy) {
                Ok(opened) => opened,
                // The unreadable sector is the one after the last frame. Recovery cannot tell whether it held
                // a seal or another frame, so it refuses the log.
                Err(WalError::Damaged { why, .. }) => {
                    assert_eq!((offset, file.contains('3')), (1536, true), "{why} {at}");
                    assert_eq!(why, "the device cannot read what the log ends with");
                    continue;
                }
                Err(error) => panic!("{error} {at}"),
            };
            assert_eq!(
                wal.damage().iter().any(|damage| damage.why.contains("the device cannot read it")),
                !wal.damage().is_empty() && file.contains("wal"),
                "{at}"
            );
            match repair(&copy, (wal, found), &model, &at) {
                Completeness::Whole => whole += 1,
                Completeness::Less => less += 1,
            }
        }
    }
    assert!(whole >= 5 && less > 10, "{whole} {less}");
}

#[test]
fn an_unreadable_end_without_a_seal_is_refused() {
    let (disk, model) = log(false);
    let copy = disk.duplicate();
    assert_eq!(found(&copy).unwrap(), model);
    let (last, _) = disk.sizes().pop().unwrap();
    assert!(disk.spoil(&last, 4095..4096));
    let error = found(&disk).unwrap_err().to_string();
    assert!(error.contains("the device cannot read what the log ends with"), "{error}");
    assert!(error.contains("--replace-lost-disk"), "{error}");
}

#[test]
fn a_transient_error_is_no_damage() {
    let (disk, model) = log(true);
    for nth in 0..9 {
        disk.strike(Operation::Read, nth, Injection::IoError);
        match open(&disk) {
            Ok((wal, found)) => {
                assert_eq!(found, model);
                assert!(wal.damage().iter().all(|damage| damage.file.contains("superblock")));
            }
            Err(error) => assert!(matches!(error, WalError::Io { .. }), "{error}"),
        }
        disk.clear_hook();
    }
}

#[test]
fn entries_in_the_state_machine_are_not_missing() {
    let (disk, model) = log(true);
    // Damage the frame of entry 4, at offset 2048 of the first segment.
    assert!(disk.flip(FIRST, 2048 + 200, 0));
    let held = model[&1].held;
    for applied in 0..=16u64 {
        let copy = disk.duplicate();
        let at = |wal: &Wal<MemoryDisk>| wal.missing().first().map(|missing| missing.first.0);
        let states = BTreeMap::from([(1, if applied == 0 { LogId::default() } else { id(1, applied) })]);
        let (wal, found) = Wal::open_at(copy.clone(), OPTIONS, &identity(), &states).unwrap();
        let lost = at(&wal);
        drop(wal);
        let entries = &found[&1].entries;
        assert_eq!((found[&1].promised, wal_damage(&copy)), (model[&1].promised, 1));
        match lost {
            Some(first) => {
                assert!(applied < first, "{applied} {first}");
                assert_eq!(entries[..], model[&1].entries[..first as usize - 1]);
            }
            None => {
                assert!(applied >= 3, "{applied}");
                assert_eq!(entries[..], model[&1].entries[(applied as usize).min(14)..]);
                assert_eq!(found[&1].base, id(1, applied));
                // The next start must return the same entries, even without being told the applied index.
                assert_eq!(crate::common::found(&copy).unwrap()[&1].entries, *entries);
            }
        }
        assert_eq!(found[&1].held, if applied > 14 { id(1, applied) } else { held });
        // The recovered log must accept the entry that follows its last one.
        let (mut wal, found) = open(&copy).unwrap();
        let next = found[&1].base.index.0 + found[&1].entries.len() as u64 + 1;
        commit(&mut wal, 1, &[append(2, next..=next, 10)]);
        drop(wal);
        assert_eq!(crate::common::found(&copy).unwrap()[&1].held, id(2, next));
    }
}

/// Opens a copy of the log on `disk`, and returns the number of damaged places that it reports.
fn wal_damage(disk: &MemoryDisk) -> usize {
    open(&disk.duplicate()).unwrap().0.damage().len()
}

#[test]
fn the_only_copy_is_left_as_it_is_while_entries_cannot_be_read() {
    let (disk, _) = log(true);
    let open_only = |applied| {
        let states = BTreeMap::from([(1, id(1, applied))]);
        Wal::open_copy(disk.clone(), OPTIONS, &identity(), &states, true).map(drop)
    };
    let contents = || Vec::from_iter(disk.sizes().iter().map(|(file, _)| disk.content(file)));
    assert!(disk.spoil(FIRST, 2048..2049));
    let (before, refusal) = (contents(), open_only(1).unwrap_err());
    assert!(matches!(refusal, WalError::Unreadable { offset: 2048, .. }), "{refusal}");
    assert!(contents() == before);
    open_only(14).unwrap();
}

#[test]
fn the_only_copy_is_refused_if_damage_has_cost_entries() {
    let (disk, _) = log(true);
    let open_only = |applied| {
        let states = BTreeMap::from([(1, id(1, applied))]);
        Wal::open_copy(disk.duplicate(), OPTIONS, &identity(), &states, true).map(drop)
    };
    assert!(disk.flip(FIRST, 2048, 0));
    let refusal = open_only(1).unwrap_err();
    assert!(matches!(refusal, WalError::Unreadable { offset: 2048, .. }), "{refusal}");
    open_only(14).unwrap();
}
