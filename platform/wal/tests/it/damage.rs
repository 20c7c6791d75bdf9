//! Tests that damage to acknowledged frames is reported. The log must still open if the intact frames show,
//! for each group, its promise (its round and vote) and how far its entries reached.

use crate::common::*;
use quorate_wal::{Disk, DiskFile, Injection, MemoryDisk, Operation, Options, Wal, WalError};

#[test]
fn a_flipped_bit_neither_yields_wrong_data_nor_stops_the_log() {
    for sealed in [true, false] {
        let (noticed, torn) = flip_every_byte(long_log(), sealed);
        // A bit flip in any byte that a frame uses must be noticed. Only a flip in the last frame, which has
        // about 500 bytes, may be mistaken for a torn write.
        assert!(noticed > 5000 && torn < 600, "{noticed} {torn}");
    }
}

#[test]
fn promises_and_held_survive_any_run_of_lost_frames() {
    let (disk, _, model) = long_log();
    found(&disk).unwrap();
    let frames = frames(&disk);
    let (mut whole, mut less) = (0, 0);
    for from in 0..frames.len() {
        for to in from..frames.len() - 1 {
            let copy = disk.duplicate();
            for (file, offset) in &frames[from..=to] {
                assert!(copy.flip(file, offset + 16, 1));
            }
            let at = format!("frames {from} to {to} of {frames:?}");
            let opened = open(&copy).unwrap_or_else(|error| panic!("{error} at {at}"));
            match repair(&copy, opened, &model, &at) {
                Completeness::Whole => whole += 1,
                Completeness::Less => less += 1,
            }
        }
        // Now damage all frames from `from` to the end, so that no later frame can describe what was lost.
        // The log is refused, unless the damage begins after the first frame of the newest segment (number
        // 4). In that case nothing proves that the lost frames ever existed.
        let copy = disk.duplicate();
        frames[from..].iter().for_each(|(file, offset)| assert!(copy.flip(file, offset + 16, 1)));
        match open(&copy) {
            Err(WalError::Damaged { .. }) => assert!(frames[from].1 == 0 || !frames[from].0.contains('4')),
            Ok(_) => assert!(frames[from].1 > 0 && frames[from].0.contains('4')),
            Err(error) => panic!("{error}"),
        }
    }
    assert!(whole > 10 && less > 50, "{whole} {less}");
}

/// Returns the file and the offset of each frame. It looks for sectors that begin with a frame header whose
/// generation field equals the segment's number.
fn frames(disk: &MemoryDisk) -> Vec<(String, u64)> {
    let mut frames = Vec::new();
    for (file, content) in contents(disk) {
        let Some(number) =
            file.strip_prefix("wal-").and_then(|rest| u64::from_str_radix(&rest[..16], 16).ok())
        else {
            continue;
        };
        for (sector, bytes) in content.chunks(512).enumerate() {
            let word = |at: usize| u32::from_le_bytes(bytes[at..at + 4].try_into().unwrap());
            if u64::from(word(24)) == number && (1..=3).contains(&word(28)) {
                frames.push((file.clone(), sector as u64 * 512));
            }
        }
    }
    frames
}

#[test]
fn the_damage_report_names_place_proof_and_missing_entries() {
    let (disk, models) = small_log(3, false);
    // Damage the payload of frame 2. Frame 1 is the start frame, and each frame here takes one sector.
    assert!(disk.flip(FIRST, 512 + 100, 0));
    let (wal, found) = open(&disk).unwrap();
    let damage = &wal.damage()[0];
    assert_eq!((damage.file.as_str(), damage.offset), ("memory/wal-0000000000000001.log", 512));
    assert_eq!((damage.sequence, damage.frames, wal.damage().len()), (2, 1, 1));
    assert_eq!(
        damage.to_string(),
        "memory/wal-0000000000000001.log is damaged at byte 512 (frame 2): the payload does not match its \
         checksum, yet frame 3 in wal-0000000000000001.log at byte 1024 was written after it was durable"
    );
    assert_eq!(
        wal.missing()[0].to_string(),
        "entries 1 to 3 of group 1 cannot be read and must come from its peers"
    );
    assert_eq!((found[&1].entries.len(), found[&1].held), (0, models[3][&1].held));
}

