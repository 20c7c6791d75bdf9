//! Tests logs that are written slot by slot and may have holes, and their recovery after damage.

use std::collections::BTreeMap;

use crate::common::*;
use quorate_protocol::{LogId, Recovered, WriteOp};
use quorate_wal::{MemoryDisk, Options, Wal, WalError};

/// Returns the round and index of each entry.
fn names(state: &Recovered) -> Vec<(u64, u64)> {
    state.entries.iter().map(|entry| (entry.id.ballot.round, entry.id.index.0)).collect()
}

/// Returns a log with one frame for each operation, all in one group.
fn log(frames: &[WriteOp]) -> (MemoryDisk, Model) {
    let disk = MemoryDisk::new();
    let (mut wal, mut model) = open(&disk).unwrap();
    for op in frames {
        commit_both(&mut wal, &mut model, PUT, std::slice::from_ref(op));
    }
    wal.seal().unwrap();
    (disk, model)
}

#[test]
fn each_entry_replaces_its_own_slot_and_holes_stay() {
    let ops = [
        put(1, [2, 3, 7], 20),
        put(2, [3, 5], 20),
        joins(9, 8),
        put(1, [12], 20),
        purge(2, 4),
        put(3, [6], 20),
        purge(3, 3),
    ];
    let (disk, model) = log(&ops);
    let found = found(&disk).unwrap();
    assert_eq!(found, model);
    assert_eq!(names(&found[&PUT]), [(2, 5), (3, 6), (1, 7), (1, 12)]);
    assert_eq!((found[&PUT].base, found[&PUT].held), (id(2, 4), LogId::default()));
    assert_eq!((found[&PUT].promised.round, found[&PUT].joined.round), (9, 8));
}

#[test]
fn an_empty_log_accepts_either_form() {
    let (disk, _) = log(&[put(1, [2, 7], 20), purge(5, 30)]);
    let (mut wal, found) = open(&disk).unwrap();
    assert_eq!((names(&found[&PUT]), found[&PUT].base), (vec![], id(5, 30)));
    assert!(wal.append(PUT, &[put(6, [30], 20)]).is_err(), "purged");
    wal.append(PUT, &[put(6, [33], 20)]).unwrap();
    commit(&mut wal, PUT, &[WriteOp::Reset { id: id(6, 40) }, append(7, 41..=42, 20)]);
    drop(wal);
    let state = crate::common::found(&disk).unwrap()[&PUT].clone();
    assert_eq!((names(&state), state.held), (vec![(7, 41), (7, 42)], id(7, 42)));
}

#[test]
fn a_log_has_one_form_at_a_time() {
    let refusal = |frames: &[WriteOp], op: WriteOp| {
        let (disk, model) = log(frames);
        let (mut wal, _) = open(&disk).unwrap();
        let refused = wal.append(PUT, &[promise(70), op]).unwrap_err();
        assert!(matches!(refused, WalError::Refused { group: PUT, .. }));
        wal.commit().unwrap();
        let (seen, had) = (&found(&disk).unwrap()[&PUT], &model[&PUT]);
        assert_eq!(
            (seen.promised, &seen.entries),
            (had.promised, &had.entries),
            "a refused call leaves nothing"
        );
        refused.to_string()
    };
    let slots = [put(1, [2, 7], 20)];
    for op in [append(2, 8..=8, 20), truncate(2)] {
        let text = refusal(&slots, op);
        assert!(
            text.contains("as to a dense log, while it holds entries that were put slot by slot"),
            "{text}"
        );
    }
    let text = refusal(&[append(1, 1..=3, 20)], put(2, [4], 20));
    assert!(text.contains("by slots, while it holds entries that were appended"), "{text}");
    let text = refusal(&[put(1, [9], 20), purge(1, 5)], put(2, [5], 20));
    assert!(text.contains("slot 5, with its log from 6"), "{text}");
    let text = refusal(&slots, put(2, [4, 4], 20));
    assert!(text.contains("slot 4 after slot 4"), "{text}");
    let text = refusal(&[append(1, 1..=3, 20), purge(1, 2)], truncate(1));
    assert!(text.contains("a cut after index 1, which is before its log begins, at 3"), "{text}");
}

