//! The data of a site: lists, registers and accounts with all their versions, and a revision that counts
//! transactions.
//!
//! This is the smallest data store that can still show every isolation anomaly. A transaction can read lists,
//! registers or whole ranges of them, append to a list, overwrite a register, and transfer money if the
//! balance suffices. A read returns all versions of a key, so a checker need not guess the order of writes.
//! No version is ever deleted: a read can be as of any timestamp, and at the end of a run the whole history
//! can be compared.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_commit::{Evaluation, Resource, Span, Timestamp, TxnId, Work};
use quorate_protocol::codec::{Malformed, Reader, Writer};
use quorate_protocol::layout;

/// The initial balance of each site's account in the simulated bank.
pub const BALANCE: i64 = 100;

/// Returns the key of the account at a site.
pub fn account(site: usize) -> Bytes {
    Bytes::from(format!("a{site}"))
}

/// All values that a key has had, one per version.
type Values = Vec<i64>;

/// The versions of a key, each with its commit timestamp.
type Versions = Vec<(Timestamp, i64)>;

/// An operation of a transaction at one site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    Read(Bytes),
    /// Reads all keys with a prefix.
    Scan(Bytes),
    /// Overwrites a register or appends to a list: both add a version.
    Put(Bytes, i64),
    /// Adds a number to the key's latest value. If the sum would be below zero, the whole transaction writes
    /// nothing.
    Add(Bytes, i64),
}

/// Keys with the values of all their versions.
pub type KeyHistories = Vec<(Bytes, Values)>;

/// The versioned data of one site. See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Data {
    pub revision: u64,
    keys: BTreeMap<Bytes, Versions>,
}

impl Op {
    /// Returns the key, or the prefix of a scan.
    pub fn key(&self) -> &Bytes {
        match self {
            Op::Read(key) | Op::Scan(key) | Op::Put(key, _) | Op::Add(key, _) => key,
        }
    }
}

/// Returns the range of all keys with a prefix.
fn prefix_range(prefix: &Bytes) -> (Bytes, Option<Bytes>) {
    let mut end = prefix.to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    (prefix.clone(), Some(end.into()))
}

/// Returns the work that a site does for these operations: the spans that they read and write, and the
/// encoded operations.
pub fn work(ops: &[Op]) -> Work {
    let mut work = Work::default();
    for op in ops {
        match op {
            Op::Read(key) => work.reads.push(Span::Key(key.clone())),
            Op::Scan(prefix) => {
                let (start, end) = prefix_range(prefix);
                work.reads.push(Span::Range(start, end));
            }
            Op::Put(key, _) => work.writes.push(Span::Key(key.clone())),
            Op::Add(key, _) => {
                work.reads.push(Span::Key(key.clone()));
                work.writes.push(Span::Key(key.clone()));
            }
        }
    }
    work.payload = encode_ops(ops);
    work
}

pub fn encode_ops(ops: &[Op]) -> Bytes {
    let mut out = Writer::new();
    out.list(ops);
    out.into_bytes()
}

/// Decodes the result of a site's operations: the keys that they have read, with all their versions.
pub fn decode_found(result: &Bytes) -> Result<KeyHistories, Malformed> {
    Reader::whole(result.clone())
}

fn decode_ops(payload: &Bytes) -> Vec<Op> {
    Reader::whole(payload.clone()).unwrap_or_default()
}

impl Data {
    /// Creates the initial data of a site.
    pub fn with_accounts(accounts: impl Iterator<Item = Bytes>, balance: i64) -> Self {
        let keys = accounts.map(|key| (key, vec![(Timestamp(0), balance)])).collect();
        Data { revision: 0, keys }
    }

    /// Returns all keys with a prefix, each with the values of all its versions.
    pub fn all(&self, prefix: &Bytes) -> KeyHistories {
        self.read_op(&Op::Scan(prefix.clone()), Timestamp(u64::MAX))
    }

    fn last(&self, key: &Bytes) -> i64 {
        self.keys.get(key).and_then(|versions| versions.last()).map_or(0, |(_, value)| *value)
    }

