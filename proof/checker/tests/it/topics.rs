//! Tests the checker of topics. Each property must fail on a bad history, and hold on a similar good one.

use quorate_checker::topics::{
    Commit, Ending, Fetch, History, Operation, Partition, Produced, Record, Retention, Step, Transaction,
    check,
};

const TRANSACTION: u64 = 77;

fn record(sequence: u64) -> Record {
    Record { producer: 1, sequence, ..Record::default() }
}

fn produce(sequence: u64, outcome: Produced) -> Step {
    Step::Produce { records: vec![record(sequence)], outcome }
}

/// Returns a fetch from `offset` that finds `records`, each given as an offset and a sequence number.
fn fetch(offset: u64, records: &[(u64, u64)]) -> Step {
    let end = records.last().map_or(offset, |(last, _)| last + 1);
    let records = records.iter().map(|&(at, sequence)| (at, record(sequence))).collect();
    Step::Fetch(Fetch { offsets: offset..end, records, is_committed: false })
}

fn commit(id: u64, is_acknowledged: bool) -> Step {
    Step::Commit { group: 0, commit: Commit { id, offset: 1 }, is_acknowledged }
}

fn read(id: Option<u64>) -> Step {
    Step::ReadCommit { group: 0, found: id.map(|id| Commit { id, offset: 1 }) }
}

/// Runs the requests in `steps` one after the other, after two records have been stored and fetched. Returns
/// the property that is violated.
fn violated_under(retention: Retention, steps: &[Step]) -> Option<&'static str> {
    let first = [produce(0, Produced::At(0)), produce(1, Produced::At(1)), fetch(0, &[(0, 0), (1, 1)])];
    verdict(retention, Transaction::default(), &[&first, steps].concat())
}

/// Checks a history in which the steps happen at times 0, 1 and so on. Returns the violated property, if any.
/// `transaction` gets the id `TRANSACTION`.
fn verdict(retention: Retention, transaction: Transaction, steps: &[Step]) -> Option<&'static str> {
    let operation = |(step, at): (&Step, u64)| Operation { invoked: at, answered: at, step: step.clone() };
    let operations = steps.iter().zip(0..).map(operation).collect();
    let partitions = [(0, Partition { retention, operations })].into();
    let history = History { partitions, transactions: [(TRANSACTION, transaction)].into() };
    check(&history).err().map(|violation| violation.property)
}

fn violated(steps: &[Step]) -> Option<&'static str> {
    violated_under(Retention::All, steps)
}

#[test]
fn records_and_offsets_match_one_to_one() {
    assert_eq!(violated(&[produce(1, Produced::At(1))]), None);
    assert_eq!(violated(&[produce(2, Produced::Unknown), fetch(2, &[(2, 2)])]), None);
    assert_eq!(violated(&[fetch(2, &[(2, 2)])]), Some("RecordSent"));
    assert_eq!(violated(&[produce(2, Produced::At(1))]), Some("OffsetStable"));
    assert_eq!(violated(&[fetch(2, &[(2, 1)])]), Some("StoredOnce"));
}

#[test]
fn a_producer_keeps_its_order() {
    assert_eq!(violated(&[produce(3, Produced::OutOfSequence)]), None);
    assert_eq!(violated(&[produce(2, Produced::OutOfSequence)]), Some("ProducerOrder"));
    assert_eq!(violated(&[produce(3, Produced::At(2)), produce(2, Produced::At(3))]), Some("ProducerOrder"));
}

#[test]
fn nothing_is_lost() {
    assert_eq!(violated(&[fetch(0, &[]), fetch(1, &[(0, 0), (1, 1)]), Step::Bounds(0..2)]), None);
    assert_eq!(violated(&[Step::Trim { offset: 1 }, Step::Bounds(1..2)]), None);
    assert_eq!(violated_under(Retention::Newest(1), &[Step::Bounds(1..2)]), None);
    assert_eq!(violated_under(Retention::Newest(2), &[Step::Bounds(1..2)]), Some("NothingLost"));
    assert_eq!(violated(&[Step::Bounds(1..2), Step::Trim { offset: 1 }]), Some("NothingLost"));
    assert_eq!(violated(&[Step::Bounds(0..1)]), Some("NothingLost"));
    assert_eq!(violated(&[fetch(0, &[(1, 1)])]), Some("NothingLost"));
    assert_eq!(violated(&[produce(2, Produced::At(2)), Step::Bounds(0..3)]), Some("NothingLost"));
}

#[test]
fn only_an_offset_outside_the_partition_is_out_of_range() {
    let refused = |offset| [Step::Trim { offset: 1 }, Step::OutOfRange { offset }, Step::Bounds(1..2)];
    let verdicts = [0, 1, 2, 3].map(|offset| violated(&refused(offset)));
    assert_eq!(verdicts, [None, Some("RangeTrue"), Some("RangeTrue"), None]);
}