#[test]
fn held_covers_lost_puts_permanently() {
    // Each frame takes one sector. The start frame is in sector 0, and `frames` follow from sector 1 on.
    let frames = [put(1, [1, 2, 3], 20), put(5, [2, 9], 20), put(3, [4], 20), joins(8, 7)];
    let (disk, model) = log(&frames);
    assert!(disk.flip(FIRST, 2 * 512 + 200, 0));
    let (wal, found) = open(&disk).unwrap();
    let state = found[&PUT].clone();
    assert_eq!(names(&state), [(1, 1), (1, 2), (1, 3), (3, 4)], "slot 2 as it was before, slot 9 not at all");
    assert_eq!(
        (state.held, state.promised, state.joined),
        (id(5, 9), model[&PUT].promised, model[&PUT].joined)
    );
    assert_eq!(
        wal.missing()[0].to_string(),
        "of entries 1 to 9 of group 1000 some cannot be read, or only as they were before, and must come from its peers"
    );
    drop(wal);
    // Every later start returns the same high-water mark `held`. That is so even after the lost slots are put
    // again, and several segments are filled with entries of higher ballots and indexes.
    let (mut wal, found) = open(&disk).unwrap();
    assert_eq!((&found[&PUT], wal.missing()), (&state, &[][..]));
    for round in 6..40 {
        wal.append(PUT, &[put(round, [1, 2, 9, 4, round + 20].into_iter().filter(|slot| *slot > 4), 400)])
            .unwrap();
        commit(&mut wal, PUT, &[put(round, [1, 2, 3, 4], 40)]);
    }
    assert!(wal.position().segment > 5);
    drop(wal);
    let again = crate::common::found(&disk).unwrap();
    assert_eq!((again[&PUT].held, again[&PUT].entries.len()), (id(5, 9), 39));
    // The recovered high-water mark `held` stays the same even if the damaged sector can be read again.
    assert!(disk.flip(FIRST, 2 * 512 + 200, 0));
    let (mut wal, healed) = open(&disk).unwrap();
    assert_eq!((wal.damage().len(), healed), (0, again));
    // The recovered high-water mark `held` also stays the same after a purge has removed the damaged segment.
    commit(&mut wal, PUT, &[purge(39, 20)]);
    commit(&mut wal, PUT, &[purge(40, 60)]);
    assert_eq!(wal.segment_count(), 1);
    drop(wal);
    assert_eq!(crate::common::found(&disk).unwrap()[&PUT].held, id(5, 9));
}

#[test]
fn a_lost_frame_affects_only_its_groups() {
    let disk = MemoryDisk::new();
    let (mut wal, mut model) = open(&disk).unwrap();
    for (group, op) in [
        (PUT, put(1, [1, 2], 20)),
        (PUT + 1, put(2, [1, 2], 20)),
        (PUT, joins(3, 2)),
        (PUT + 1, put(2, [4], 20)),
        (PUT, put(1, [5], 20)),
    ] {
        commit_both(&mut wal, &mut model, group, &[op]);
    }
    wal.seal().unwrap();
    drop(wal);
    assert!(disk.flip(FIRST, 4 * 512 + 16, 0));
    let (wal, found) = open(&disk).unwrap();
    assert_eq!(judge(&wal, &found, &model, "frame 5"), Completeness::Less);
    assert_eq!((&found[&PUT], found[&(PUT + 1)].held), (&model[&PUT], id(2, 4)));
}