    /// Returns what an operation reads as of a timestamp. Operations that write also read their key.
    fn read_op(&self, op: &Op, at: Timestamp) -> KeyHistories {
        let values = |versions: &Versions| -> Values {
            versions.iter().filter(|(ts, _)| *ts <= at).map(|(_, value)| *value).collect()
        };
        match op {
            Op::Scan(prefix) => {
                let found = self.keys.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(prefix));
                found.map(|(key, versions)| (key.clone(), values(versions))).collect()
            }
            op => vec![(op.key().clone(), self.keys.get(op.key()).map(values).unwrap_or_default())],
        }
    }

    fn read_ops(&self, ops: &[Op], at: Timestamp) -> Bytes {
        let found: KeyHistories = ops.iter().flat_map(|op| self.read_op(op, at)).collect();
        let mut out = Writer::new();
        out.list(&found);
        out.into_bytes()
    }
}

impl Resource for Data {
    fn evaluate(&self, payload: &Bytes) -> Evaluation {
        let ops = decode_ops(payload);
        let is_covered = |op: &Op| match op {
            Op::Add(key, amount) => self.last(key) + amount >= 0,
            _ => true,
        };
        let answer = self.read_ops(&ops, Timestamp(u64::MAX));
        Evaluation { holds: ops.iter().all(is_covered), answer }
    }

    fn commit(&mut self, _txn: TxnId, ts: Timestamp, payload: &Bytes, first: bool) -> Bytes {
        self.revision += 1;
        for op in decode_ops(payload).into_iter().filter(|_| first) {
            let (key, value) = match op {
                Op::Read(_) | Op::Scan(_) => continue,
                Op::Put(key, value) => (key, value),
                Op::Add(key, amount) => {
                    let sum = self.last(&key) + amount;
                    (key, sum)
                }
            };
            self.keys.entry(key).or_default().push((ts, value));
        }
        Bytes::copy_from_slice(&self.revision.to_le_bytes())
    }

    fn read(&self, at: Timestamp, payload: &Bytes) -> Bytes {
        self.read_ops(&decode_ops(payload), at)
    }

    fn encode(&self, out: &mut Writer) {
        out.u64(self.revision);
        out.u32(self.keys.len() as u32);
        for (key, versions) in &self.keys {
            out.bytes(key);
            out.list(versions);
        }
    }

    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        Ok(Data { revision: input.u64()?, keys: input.list()?.into_iter().collect() })
    }
}

layout!(enum Op "operation" { 0 => Read(key), 1 => Scan(prefix), 2 => Put(key, value), 3 => Add(key, amount) });

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &'static str) -> Bytes {
        Bytes::from_static(name.as_bytes())
    }

    #[test]
    fn data_is_read_as_of_any_timestamp_and_survives_encoding() {
        let mut data = Data::with_accounts([key("a0")].into_iter(), 100);
        let txn = TxnId::default();
        let first = encode_ops(&[Op::Put(key("l1"), 7), Op::Add(key("a0"), -30)]);
        data.commit(txn, Timestamp(5), &first, true);
        data.commit(txn, Timestamp(9), &encode_ops(&[Op::Put(key("l1"), 8)]), true);
        data.commit(txn, Timestamp(11), &encode_ops(&[Op::Put(key("l1"), 9)]), false);
        assert_eq!(data.revision, 3);
        let scan = encode_ops(&[Op::Scan(key("l"))]);
        let read = |at| decode_found(&data.read(Timestamp(at), &scan)).expect("a result");
        assert_eq!(read(4), [(key("l1"), vec![])]);
        assert_eq!(read(5), [(key("l1"), vec![7])]);
        assert_eq!(read(20), [(key("l1"), vec![7, 8])]);
        assert!(data.evaluate(&encode_ops(&[Op::Add(key("a0"), -70)])).holds);
        assert!(!data.evaluate(&encode_ops(&[Op::Add(key("a0"), -71)])).holds);
        let mut out = Writer::new();
        data.encode(&mut out);
        assert_eq!(Data::decode(&mut Reader::new(out.into_bytes())), Ok(data));
    }
}