#[test]
fn the_latest_commit_is_read_back() {
    assert_eq!(
        violated(&[read(None), commit(1, true), commit(2, false), read(Some(1)), read(Some(2))]),
        None
    );
    assert_eq!(violated(&[commit(1, false), commit(2, true), read(Some(2)), read(Some(1))]), None);
    for steps in [
        vec![read(Some(1)), commit(1, true)],
        vec![commit(1, true), read(None)],
        vec![commit(1, true), commit(2, true), read(Some(1))],
        vec![commit(1, true), commit(2, false), read(Some(2)), read(Some(1))],
    ] {
        assert_eq!(violated(&steps), Some("CommitKept"), "{steps:?}");
    }
}

fn transactional(sequence: u64) -> Record {
    Record { transaction: Some(TRANSACTION), ..record(sequence) }
}

/// Returns a transaction that requests its commit at time 1 and has ended by time 2.
fn committing(is_acknowledged: bool) -> Transaction {
    Transaction { ending: Ending::Commit { invoked: 1, is_acknowledged }, ended: Some(2) }
}

fn store(log: &[Record]) -> Step {
    Step::Produce { records: log.to_vec(), outcome: Produced::At(0) }
}

/// Returns a `read_committed` fetch that covers all of `log`, but finds only the records at the offsets in
/// `found`.
fn scan(log: &[Record], found: &[u64]) -> Step {
    let records = found.iter().map(|&offset| (offset, log[offset as usize])).collect();
    Step::Fetch(Fetch { offsets: 0..log.len() as u64, records, is_committed: true })
}

#[test]
fn a_transaction_is_read_whole_or_not_at_all() {
    let log = [transactional(0), transactional(1)];
    let reads = |transaction| {
        [&[][..], &[0], &[0, 1]]
            .map(|found| verdict(Retention::All, transaction, &[store(&log), scan(&log, found)]))
    };
    assert_eq!(reads(Transaction::default()), [None, Some("NoAbortedRead"), Some("NoAbortedRead")]);
    assert_eq!(reads(committing(false)), [None, Some("AllOrNothing"), None]);
    assert_eq!(reads(committing(true)), [Some("TransactionKept"), Some("TransactionKept"), None]);
    let later = Transaction { ending: Ending::Commit { invoked: 5, is_acknowledged: true }, ended: None };
    assert_eq!(reads(later)[2], Some("NoAbortedRead"));
}

#[test]
fn the_offsets_of_a_transaction_share_its_fate() {
    let log = [transactional(0)];
    let reads = |transaction, found: &[u64]| {
        [None, Some(TRANSACTION)].map(|id| {
            let steps = [store(&log), commit(TRANSACTION, false), scan(&log, found), read(id)];
            verdict(Retention::All, transaction, &steps)
        })
    };
    assert_eq!(reads(Transaction::default(), &[]), [None, Some("NoAbortedRead")]);
    assert_eq!(reads(committing(false), &[]), [None, Some("AllOrNothing")]);
    assert_eq!(reads(committing(false), &[0]), [Some("CommitKept"), None]);
}

#[test]
fn only_a_later_commit_overrides_the_offset_of_a_transaction() {
    let held = || commit(TRANSACTION, false);
    let transaction =
        Transaction { ending: Ending::Commit { invoked: 2, is_acknowledged: true }, ended: Some(2) };
    let read_after = |[first, second]: [Step; 2]| {
        verdict(Retention::All, transaction, &[first, second, Step::Bounds(0..0), read(Some(1))])
    };
    assert_eq!(read_after([held(), commit(1, true)]), None);
    assert_eq!(read_after([commit(1, true), held()]), Some("CommitKept"));
}

#[test]
fn no_batch_follows_its_marker() {
    let log = [transactional(0)];
    let ended_at = |time| {
        let steps = [Step::Trim { offset: 0 }, Step::Bounds(0..0), store(&log), scan(&log, &[])];
        verdict(Retention::All, Transaction { ending: Ending::Abort, ended: Some(time) }, &steps)
    };
    assert_eq!([0, 2].map(ended_at), [Some("MarkerFinal"), None]);
}

#[test]
fn compaction_keeps_the_newest_committed_record_of_each_key() {
    let compacted = |has_tombstones, transaction, log: &[Record], found: &[u64]| {
        verdict(Retention::Compacted { has_tombstones }, transaction, &[store(log), scan(log, found)])
    };
    let aborted = Transaction::default();
    let log = [record(0), transactional(1)];
    assert_eq!(compacted(true, committing(true), &log, &[1]), None);
    assert_eq!(compacted(true, committing(true), &log, &[0]), Some("NewestKept"));
    assert_eq!(compacted(true, aborted, &log, &[0]), None);
    assert_eq!(compacted(true, aborted, &log, &[]), Some("NewestKept"));
    assert_eq!(
        compacted(true, aborted, &[record(0), Record { key: 1, ..record(1) }], &[1]),
        Some("NewestKept")
    );
    let log = [record(0), Record { is_tombstone: true, ..record(1) }];
    assert_eq!(compacted(false, aborted, &log, &[]), None);
    assert_eq!(compacted(true, aborted, &log, &[]), Some("NewestKept"));
    assert_eq!(compacted(false, aborted, &log, &[0]), Some("DeletedStays"));
}