#[test]
fn a_refusal_names_place_proof_and_remedy() {
    let (disk, _) = small_log(3, true);
    // Damage the last frame, and all of the seal after it except the header.
    assert!(disk.flip(FIRST, 3 * 512 + 200, 0));
    assert!(disk.flip(FIRST, 4 * 512 + 60, 0));
    let (file, offset, sequence, why) = refused(&disk);
    assert_eq!((file.as_str(), offset, sequence), ("memory/wal-0000000000000001.log", 3 * 512, 4));
    assert_eq!(
        why,
        "the payload does not match its checksum, yet frame 5 in wal-0000000000000001.log at byte 2048 was \
         written after it was durable, and nothing after it can be read"
    );
    let text = open(&disk).map(|_| ()).unwrap_err().to_string();
    assert!(text.contains("memory/wal-0000000000000001.log is damaged at byte 1536 (frame 4)"), "{text}");
    assert!(text.contains("start this member with --replace-lost-disk"), "{text}");
    assert!(text.contains("docs/operate/troubleshooting.md, \"A lost disk\""), "{text}");
}

#[test]
fn a_seal_or_a_restart_proves_that_the_last_frame_was_durable() {
    let flip = |disk: &MemoryDisk| assert!(disk.flip(FIRST, 3 * 512 + 4, 3));
    let (disk, models) = small_log(3, false);
    flip(&disk);
    assert_eq!(found(&disk).unwrap(), models[2], "no witness: taken for torn");

    let (disk, models) = small_log(3, true);
    flip(&disk);
    assert_eq!(around(&disk, &models[3]).1, Completeness::Less);

    let (disk, models) = small_log(3, false);
    assert_eq!(found(&disk).unwrap(), models[3]);
    flip(&disk);
    assert_eq!(around(&disk, &models[3]).1, Completeness::Less);
}

#[test]
fn a_torn_later_frame_proves_damage() {
    let (disk, models) = small_log(3, false);
    let (mut wal, _) = open(&disk).unwrap();
    wal.append(1, &[append(1, 4..=4, 1200)]).unwrap();
    wal.write().unwrap();
    drop(wal);
    // Only the first sector of frame 5 reaches the disk, where it overwrites the seal.
    let mut first = true;
    disk.crash(|n| match n {
        4 => 2,
        _ => u64::from(std::mem::take(&mut first)) * (n - 1),
    });
    assert!(disk.flip(FIRST, 3 * 512 + 200, 0));
    let worse = disk.duplicate();
    let (said, outcome) = around(&disk, &models[3]);
    assert!(said.contains("yet frame 5") && outcome == Completeness::Less, "{said}");
    assert!(worse.flip(FIRST, 4 * 512 + 60, 0));
    let (_, offset, sequence, why) = refused(&worse);
    assert_eq!((offset, sequence), (3 * 512, 4), "{why}");
    assert!(why.contains("yet frame 5"), "{why}");
}

#[test]
fn a_torn_start_frame_proves_damage() {
    let (disk, _) = small_log(3, false);
    let (mut wal, _) = open(&disk).unwrap();
    (0..6).for_each(|group| wal.append(group, &[promise(1)]).unwrap());
    wal.commit().unwrap();
    // Force a change of segment. With 6 groups, the new start frame takes several sectors. Let the write fail
    // after the first sector.
    wal.append(1, &[append(1, 4..=4, 3000)]).unwrap();
    disk.set_hook(|operation, file, _| match (operation, file) {
        (Operation::Write, SECOND) => Injection::Short(512),
        _ => Injection::Pass,
    });
    wal.commit().unwrap_err();
    drop(wal);
    disk.clear_hook();
    let torn = disk.duplicate();
    assert!(found(&torn).is_ok(), "that alone is a torn tail");
    assert!(disk.flip(FIRST, 4 * 512 + 16, 0));
    let (_, offset, sequence, why) = refused(&disk);
    assert_eq!((offset, sequence), (4 * 512, 5), "{why}");
    assert!(why.contains("yet frame 6 in wal-0000000000000002.log at byte 0"), "{why}");
}

