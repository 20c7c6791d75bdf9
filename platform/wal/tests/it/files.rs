//! Tests recovery when a segment or superblock is missing, renamed, truncated, damaged or from another log,
//! and when the start frame of a segment is lost.

use crate::common::*;
use quorate_golden::encodings::{self, Form, variant};
use quorate_wal::{Disk, DiskFile, Identity, Injection, MemoryDisk, Operation, Wal, WalError};

#[test]
fn a_missing_segment_is_a_gap_unless_it_is_the_newest() {
    let (disk, _, model) = long_log();
    assert_eq!(disk.list().unwrap().len(), 6, "{disk:?}");
    for number in 1..4 {
        let copy = disk.duplicate();
        let file = format!("wal-{number:016x}.log");
        copy.remove(&file).unwrap();
        let (mut wal, found) = open(&copy).unwrap();
        let told = wal.damage().iter().any(|damage| {
            damage.to_string().contains(&format!("{file} is damaged at byte 0: the file is missing"))
        });
        assert_eq!(told, number > 1, "{:?}", wal.damage());
        assert!(!wal.missing().is_empty());
        assert_eq!(found[&1].held, model[&1].held);
        refill(&mut wal, &found, &model);
        drop(wal);
        assert_eq!(crate::common::found(&copy).unwrap(), model);
    }
    let copy = disk.duplicate();
    copy.remove("wal-0000000000000004.log").unwrap();
    let (file, _, _, why) = refused(&copy);
    assert_eq!(
        (file.as_str(), why.as_str()),
        ("memory/wal-0000000000000004.log", "the file is missing, although the log reaches to segment 4")
    );
    (1..=3).for_each(|number| copy.remove(&format!("wal-{number:016x}.log")).unwrap());
    assert_eq!(refused(&copy).3, why);
    assert_eq!(found(&disk).unwrap(), model);
}

#[test]
fn a_renamed_segment_counts_as_missing() {
    let (disk, _, model) = long_log();
    disk.rename(SECOND, "swap").unwrap();
    disk.rename("wal-0000000000000003.log", SECOND).unwrap();
    disk.rename("swap", "wal-0000000000000003.log").unwrap();
    assert_eq!(around(&disk, &model).1, Completeness::Less);
}

#[test]
fn a_truncated_segment_is_read_if_later_frames_exist() {
    let (disk, _, model) = long_log();
    found(&disk).unwrap();
    for number in 1..=4 {
        let copy = disk.duplicate();
        let file = format!("wal-{number:016x}.log");
        let bytes = copy.content(&file).unwrap()[..1536].to_vec();
        copy.create(&file).unwrap().write_at(&[bytes.into()], 0).unwrap();
        if number < 4 {
            let (said, outcome) = around(&copy, &model);
            assert!(said.contains("the file has 1536 bytes and should have 4096"), "{said}");
            assert_eq!(outcome, Completeness::Less);
        } else {
            assert_eq!(refused(&copy).3, "the file has 1536 bytes and should have 4096");
        }
    }
}

#[test]
fn another_nodes_segment_is_refused() {
    let (disk, _) = small_log(3, true);
    let other = MemoryDisk::new();
    let (mut wal, _) = Wal::open(other.clone(), OPTIONS, &Identity { node: 4, ..identity() }).unwrap();
    commit(&mut wal, 1, &[append(1, 1..=3, 40)]);
    let content = bytes::Bytes::from(other.content(FIRST).unwrap());
    disk.open(FIRST).unwrap().write_at(&[content], 0).unwrap();
    let why = refused(&disk).3;
    assert!(why.contains("start frame"), "{why}");
}

/// Returns a log that has just switched to segment 2. The power has failed before the first frame with
/// operations was written to that segment.
fn just_begun() -> (MemoryDisk, Model) {
    let disk = MemoryDisk::new();
    let (mut wal, mut model) = open(&disk).unwrap();
    commit_both(&mut wal, &mut model, 1, &[promise(5), append(1, 1..=1, 2000)]);
    wal.append(1, &[append(1, 2..=2, 2000)]).unwrap();
    disk.set_hook(|operation, file, offset| match (operation, file, offset) {
        (Operation::Write, SECOND, 512..) => Injection::Halt,
        _ => Injection::Pass,
    });
    wal.commit().unwrap_err();
    drop(wal);
    disk.clear_hook();
    disk.crash(|n| n - 1);
    (disk, model)
}