#[test]
fn a_segment_stays_while_a_lost_frame_may_be_needed() {
    let (disk, _) = log(&[put(1, [1, 2], 300), put(4, [50], 300), put(2, [3], 300), put(2, [4], 300)]);
    assert!(disk.flip(FIRST, 2 * 512 + 16, 0) && disk.flip(FIRST, 3 * 512 + 16, 0));
    let (mut wal, _) = open(&disk).unwrap();
    for slot in 5..40 {
        commit(&mut wal, PUT, &[put(6, [slot], 300), purge(6, slot - 1)]);
    }
    assert!(wal.segment_count() > 5, "slot 50 may be in the first");
    drop(wal);
    assert_eq!(found(&disk).unwrap()[&PUT].held, id(4, 50), "and nobody doubts more, start after start");
    let (mut wal, _) = open(&disk).unwrap();
    commit(&mut wal, PUT, &[purge(6, 50)]);
    assert_eq!(wal.segment_count(), 1);
}

#[test]
fn a_segment_of_slots_is_reused_once_all_are_purged() {
    let disk = MemoryDisk::new();
    let (mut wal, mut model) = open(&disk).unwrap();
    commit_both(&mut wal, &mut model, PUT, &[put(1, [1, 90], 20)]);
    for slot in 2..60 {
        commit_both(&mut wal, &mut model, PUT, &[put(1, [slot], 300), purge(1, slot - 1)]);
    }
    assert!(wal.segment_count() > 5, "slot 90 is in the first: {}", wal.segment_count());
    // The first segment is still kept after slot 90 is written again in a later frame.
    commit_both(&mut wal, &mut model, PUT, &[put(2, [90], 20)]);
    assert!(wal.segment_count() > 5);
    drop(wal);
    let (mut wal, found) = open(&disk).unwrap();
    assert_eq!(found, model);
    commit(&mut wal, PUT, &[purge(2, 90)]);
    assert_eq!(wal.segment_count(), 1);
}

#[test]
fn possibly_outdated_applied_entries_are_dropped() {
    let frames = [put(1, [1, 2, 3], 20), put(5, [2, 6], 20), put(3, [4, 7], 20)];
    for applied in 0..=8 {
        let (disk, _) = log(&frames);
        let at = LogId { index: quorate_protocol::Index(applied), ..id(5, 0) };
        let states = BTreeMap::from([(PUT, if applied == 0 { LogId::default() } else { at })]);
        let open = || Wal::open_at(disk.clone(), OPTIONS, &identity(), &states).unwrap();
        assert_eq!(names(&open().1[&PUT]).len(), 6, "without damage nothing is dropped");
        assert!(disk.flip(FIRST, 2 * 512 + 200, 0));
        let (wal, found) = open();
        // The lost frame overwrote slot 2, so the older entry that is still readable there may not be the one
        // that Paxos chose. Recovery must not return it to a replica that has applied that slot.
        let left: Vec<_> =
            [(1, 1), (1, 2), (1, 3), (3, 4), (3, 7)].into_iter().filter(|name| name.1 > applied).collect();
        assert_eq!((names(&found[&PUT]), found[&PUT].base.index.0), (left, applied), "{applied}");
        assert_eq!(found[&PUT].held, if applied < 6 { id(5, 6) } else { LogId::default() }, "{applied}");
        assert_eq!(wal.missing().len(), usize::from(applied < 6));
        drop(wal);
        assert_eq!(crate::common::found(&disk).unwrap(), found, "the next start need not be told");
    }
}

