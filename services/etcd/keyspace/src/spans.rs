//! The keys that commands read and write, as spans that can be locked.

use alloc::vec::Vec;

use bytes::Bytes;
use quorate_commit::{Span, Work};
use quorate_kv::{Command, KeyRange, Op, State, Storage, Txn};

pub fn span(range: &KeyRange) -> Span {
    match &range.end[..] {
        [] => Span::Key(range.key.clone()),
        [0] => Span::Range(range.key.clone(), None),
        _ => Span::Range(range.key.clone(), Some(range.end.clone())),
    }
}

/// Returns the spans of keys that a command may read and write. A command that touches no keys has none.
pub fn work<S: Storage>(command: &Command, state: &State<S>) -> Work {
    match command {
        Command::Put(put) => Work { writes: Vec::from([Span::Key(put.key.clone())]), ..Work::default() },
        Command::DeleteRange(delete) => Work { writes: Vec::from([span(&delete.range)]), ..Work::default() },
        Command::Txn(txn) => txn_work(txn),
        Command::LeaseRevoke { id } => {
            let keys = state.lease(*id).map_or_else(Vec::new, |lease| lease.keys);
            Work { writes: keys.into_iter().map(Span::Key).collect(), ..Work::default() }
        }
        // Loading a snapshot counts as writing every key, so it waits until no transaction holds a lock.
        Command::Load(_) => Work { writes: Vec::from([Span::Range(Bytes::new(), None)]), ..Work::default() },
        _ => Work::default(),
    }
}

/// Returns the spans of keys that a transaction may read and write in either branch.
pub fn txn_work(txn: &Txn) -> Work {
    let mut work = Work::default();
    add(txn, &mut work);
    work
}

fn add(txn: &Txn, work: &mut Work) {
    work.reads.extend(txn.compare.iter().map(|compare| span(&compare.range)));
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Range(range) => work.reads.push(span(&range.range)),
            Op::Put(put) => work.writes.push(Span::Key(put.key.clone())),
            Op::DeleteRange(delete) => work.writes.push(span(&delete.range)),
            Op::Txn(nested) => add(nested, work),
            Op::Empty => {}
        }
    }
}