#[test]
fn a_lost_start_frame_of_an_empty_last_segment_is_damage() {
    let (disk, model) = just_begun();
    let (once, twice) = (disk.duplicate(), disk.duplicate());
    assert_eq!(around(&disk, &model), (String::new(), Completeness::Whole));
    // Damage only the segment's start frame. Nothing is lost, because the seal after it repeats that frame's
    // summary of the groups' state.
    assert!(once.flip(SECOND, 20, 1));
    let (said, outcome) = around(&once, &model);
    assert_eq!(outcome, Completeness::Whole);
    assert_eq!(
        said,
        "memory/wal-0000000000000002.log is damaged at byte 0 (frame 3): there is no valid start frame"
    );
    assert!(twice.flip(SECOND, 20, 1) && twice.flip(SECOND, 532, 1));
    let (file, offset, _, why) = refused(&twice);
    assert_eq!((file.as_str(), offset), ("memory/wal-0000000000000002.log", 0), "{why}");
}

/// Regression test (Raft, seed 615327): a segment file was emptied, and the superblock copy that referred to
/// it was lost. Recovery then treated the segment as unused. But a segment file is never created empty, so an
/// empty file must count as damage.
#[test]
fn an_emptied_segment_is_damage() {
    let (disk, model) = just_begun();
    assert!(disk.flip("superblock-b", 33, 0));
    assert_eq!(around(&disk.duplicate(), &model).1, Completeness::Whole);
    for bytes in [0, 1, 60] {
        let copy = disk.duplicate();
        let left = copy.content(SECOND).unwrap()[..bytes].to_vec();
        copy.create(SECOND).unwrap().write_at(&[left.into()], 0).unwrap();
        let (file, _, _, why) = refused(&copy);
        assert_eq!(file, "memory/wal-0000000000000002.log");
        assert_eq!(why, "nothing in it can be read, although the log reaches to segment 2");
    }
}

#[test]
fn one_superblock_copy_is_sufficient() {
    let (disk, models) = small_log(3, true);
    for file in ["superblock-a", "superblock-b"] {
        let copy = disk.duplicate();
        assert!(copy.flip(file, 33, 0));
        assert_eq!(found(&copy).unwrap(), models[3]);
        let other = if file == "superblock-a" { "superblock-b" } else { "superblock-a" };
        assert!(copy.flip(other, 33, 0));
        assert_eq!(found(&copy).unwrap(), models[3], "the first was written anew");
    }
    assert!(disk.flip("superblock-a", 33, 0) && disk.flip("superblock-b", 200, 0));
    let text = found(&disk).unwrap_err().to_string();
    assert!(text.contains("the superblock memory/superblock-a cannot be trusted: no copy"), "{text}");
    assert!(Wal::identity(&disk).is_err());
    disk.remove("superblock-a").unwrap();
    disk.remove("superblock-b").unwrap();
    let text = found(&disk).unwrap_err().to_string();
    assert!(text.contains("it is missing, although the directory holds a log"), "{text}");
}

#[test]
fn a_lost_superblock_copy_and_a_damaged_start_frame_are_detected() {
    let (disk, _, model) = long_log();
    // Damage the newer superblock copy, which refers to segment 4, and that segment's start frame. The other
    // copy refers to segment 3, but recovery must still find segment 4.
    let newer = ["superblock-a", "superblock-b"].map(|file| disk.content(file).unwrap()[40]);
    let lost = if newer[0] == 4 { "superblock-a" } else { "superblock-b" };
    assert_eq!(newer.iter().min(), Some(&3), "{newer:?}");
    assert!(disk.flip(lost, 33, 0));
    assert!(disk.flip("wal-0000000000000004.log", 3, 0));
    let (said, outcome) = around(&disk, &model);
    assert!(said.contains("wal-0000000000000004.log is damaged at byte 0"), "{said}");
    assert!(said.contains(&format!("{lost} is damaged at byte 0: it cannot be read")), "{said}");
    assert_eq!(outcome, Completeness::Whole);
}

#[test]
fn only_the_owner_can_open_a_log() {
    let (disk, models) = small_log(1, true);
    assert_eq!(Wal::identity(&disk).unwrap(), Some(identity()));
    assert_eq!(Wal::identity(&MemoryDisk::new()).unwrap(), None);
    for (other, text) in [
        (
            Identity { protocol: "zab".into(), ..identity() },
            "protocol raft, but this node is configured as protocol zab",
        ),
        (Identity { cluster: 0xc2, ..identity() }, "cluster c1, but this node is configured as cluster c2"),
        (Identity { node: 16, ..identity() }, "node 3, but this node is configured as node 10"),
    ] {
        let before = contents(&disk);
        let error = Wal::open(disk.clone(), OPTIONS, &other).map(|_| ()).unwrap_err();
        assert!(error.to_string().contains(text), "{error}");
        assert_eq!(contents(&disk), before);
    }
    for protocol in [String::new(), "p".repeat(65)] {
        let error = Wal::open(MemoryDisk::new(), OPTIONS, &Identity { protocol, ..identity() });
        assert!(matches!(error.map(|_| ()), Err(WalError::ProtocolName { .. })));
    }
    assert_eq!(found(&disk).unwrap(), models[1]);
}

