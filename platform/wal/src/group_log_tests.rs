//! Tests how the state of a group's log applies changes, refuses invalid ones, and accounts for lost frames.

use super::*;
use bytes::Bytes;
use quorate_protocol::{EntryKind, NodeId};

fn id(round: u64, index: u64) -> LogId {
    LogId { ballot: Ballot { round, node: NodeId(1) }, index: Index(index) }
}

fn append(round: u64, indexes: std::ops::RangeInclusive<u64>) -> WriteOp {
    let entry = |i| Entry { id: id(round, i), kind: EntryKind::Command, data: Bytes::new() };
    WriteOp::Append(indexes.map(entry).collect())
}

#[test]
fn unrecoverable_writes_are_refused() {
    let log = GroupLog { base: id(1, 2), last: Index(4), ..GroupLog::default() };
    assert_eq!(log.check(&append(1, 5..=6)), Ok(()));
    assert_eq!(log.check(&append(1, 3..=3)), Ok(()));
    assert!(log.check(&append(1, 6..=6)).is_err(), "a hole");
    assert!(log.check(&append(1, 2..=3)).is_err(), "purged");
    let WriteOp::Append(mut entries) = append(1, 3..=5) else { unreachable!() };
    entries.remove(1);
    assert!(log.check(&WriteOp::Append(entries)).is_err(), "not dense");
}

#[test]
fn held_never_decreases_without_truncation() {
    let mut log = GroupLog::default();
    let mut held = Vec::new();
    let ops = [
        append(2, 1..=9),
        append(3, 4..=4),
        append(1, 5..=20),
        WriteOp::Reset { id: id(2, 30) },
        append(3, 31..=31),
        WriteOp::Purge { id: id(4, 2) },
        WriteOp::Purge { id: id(4, 40) },
    ];
    for (sequence, op) in (1..).zip(&ops) {
        log.apply(Change::of(op).unwrap(), sequence);
        held.push((log.held.ballot.round, log.held.index.0, log.last.0));
    }
    let expected = [(2, 9, 9), (3, 4, 4), (3, 4, 20), (3, 4, 30), (3, 31, 31), (3, 31, 31), (4, 40, 40)];
    assert_eq!(held, expected);
}

/// Regression (Zab, seed 612639): a replica was fetching many lost entries when the leader truncated the
/// replica's log. The truncation lowered `held`, which records the greatest entry that the log ever had. So
/// the replica forgot that it had lost entries, and could have helped elect a leader that lacked a committed
/// entry.
#[test]
fn truncation_lowers_held_only_for_entries_the_log_has() {
    let cut = |log: &mut GroupLog, last: u64| {
        let change = Change::of(&WriteOp::Truncate(Index(last))).unwrap();
        log.apply(change.with(log.last, |index| Some(id(if index < Index(8) { 2 } else { 3 }, 0).ballot)), 9);
    };
    let mut whole = GroupLog::default();
    whole.apply(Change::of(&append(2, 1..=7)).unwrap(), 1);
    whole.apply(Change::of(&append(3, 8..=9)).unwrap(), 2);
    cut(&mut whole, 8);
    assert_eq!((whole.held, whole.last), (id(3, 8), Index(8)));
    cut(&mut whole, 6);
    assert_eq!((whole.held, whole.last), (id(2, 6), Index(6)));

    for (held, left) in [(id(3, 12), id(3, 12)), (id(4, 2), id(4, 2)), (id(3, 9), id(2, 5))] {
        let mut restored = GroupLog { held, last: Index(9), form: Form::Appended, ..GroupLog::default() };
        cut(&mut restored, 5);
        assert_eq!((restored.held, restored.last), (left, Index(5)), "{held}");
    }
}

#[test]
fn a_gap_keeps_entries_that_no_lost_frame_can_have_replaced() {
    let mut log = GroupLog::default();
    for (sequence, op) in [(10, append(1, 1..=9)), (11, append(2, 5..=9)), (12, append(3, 7..=7))] {
        log.apply(Change::of(&op).unwrap(), sequence);
    }
    assert_eq!(log.surviving_before(13, true, 90), NO_TRUNCATION, "all of it was read before the gap");
    assert_eq!(
        log.surviving_before(12, true, 90),
        Index(5),
        "at 7 in truth; what lies deeper is always safe"
    );
    assert_eq!(log.surviving_before(10, true, 90), Index(5));
    assert_eq!(log.surviving_before(12, false, 90), Index(0), "the cut may have been in another segment");
    log.begin_segment();
    log.apply(Change::of(&append(4, 6..=6)).unwrap(), 20);
    assert_eq!(
        (log.surviving_before(20, true, 90), log.surviving_before(21, false, 90)),
        (Index(6), NO_TRUNCATION)
    );
    log.apply(Change::of(&WriteOp::Reset { id: id(4, 3) }).unwrap(), 21);
    assert_eq!(log.surviving_before(20, true, 90), Index(0));
}

#[test]
fn a_gap_known_from_an_earlier_recovery_keeps_the_same_entries() {
    let mut log = GroupLog { last: Index(9), ..GroupLog::default() };
    log.record_recovery(Index(4), 20, 30);
    assert_eq!(log.last, Index(4));
    for (gap, sequence, surviving_before) in [(20, 30, 5), (25, 30, 5), (19, 30, 0), (20, 31, 0)] {
        assert_eq!(log.surviving_before(gap, false, sequence), Index(surviving_before), "{gap} {sequence}");
    }
    assert_eq!(
        (log.surviving_before(19, true, 30), log.surviving_before(31, false, 32)),
        (Index(5), NO_TRUNCATION)
    );
}
