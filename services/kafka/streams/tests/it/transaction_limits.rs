//! Transactions in a single shard, at its limits and across a recovery.

use quorate_group::Replicated;
use quorate_kv::Rebuild;
use quorate_streams::group::Offset;
use quorate_streams::limits::MAX_TRANSACTIONAL_IDS;
use quorate_streams::transaction::{Marker, Phase, Producer, Step, Ticket, Transaction};
use quorate_streams::{Answer, Command, Error, Outcome, Query};

use crate::common::{DAY_MS, START_MS, Shard, partition};

fn transact(shard: &mut Shard, id: &str, step: Step) -> Result<Transaction, Error> {
    match shard.apply(START_MS, Command::Transact { id: id.into(), step }) {
        Outcome::Transaction(result) => result,
        other => panic!("{other:?}"),
    }
}

fn init(spare_id: Option<i64>) -> Step {
    Step::Init { timeout_ms: 1, current: None, spare_id }
}

fn enlist(producer: Producer) -> Step {
    Step::Enlist { producer, shards: [0].into(), partitions: [].into() }
}

/// Adds offsets of the group `g` for this many partitions to the transaction of a producer.
fn hold(shard: &mut Shard, id: i64, count: u32, metadata_bytes: usize) -> Option<Error> {
    let ticket = Ticket { id: id.to_string(), producer: Producer { id, epoch: 0 }, number: 1 };
    let offset = Offset { offset: 5, leader_epoch: 0, metadata: "m".repeat(metadata_bytes) };
    let offsets = (0..count).map(|index| (partition(1, index), offset.clone())).collect();
    match shard.apply(0, Command::HoldOffsets { ticket, group: "g".into(), offsets }) {
        Outcome::Each(errors) => errors[0],
        other => panic!("{other:?}"),
    }
}

#[test]
fn pending_offsets_are_bounded_and_leave_no_old_revisions() {
    let shard = &mut Shard::new();
    assert_eq!(hold(shard, 0, 600, 4_000), Some(Error::TooManyPendingOffsets));
    assert!((0..8).all(|id| hold(shard, id, 500, 4_000).is_none()));
    assert_eq!(hold(shard, 8, 500, 4_000), Some(Error::TooManyPendingOffsets));
    assert_eq!(hold(shard, 0, 1, 0), None);
    assert_eq!(shard.state.store().compact_revision(), shard.state.store().revision());
}

#[test]
fn later_changes_override_pending_offsets() {
    let newer = Offset { offset: 100, ..Offset::default() };
    let commit = Command::SetOffsets { group: "g".into(), offsets: vec![(partition(1, 0), Some(newer))] };
    for (change, expected) in [(commit, &[100, 5][..]), (Command::DeleteGroup("g".into()), &[])] {
        let shard = &mut Shard::new();
        hold(shard, 7, 2, 0);
        shard.apply(0, change);
        assert!(*shard.restored().state == *shard.state);
        let marker = Marker { producer: Producer { id: 7, epoch: 0 }, number: 1, is_commit: true };
        shard.apply(START_MS, Command::Mark(marker));
        let query = Query::Offsets { group: "g".into(), partitions: None };
        let Answer::Offsets(offsets) = shard.state.query(&query) else { unreachable!() };
        assert_eq!(Vec::from_iter(offsets.committed.iter().map(|(_, it)| it.offset)), expected);
    }
}

#[test]
fn unused_ids_make_room_for_new_ones_after_an_hour() {
    let shard = &mut Shard::new();
    for id in 0..MAX_TRANSACTIONAL_IDS {
        transact(shard, &id.to_string(), init(Some(id as i64))).unwrap();
    }
    for (minutes, expected) in [(59, Some(Error::TooManyTransactions)), (61, None)] {
        shard.apply(START_MS, Command::Sweep { now_ms: START_MS + minutes * 60_000 });
        assert_eq!(transact(shard, "new", init(Some(-1))).err(), expected);
    }
}

#[test]
fn a_transaction_from_before_a_recovery_cannot_be_committed() {
    let shard = &mut Shard::new();
    let producer = transact(shard, "id", init(Some(7))).unwrap().producer;
    let number = transact(shard, "id", enlist(producer)).unwrap().number;
    shard.applied = Rebuild::after(1, shard.applied).index;
    transact(shard, "id", Step::Expire(number + 1)).unwrap();
    let commit = Step::End { producer, is_commit: true, number };
    assert_eq!(transact(shard, "id", commit), Err(Error::TransactionFenced));
    assert_eq!(transact(shard, "id", init(None)).unwrap().phase, Phase::Ending { is_commit: false });
    transact(shard, "id", Step::Complete(number)).unwrap();
    let producer = transact(shard, "id", init(None)).unwrap().producer;
    let number = transact(shard, "id", enlist(producer)).unwrap().number;
    transact(shard, "id", Step::End { producer, is_commit: true, number }).unwrap();
}

#[test]
fn a_producer_gets_a_new_id_when_its_epochs_are_used_up_and_an_unused_id_expires() {
    let mut shard = Shard::new();
    let mut step = |step| transact(&mut shard, "id", step);
    assert_eq!(step(init(None)), Err(Error::NoProducerId));
    let producer = (0..i16::MAX).map(|_| step(init(Some(7))).unwrap().producer).last().unwrap();
    assert_eq!(producer, Producer { id: 7, epoch: i16::MAX - 1 });
    step(enlist(producer)).unwrap();
    let end = |spare_id| Step::EndAndRenew { producer, is_commit: true, spare_id };
    assert_eq!(step(end(None)), Err(Error::NoProducerId));
    let ending = step(end(Some(8))).unwrap();
    assert_eq!(
        (ending.producer, ending.marker().unwrap().producer),
        (Producer { id: 8, epoch: 0 }, producer)
    );
    assert_eq!(step(end(None)).as_ref(), Ok(&ending));
    assert_eq!(step(Step::Complete(ending.number)).unwrap().phase, Phase::Ended { is_commit: true });
    for (days, expected) in [(6, None), (8, Some(Error::UnknownProducer))] {
        shard.apply(0, Command::Sweep { now_ms: START_MS + days * DAY_MS });
        let outcome = shard.apply(START_MS, Command::Transact { id: "id".into(), step: end(None) });
        assert!(
            matches!(outcome, Outcome::Transaction(result) if result.as_ref().err() == expected.as_ref())
        );
    }
}