#[test]
fn another_releases_log_is_refused() {
    let (disk, _) = small_log(1, true);
    for file in ["superblock-a", "superblock-b"] {
        let mut bytes = disk.content(file).unwrap();
        bytes[8] = 2;
        let sum = crc32c::crc32c_append(crc32c::crc32c(&bytes[..12]), &bytes[16..]);
        bytes[12..16].copy_from_slice(&sum.to_le_bytes());
        disk.open(file).unwrap().write_at(&[bytes.into()], 0).unwrap();
    }
    let error = found(&disk).unwrap_err();
    let own = quorate_protocol::Levels::OWN.max;
    assert!(matches!(error, WalError::Level { found: 2, known, .. } if known == own), "{error}");
}

/// Raising the level writes only one of the two superblock copies. That is enough: the newer copy determines
/// the log's level, and an earlier release refuses the log if either copy has an unknown level.
#[test]
fn a_log_keeps_its_level() {
    let (disk, _) = small_log(1, true);
    let (mut wal, _) = open(&disk).unwrap();
    assert_eq!(wal.level(), 3);
    wal.raise_level(4).unwrap();
    wal.raise_level(3).unwrap();
    drop(wal);
    let levels = ["superblock-a", "superblock-b"].map(|file| disk.content(file).unwrap()[8]);
    assert!(levels == [3, 4] || levels == [4, 3], "{levels:?}");
    assert_eq!(open(&disk).unwrap().0.level(), 4);
}

/// Only segment 2 remains, and only the newer of the two superblock copies refers to it. Recovery must find
/// that segment, no matter which copy is damaged or missing.
#[test]
fn any_bit_of_a_superblock_may_flip_when_all_segments_but_the_newest_are_purged() {
    let disk = MemoryDisk::new();
    let (mut wal, mut model) = open(&disk).unwrap();
    for index in 1.. {
        commit_both(&mut wal, &mut model, 1, &[append(1, index..=index, 100)]);
        if wal.position().segment > 1 {
            commit_both(&mut wal, &mut model, 1, &[purge(1, index)]);
            break;
        }
    }
    assert_eq!(wal.segment_count(), 1);
    // Reuse the purged segment 1 as the next segment, so that its file no longer exists under its old name.
    wal.prepare_next().unwrap();
    assert!(disk.content(FIRST).is_none());
    drop(wal);
    for file in ["superblock-a", "superblock-b"] {
        for byte in 0..512 {
            let copy = disk.duplicate();
            assert!(copy.flip(file, byte, (byte % 8) as u8));
            let found =
                crate::common::found(&copy).unwrap_or_else(|error| panic!("{file} byte {byte}: {error}"));
            assert_eq!(found, model, "{file} byte {byte}");
        }
        let copy = disk.duplicate();
        copy.remove(file).unwrap();
        assert_eq!(crate::common::found(&copy).unwrap(), model, "without {file}");
    }
}

/// Checks the encoding of every kind of operation, in the log of a member with two groups.
#[test]
fn an_encoding_never_changes() {
    const FILES: [&str; 3] = ["superblock-a", "superblock-b", FIRST];
    let form = Form {
        kind: variant,
        encode: |_: &Model| {
            let disk = MemoryDisk::new();
            let (mut wal, _) = open(&disk).unwrap();
            for op in [joins(2, 1), append(1, 1..=4, 9), truncate(4), append(2, 4..=5, 9), purge(1, 2)] {
                wal.append(1, &[op]).unwrap();
            }
            wal.commit().unwrap();
            commit(&mut wal, PUT, &[reset(1, 5), put(2, [7, 9], 9)]);
            wal.seal().unwrap();
            FILES.map(|file| disk.content(file).unwrap()).concat().into()
        },
        decode: |bytes| {
            let disk = MemoryDisk::new();
            let mut rest = bytes;
            for (file, len) in FILES.into_iter().zip([512, 512, 4096]) {
                disk.create(file).unwrap().write_at(&[rest.split_to(len)], 0).unwrap();
            }
            found(&disk).unwrap()
        },
    };
    let recovered = (form.decode)((form.encode)(&Model::new()));
    encodings::check("tests/encodings/log-level-3.txt", &form, [recovered]);
}