#[test]
fn a_frame_that_follows_another_one_is_refused() {
    // Write two logs whose operations differ only in frame 4. Then copy frame 5 from the second log into the
    // first, where it does not chain to frame 4.
    let (disk, _) = small_log(2, true);
    let other = disk.duplicate();
    for (disk, bytes) in [(&disk, 40), (&other, 41)] {
        let (mut wal, _) = open(disk).unwrap();
        for op in [append(1, 3..=3, bytes), append(1, 4..=4, 40)] {
            commit(&mut wal, 1, &[op]);
        }
    }
    let file = FIRST;
    let sector = other.content(file).unwrap()[4 * 512..5 * 512].to_vec();
    disk.open(file).unwrap().write_at(&[sector.into()], 4 * 512).unwrap();
    let mixed = disk.duplicate();
    let (_, offset, sequence, why) = refused(&disk);
    assert_eq!((offset, sequence), (4 * 512, 5));
    assert!(why.contains("follows another frame"), "{why}");
    // The log is also refused if frame 4 is damaged, as long as its header is readable.
    assert!(mixed.flip(file, 3 * 512 + 200, 0));
    let (_, offset, sequence, why) = refused(&mixed);
    assert_eq!((offset, sequence), (3 * 512, 4));
    assert_eq!(why, "frame 5 follows another frame than this one");
}

#[test]
fn a_damaged_seal_does_not_affect_the_next_frame() {
    // The seal at the end of a segment has the same sequence number as the next segment's start frame, and
    // is never overwritten.
    let (disk, mut models) = small_log(3, true);
    let mut model = models.pop().unwrap();
    let (mut wal, _) = open(&disk).unwrap();
    for (index, bytes) in [(4, 2000), (5, 40)] {
        commit_both(&mut wal, &mut model, 1, &[append(1, index..=index, bytes)]);
    }
    assert_eq!(wal.position().segment, 2);
    drop(wal);
    for byte in [9, 60] {
        // Damage the seal's header or its summary of the groups' state. Then also damage the first frame of
        // the next segment.
        let copy = disk.duplicate();
        assert!(copy.flip(FIRST, 4 * 512 + byte, 0));
        assert_eq!(around(&copy, &model), (String::new(), Completeness::Whole), "that alone is not damage");
        assert!(copy.flip(SECOND, 16, 0));
        let (said, _) = around(&copy, &model);
        assert!(said.contains("(frame 5)"), "{said}");
    }
}

#[test]
fn a_file_that_ends_where_a_frame_was_is_too_short_even_without_its_start_frame() {
    let (disk, _) = small_log(3, true);
    let (mut wal, _) = open(&disk).unwrap();
    for (index, bytes) in [(4, 2000), (5, 40)] {
        commit(&mut wal, 1, &[append(1, index..=index, bytes)]);
    }
    assert_eq!((wal.position().segment, wal.position().offset), (2, 7 * 512));
    drop(wal);
    let file = SECOND;
    // Cut the file at the start of the last frame (sector 6), inside that frame, and at two places inside the
    // previous frame (sectors 1 to 5).
    for size in [6 * 512, 6 * 512 + 12, 6 * 512 - 1, 3 * 512] {
        for start in [true, false] {
            let copy = disk.duplicate();
            let mut content = copy.content(file).unwrap();
            content.truncate(size);
            copy.create(file).unwrap().write_at(&[content.into()], 0).unwrap();
            if !start {
                assert!(copy.flip(file, 16, 0));
            }
            let (.., why) = refused(&copy);
            assert!(why.starts_with(&format!("the file has {size} bytes and should have ")), "{why}");
            assert_eq!(why.ends_with(" at least"), !start, "{why}");
        }
    }
}

#[test]
fn a_torn_or_lost_seal_is_no_damage() {
    for byte in [9, 60] {
        let (disk, models) = small_log(3, true);
        assert!(disk.flip(FIRST, 4 * 512 + byte, 0));
        assert_eq!(around(&disk, &models[3]), (String::new(), Completeness::Whole));
    }
    let (disk, models) = small_log(3, true);
    disk.crash(|_| 0);
    assert_eq!(around(&disk, &models[3]), (String::new(), Completeness::Whole));
}

/// Injects a disk fault into the write of frame 5, then runs `after`. Returns the disk, and the state that
/// the log has acknowledged, up to and including frame 5.
fn with_lying_write(injection: Injection, after: impl FnOnce(&mut Wal<MemoryDisk>)) -> (MemoryDisk, Model) {
    let (disk, mut models) = small_log(3, true);
    let (mut wal, _) = open(&disk).unwrap();
    disk.strike(Operation::Write, 0, injection);
    commit(&mut wal, 1, &[append(1, 4..=4, 40)]);
    disk.clear_hook();
    after(&mut wal);
    drop(wal);
    let mut model = models.pop().unwrap();
    apply(&mut model, 1, &append(1, 4..=4, 40));
    (disk, model)
}

