//! Tests a keyspace that takes part in transactions, but never coordinates one.

use quorate_commit::{Age, Body, Decision, Message, Protocol, SiteId, Timestamp, TxnId};
use quorate_group::{Context, Kind, Now, Replicated};
use quorate_keyspace::transactions::{TxnMessage, epoch};
use quorate_keyspace::{Config, Executor, Input, Keyspace, encode_work};
use quorate_kv::{MemoryStorage, State, Txn};

#[test]
fn old_decisions_are_forgotten() {
    let mut state = Keyspace::restore(State::restore(MemoryStorage::new())).expect("an empty state");
    let mut executor = Executor::new(Config::new(2, 0));
    let mut sizes = Vec::new();
    for number in 1..=20 {
        let now = Now { monotonic_ms: 0, wall_us: number * 30_000_000 };
        let mut context = Context {
            now,
            is_leader: true,
            is_established: true,
            proposals: Vec::new(),
            outputs: Vec::new(),
        };
        executor.on_role(&state, &mut context);
        let txn = TxnId { epoch: epoch(now.wall_us), coordinator: SiteId(1), number };
        let prepare = Body::Prepare {
            age: Age(number),
            protocol: Protocol::TwoPhase,
            participants: vec![SiteId(1), SiteId(2)],
            work: encode_work(Txn::default()).expect("a small transaction"),
            ts: Timestamp(now.wall_us),
        };
        for body in [prepare, Body::Decision(Decision::Abort)] {
            executor.step(
                &state,
                Input::Txn(TxnMessage::Message(SiteId(1), Message { txn, body })),
                &mut context,
            );
            for entry in std::mem::take(&mut context.proposals) {
                let proposal = Executor::<MemoryStorage>::decode(entry, 6).expect("a record");
                executor.apply(&mut state, number, proposal, &mut context);
            }
        }
        state.save();
        sizes.push(state.meta().transactions.len());
    }
    assert!(sizes[0] < sizes[1] && sizes[19] <= sizes[4], "{sizes:?}");
}
