//! Tests which transactions a linearizable read must wait for.

use bytes::Bytes;
use quorate_commit::{Age, Decision, Protocol, Record, SiteId, Timestamp, TxnId};
use quorate_group::{Context, Kind, Now, Replicated};
use quorate_keyspace::{Config, Executor, Keyspace, LockWait, Proposal, encode_work};
use quorate_kv::{KeyRange, MemoryStorage, Op, Put, Range, State, Txn};

struct Site {
    executor: Executor<MemoryStorage>,
    state: Keyspace<MemoryStorage>,
    index: u64,
}

fn id(number: u64) -> TxnId {
    TxnId { number, ..TxnId::default() }
}

fn range(key: &'static str, end: &'static str) -> Range {
    Range { range: KeyRange { key: key.into(), end: end.into() }, ..Range::default() }
}

impl Site {
    fn new() -> Self {
        let state = Keyspace::restore(State::restore(MemoryStorage::new())).expect("it is empty");
        Site { executor: Executor::new(Config::new(2, 0)), state, index: 0 }
    }

    fn apply(&mut self, record: Record) {
        let (now, proposals, outputs) = (Now::default(), Vec::new(), Vec::new());
        let mut context = Context { now, is_leader: false, is_established: false, proposals, outputs };
        self.index += 1;
        self.executor.apply(&mut self.state, self.index, Proposal::Record(record), &mut context);
    }

    fn lock(&mut self, number: u64, key: &'static str) {
        let put = Op::Put(Put { key: Bytes::from(key), ..Put::default() });
        self.apply(Record::Prepare {
            txn: id(number),
            age: Age(number),
            protocol: Protocol::TwoPhase,
            participants: vec![SiteId(2), SiteId(3)],
            work: encode_work(Txn { success: vec![put], ..Txn::default() }).expect("it is flat"),
            ts: Timestamp(number),
        });
    }

    fn commit(&mut self, number: u64) {
        let decision = Decision::Commit { ts: Timestamp(100 * number), first: true };
        self.apply(Record::Resolve { txn: id(number), decision, known: true });
    }
}

#[test]
fn a_read_of_one_key_waits_only_for_the_holder_that_it_found() {
    let (mut site, mut wait, read) = (Site::new(), LockWait::default(), range("a", ""));
    site.lock(1, "a");
    assert!(!LockWait::default().is_range_blocked(&site.state, &range("b", "")));
    assert!(wait.is_range_blocked(&site.state, &read));
    site.lock(2, "b");
    site.commit(2);
    assert!(wait.is_range_blocked(&site.state, &read));
    site.commit(1);
    site.lock(3, "a");
    assert!(!wait.is_range_blocked(&site.state, &read));
    assert!(LockWait::default().is_range_blocked(&site.state, &read), "a later read waits for the next");
}

#[test]
fn a_read_of_several_keys_waits_until_none_is_locked() {
    let (mut site, mut waits) = (Site::new(), [LockWait::default(); 2]);
    let txn = Txn { success: ["a", "b"].map(|key| Op::Range(range(key, ""))).into(), ..Txn::default() };
    let mut are_blocked = |site: &Site| {
        [waits[0].is_range_blocked(&site.state, &range("a", "z")), waits[1].is_txn_blocked(&site.state, &txn)]
    };
    site.lock(1, "a");
    assert_eq!(are_blocked(&site), [true; 2]);
    site.lock(2, "b");
    site.commit(1);
    assert_eq!(are_blocked(&site), [true; 2]);
    site.commit(2);
    assert_eq!(are_blocked(&site), [false; 2]);
}
