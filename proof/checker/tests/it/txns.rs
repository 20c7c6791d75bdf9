//! Helpers with short names, for building histories of transactions.

use bytes::Bytes;
use quorate_checker::isolation::{Op, Status, Transaction};

fn key(name: &str) -> Bytes {
    Bytes::copy_from_slice(name.as_bytes())
}

pub fn append(name: &str, value: u64) -> Op {
    Op::Append { key: key(name), value }
}

pub fn list(name: &str, values: &[u64]) -> Op {
    Op::List { key: key(name), values: values.to_vec() }
}

pub fn write(name: &str, value: u64) -> Op {
    Op::Write { key: key(name), value, version: None }
}

pub fn read(name: &str, value: u64) -> Op {
    Op::Read { key: key(name), value: Some(value), version: None }
}

pub fn nothing(name: &str) -> Op {
    Op::Read { key: key(name), value: None, version: None }
}

/// Sets the register version that `op` reports: the version seen by a read, or created by a write.
pub fn at(version: u64, mut op: Op) -> Op {
    if let Op::Write { version: place, .. } | Op::Read { version: place, .. } = &mut op {
        *place = Some(version);
    }
    op
}

/// Returns a committed transaction with a client (`process`) of its own. All transactions that this function
/// returns overlap in time.
pub fn txn(id: u64, ops: &[Op]) -> Transaction {
    Transaction {
        id,
        process: id,
        invoked: 0,
        completed: 1_000,
        status: Status::Committed,
        ops: ops.to_vec(),
    }
}

pub fn aborted(id: u64, ops: &[Op]) -> Transaction {
    Transaction { status: Status::Aborted, ..txn(id, ops) }
}

pub fn unknown(id: u64, ops: &[Op]) -> Transaction {
    Transaction { status: Status::Unknown, ..txn(id, ops) }
}

pub fn during(invoked: u64, completed: u64, txn: Transaction) -> Transaction {
    Transaction { invoked, completed, ..txn }
}

pub fn by(process: u64, txn: Transaction) -> Transaction {
    Transaction { process, ..txn }
}