#[test]
fn a_lost_write_is_detected_by_the_next_frame() {
    let (disk, model) = with_lying_write(Injection::Lose, |wal| wal.seal().unwrap());
    let (said, _) = around(&disk, &model);
    assert!(said.contains("at byte 2048 (frame 5)"), "{said}");
    let (disk, mut model) = with_lying_write(Injection::Lose, |wal| commit(wal, 1, &[append(1, 5..=5, 40)]));
    apply(&mut model, 1, &append(1, 5..=5, 40));
    let (said, _) = around(&disk, &model);
    assert!(said.contains("there is a seal where its frame should be, yet frame 6"), "{said}");
}

#[test]
fn a_misdirected_write_is_detected_in_both_places() {
    let (disk, model) = with_lying_write(Injection::Misdirect(6 * 512), |wal| wal.seal().unwrap());
    assert!(around(&disk, &model).0.contains("at byte 2048 (frame 5)"), "missing here");
    let (disk, mut model) =
        with_lying_write(Injection::Misdirect(2 * 512), |wal| commit(wal, 1, &[append(1, 5..=5, 40)]));
    apply(&mut model, 1, &append(1, 5..=5, 40));
    let (said, _) = around(&disk, &model);
    assert!(said.contains("at byte 1024 (frame 3)"), "spoilt here: {said}");
    assert!(said.contains("at byte 2048 (frame 5)"), "and missing here: {said}");
    // If nothing is written after the misdirected frame, it looks as if it had never been acknowledged, so
    // the log opens without an error.
    let (disk, _) = with_lying_write(Injection::Misdirect(2 * 512), |_| ());
    assert!(found(&disk).is_ok());
}

#[test]
fn random_bytes_never_panic() {
    let mut choices = Choices(Random::new(5));
    let mut outcomes = [0; 2];
    for _ in 0..300 {
        let (disk, _) = small_log(3, true);
        for _ in 0..1 + choices.below(4) {
            let files = disk.list().unwrap();
            let file = &files[choices.below(files.len() as u64) as usize];
            let noise: Vec<u8> = (0..choices.below(900)).map(|_| choices.below(256) as u8).collect();
            disk.open(file).unwrap().write_at(&[noise.into()], choices.below(2000)).unwrap();
        }
        outcomes[usize::from(found(&disk).is_ok())] += 1;
    }
    assert!(outcomes[0] > 3 && outcomes[1] > 100, "{outcomes:?}");
}

#[test]
fn with_many_groups_one_lost_frame_is_covered_and_two_only_by_a_start_frame() {
    // Write to 80 groups, one in each frame. Each frame has a summary of the groups' state. With more than 64
    // groups, that summary covers only the group that the previous frame changed.
    let disk = MemoryDisk::new();
    let (mut wal, _) =
        Wal::open(disk.clone(), Options { segment_bytes: 32 << 10, spares: 1 }, &identity()).unwrap();
    let mut model = Model::new();
    let mut offsets = Vec::new();
    for step in 0..110u64 {
        let group = (step % 80) as u32;
        let ops = [promise(step + 1), append(1, 1 + step / 80..=1 + step / 80, 20)];
        offsets.push((wal.position().segment, wal.position().offset));
        commit_both(&mut wal, &mut model, group, &ops);
    }
    wal.seal().unwrap();
    let newest = wal.position().segment;
    drop(wal);
    assert!(newest > 3, "{newest}");
    // Damage one or two frames, either near the end of the newest segment or in the middle of the previous
    // segment.
    let before = offsets.iter().position(|(segment, _)| *segment == newest - 1).unwrap();
    for (first, count, told) in
        [(107, 1, true), (106, 2, false), (before + 3, 1, true), (before + 3, 2, true)]
    {
        let copy = disk.duplicate();
        // `offsets` has the position of the log's end before each commit. The commit's frame was written at
        // that position, unless the commit began a new segment.
        for (segment, offset) in &offsets[first..first + count] {
            assert!(copy.flip(&format!("wal-{segment:016x}.log"), offset + 16, 2), "{offsets:?}");
        }
        match open(&copy) {
            Ok((wal, found)) if told => {
                let at = format!("{first} {count} {:?}", wal.damage());
                assert_eq!(judge(&wal, &found, &model, &at), Completeness::Less);
                assert_eq!(wal.damage()[0].frames > 2, count == 2, "{at}");
            }
            Err(WalError::Damaged { why, .. }) if !told => {
                assert!(why.ends_with("and nothing after it can be read"), "{why}");
            }
            other => panic!("{first} {count}: {:?}", other.map(|(wal, _)| wal.damage().to_vec())),
        }
    }
}
