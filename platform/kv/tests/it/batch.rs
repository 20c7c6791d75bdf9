//! Compares `write_batch` with the transaction that it stands for.

use bytes::Bytes;
use proptest::prelude::*;
use quorate_kv::*;

use crate::common::{Store, bytes, random, then};

type Write = (Bytes, Option<Bytes>);

/// Returns batches, each with whether it compacts. A key can occur twice in one.
fn batches() -> impl Strategy<Value = Vec<(Vec<Write>, bool)>> {
    let value = prop::option::weighted(0.6, prop::sample::select(vec!["", "1", "2"]).prop_map(bytes));
    let writes = prop::collection::vec((random::key(), value), 0..6);
    prop::collection::vec((writes, prop::bool::weighted(0.2)), 1..20)
}

fn operation((key, value): Write) -> Op {
    match value {
        Some(value) => Op::Put(Put { key, value, ..Put::default() }),
        None => Op::DeleteRange(DeleteRange { range: KeyRange::single(key), prev_kv: false }),
    }
}

proptest! {
    #[test]
    fn a_batch_stores_what_a_transaction_stores(batches in batches()) {
        let [mut batched, mut transacted] = [Store::new().state, Store::new().state];
        for (index, (writes, must_compact)) in (1..).zip(batches) {
            batched.write_batch(writes.iter().map(|(key, value)| (key.to_vec(), value.clone())), must_compact);
            let txn = Command::Txn(Box::new(Txn { success: writes.into_iter().map(operation).collect(), ..then([]) }));
            let revision = transacted.execute_by(&Principal::Node, index, &txn).revision;
            if must_compact {
                transacted.execute_by(&Principal::Node, index, &Command::Compact { revision });
            }
            for state in [&mut batched, &mut transacted] {
                state.apply_noop(index, (1, 1));
            }
            prop_assert_eq!(batched.storage().meta(), transacted.storage().meta());
            prop_assert_eq!(batched.digest(), transacted.digest());
            prop_assert_eq!(State::restore(batched.storage().clone()).digest(), transacted.digest());
        }
    }
}

#[test]
fn a_long_history_is_compacted_unasked() {
    let mut state = Store::new().state;
    for _ in 0..2_500 {
        state.write_batch([(b"key".to_vec(), Some(bytes("")))], false);
    }
    assert!(state.compact_revision() > 1_500 && state.compact_revision() < state.revision());
}
