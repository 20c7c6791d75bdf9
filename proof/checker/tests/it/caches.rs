//! Tests the checker of caches. Each property must fail on a bad history, and hold on a similar good one.

use quorate_checker::caches::{Element, Key, Outcome, Transaction, check_sync};

fn write(sent_at: u64, appends: &[(Key, Element)]) -> Transaction {
    let outcome = Outcome::Done { at: sent_at + 5, round: 1 };
    Transaction { sent_at, appends: appends.into(), outcome, ..Transaction::default() }
}

fn read(sent_at: u64, list: &[Element]) -> Transaction {
    Transaction { reads: vec![(0, list.into())], ..write(sent_at, &[]) }
}

fn violated(history: &[Transaction]) -> Option<&'static str> {
    check_sync(history).err().map(|violation| violation.property)
}

#[test]
fn a_write_counts_once_and_whole() {
    let with = |outcome| Transaction { outcome, ..write(0, &[(0, 1), (0, 2)]) };
    assert_eq!(violated(&[with(Outcome::Unknown), read(10, &[])]), None);
    assert_eq!(violated(&[with(Outcome::Unknown), read(10, &[1, 2])]), None);
    assert_eq!(violated(&[with(Outcome::Unknown), read(10, &[1])]), Some("Atomic"));
    assert_eq!(violated(&[with(Outcome::Unknown), read(10, &[1, 2, 1, 2])]), Some("AtMostOnce"));
    assert_eq!(violated(&[with(Outcome::Refused), read(10, &[1, 2])]), Some("AtMostOnce"));
    assert_eq!(violated(&[write(0, &[(0, 1)]), read(10, &[])]), Some("Durable"));
}

#[test]
fn reads_agree_with_one_order() {
    let with = |txn| violated(&[write(0, &[(0, 1)]), write(0, &[(0, 2)]), txn, read(20, &[1, 2])]);
    assert_eq!(with(read(3, &[1])), None);
    assert_eq!(with(read(3, &[2])), Some("ReadKept"));
    assert_eq!(with(read(10, &[1])), Some("Linearizability"));
    assert_eq!(with(Transaction { follows: Some(1), ..read(3, &[1]) }), Some("Linearizability"));
}

#[test]
fn a_deposed_leader_answers_only_earlier_requests() {
    let successor = || Transaction { outcome: Outcome::Done { at: 5, round: 2 }, ..read(0, &[]) };
    assert_eq!(violated(&[successor(), read(4, &[])]), None);
    assert_eq!(violated(&[successor(), read(6, &[])]), Some("DeposedSilent"));
}