/// Writes a log over several segments, in which two groups put slots and one group appends entries. Returns
/// the disk, the log's content before the last frame, and its content after that frame.
fn mixed_log() -> (MemoryDisk, Model, Model) {
    let disk = MemoryDisk::new();
    let (mut wal, mut model) = open(&disk).unwrap();
    let mut before = model.clone();
    let mut choices = Choices(Random::new(3));
    for round in 1.. {
        if wal.position().segment >= 4 {
            break;
        }
        before = model.clone();
        let base = if round > 9 { 3 } else { 0 };
        let mut slots: Vec<u64> = (0..3).map(|_| base + 1 + choices.below(9)).collect();
        slots.sort_unstable();
        slots.dedup();
        let mut first = vec![put(round, slots, 100)];
        match round {
            9 => first.push(purge(9, 3)),
            6 => first.push(joins(6, 5)),
            _ => {}
        }
        let second = if round % 2 == 0 { vec![put(round, [round / 2], 60)] } else { vec![] };
        let third = match round {
            5 => truncate(2),
            _ if round % 3 == 0 => joins(round, round / 2),
            _ => append(round, model.get(&1).map_or(0, |state| state.entries.len() as u64) + 1..=20, 0),
        };
        let third = match third {
            WriteOp::Append(entries) => WriteOp::Append(entries[..1].to_vec()),
            other => other,
        };
        for (group, ops) in [(PUT, first), (PUT + 1, second), (1, vec![third])] {
            append_both(&mut wal, &mut model, group, &ops);
        }
        wal.commit().unwrap();
    }
    (disk, before, model)
}

#[test]
fn no_flipped_bit_hides_an_accepted_slot() {
    for sealed in [true, false] {
        flip_every_byte(mixed_log(), sealed);
    }
}

#[test]
fn a_long_log_is_recovered_quickly() {
    let disk = MemoryDisk::new();
    let options = Options { segment_bytes: 1 << 20, spares: 1 };
    let (mut wal, _) = Wal::open(disk.clone(), options, &identity()).unwrap();
    // Write the slots out of order, half of them twice, and purge only much older slots. A recovery that
    // needs quadratic time would take minutes.
    for step in 0..400u64 {
        let first = step * 400;
        wal.append(PUT, &[put(1, (first + 201)..=(first + 400), 4), put(1, (first + 1)..=(first + 400), 4)])
            .unwrap();
        if first > 40_000 {
            wal.append(PUT, &[purge(1, first - 40_000)]).unwrap();
        }
        wal.commit().unwrap();
    }
    drop(wal);
    let began = std::time::Instant::now();
    let (_, found) = Wal::open(disk, options, &identity()).unwrap();
    assert_eq!(found[&PUT].entries.len(), 40_400);
    assert!(began.elapsed().as_secs() < 20, "{:?}", began.elapsed());
}

/// After `start_over`, a log is empty, but `held` still reports how far it had reached. This is tested both
/// for logs with holes (slots) and for dense logs.
#[test]
fn a_log_that_starts_over_accepts_any_entry_and_reports_held() {
    let dense = || vec![append(3, 1..=9, 20), joins(4, 2), purge(3, 6)];
    let slots = || vec![put(5, [2, 7], 20), put(3, [9], 20), joins(6, 2), purge(3, 6)];
    // A log that is purged beyond its last entry, as after a snapshot.
    let covered = || vec![put(5, [2], 20), joins(6, 2), purge(4, 6)];
    let only_covered = || vec![joins(6, 2), purge(4, 6)];
    let cases = [
        (1, dense(), append(1, 1..=1, 20), id(3, 9)),
        (PUT, slots(), put(1, [6], 20), id(5, 9)),
        (PUT, covered(), put(1, [6], 20), id(5, 6)),
        (1, only_covered(), append(1, 1..=1, 20), id(4, 6)),
    ];
    for (group, ops, early, held) in cases {
        let disk = MemoryDisk::new();
        let (mut wal, _) = open(&disk).unwrap();
        commit(&mut wal, group, &ops);
        assert!(
            wal.append(group, std::slice::from_ref(&early)).is_err(),
            "{early:?} is from before its beginning"
        );
        let told = wal.start_over(group).unwrap();
        disk.crash(|_| 0);
        let (mut wal, found) = open(&disk).unwrap();
        assert_eq!(found[&group], told);
        assert_eq!((told.base, told.entries.len(), told.held), (LogId::default(), 0, held));
        assert_eq!(told.joined.round, 2, "a promise is kept");
        commit(&mut wal, group, &[early]);
        drop(wal);
        let found = crate::common::found(&disk).unwrap()[&group].clone();
        assert_eq!((found.entries.len(), found.held), (1, held), "and it is admitted for good");
    }
}
