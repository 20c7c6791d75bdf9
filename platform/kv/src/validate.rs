//! The checks of a request that do not need the state. The API runs them before it proposes a command.
//!
//! Source: `docs/etcd/reference.md`, sections "Range", "Put and DeleteRange" and "Txn". The checks run in the
//! same order as in etcd, because a client sees only the first error.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;

use crate::Error;
use crate::command::{Command, DeleteRange, KeyRange, MemberChange, Op, Put, Range, Txn};
use crate::span::{End, Span};
use crate::state::MAX_TTL;

/// The maximum nesting depth of transactions. It applies whatever the limit on operations is, because the
/// functions that process transactions are recursive.
const MAX_DEPTH: usize = 128;

/// Checks a command. `max_txn_ops` limits the number of operations in a transaction (etcd's default is 128).
///
/// # Errors
/// Returns the error of the first check that fails.
pub fn validate(command: &Command, max_txn_ops: usize) -> Result<(), Error> {
    match command {
        Command::Put(put) => validate_put(put),
        Command::DeleteRange(delete) => validate_delete_range(delete),
        Command::Txn(txn) => validate_txn(txn, max_txn_ops),
        Command::LeaseGrant { ttl, .. } if *ttl > MAX_TTL => Err(Error::LeaseTtlTooLarge),
        Command::Compact { .. }
        | Command::SkipRevisions { .. }
        | Command::LeaseGrant { .. }
        | Command::LeaseRevoke { .. }
        | Command::Publish(_)
        | Command::Auth(_)
        | Command::Alarm(_)
        | Command::Downgrade(_)
        | Command::Events(_)
        | Command::Keyspace(_)
        | Command::Level(_)
        | Command::Load(_) => Ok(()),
        Command::Member(change) => validate_member_change(change),
    }
}

/// Checks a change of the members.
///
/// # Errors
/// Returns [`Error::BadMemberUrls`] if an added or updated member has no peer URL, or an empty one.
pub fn validate_member_change(change: &MemberChange) -> Result<(), Error> {
    match change {
        MemberChange::Add { peer_urls, .. } | MemberChange::Update { peer_urls, .. }
            if peer_urls.is_empty() || peer_urls.iter().any(String::is_empty) =>
        {
            Err(Error::BadMemberUrls)
        }
        _ => Ok(()),
    }
}

/// Checks a read.
///
/// # Errors
/// Returns [`Error::EmptyKey`] if the key is empty.
pub fn validate_range(range: &Range) -> Result<(), Error> {
    present(&range.range)
}

/// Checks a put.
///
/// # Errors
/// Returns [`Error::EmptyKey`] if the key is empty. Returns [`Error::ValueProvided`] if the put has a value
/// despite `ignore_value`, and [`Error::LeaseProvided`] if it has a lease despite `ignore_lease`.
pub fn validate_put(put: &Put) -> Result<(), Error> {
    if put.key.is_empty() {
        return Err(Error::EmptyKey);
    }
    if put.ignore_value && !put.value.is_empty() {
        return Err(Error::ValueProvided);
    }
    if put.ignore_lease && put.lease != 0 {
        return Err(Error::LeaseProvided);
    }
    Ok(())
}

/// Checks a deletion.
///
/// # Errors
/// Returns [`Error::EmptyKey`] if the key is empty.
pub fn validate_delete_range(delete: &DeleteRange) -> Result<(), Error> {
    present(&delete.range)
}

/// Checks a transaction, including both its branches and all nested transactions.
///
/// # Errors
/// Returns [`Error::TooManyOps`] if the transaction is too large or nested too deeply, and
/// [`Error::DuplicateKey`] if it changes a key twice. Also fails if a comparison or an operation is invalid.
pub fn validate_txn(txn: &Txn, max_txn_ops: usize) -> Result<(), Error> {
    check_txn(txn, max_txn_ops, 0)?;
    for ops in [&txn.success, &txn.failure] {
        // A branch can change a key twice only if it has several operations or a nested transaction.
        if matches!(ops[..], [Op::Txn(_)] | [_, _, ..]) {
            footprint(ops)?;
        }
    }
    Ok(())
}

fn present(range: &KeyRange) -> Result<(), Error> {
    if range.key.is_empty() { Err(Error::EmptyKey) } else { Ok(()) }
}

/// Checks the size and the operations of a transaction. Its size is the length of the longest of its three
/// lists, and must not exceed `most`. The limit for a nested transaction is `most` minus that size.
fn check_txn(txn: &Txn, most: usize, depth: usize) -> Result<(), Error> {
    let ops = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
    if ops > most || depth > MAX_DEPTH {
        return Err(Error::TooManyOps);
    }
    for compare in &txn.compare {
        present(&compare.range)?;
    }
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Range(range) => validate_range(range)?,
            Op::Put(put) => validate_put(put)?,
            Op::DeleteRange(delete) => validate_delete_range(delete)?,
            Op::Txn(nested) => check_txn(nested, most - ops, depth + 1)?,
            Op::Empty => return Err(Error::KeyNotFound),
        }
    }
    Ok(())
}

/// The keys that a list of operations may change, for etcd's rule against changing a key
/// twice in a transaction.
#[derive(Default)]
struct Footprint<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletes: Deletes<'a>,
}

impl<'a> Footprint<'a> {
    fn put(&mut self, key: &'a [u8]) -> Result<(), Error> {
        if self.deletes.contains(key) || !self.puts.insert(key) {
            return Err(Error::DuplicateKey);
        }
        Ok(())
    }
}

/// A set of deleted keys. It holds single keys, and disjoint intervals as a map from start to end.
#[derive(Default)]
struct Deletes<'a> {
    keys: BTreeSet<&'a [u8]>,
    intervals: BTreeMap<&'a [u8], &'a [u8]>,
}

impl<'a> Deletes<'a> {
    fn contains(&self, key: &[u8]) -> bool {
        let before = self.intervals.range::<&[u8], _>(..=key).next_back();
        self.keys.contains(key) || before.is_some_and(|(_, end)| key < *end)
    }

    fn add(&mut self, span: Span<'a>) {
        match span.end {
            End::Single => {
                self.keys.insert(span.start);
            }
            End::Before(end) => self.add_interval(span.start, end),
            // A range end of `\0` means "no upper bound", but etcd's check for duplicate keys treats it as an
            // ordinary key. That makes the interval empty, so an open-ended deletion conflicts with nothing.
            End::Open => {}
        }
    }

    /// Adds `start..end`, merging the intervals that it touches.
    fn add_interval(&mut self, mut start: &'a [u8], mut end: &'a [u8]) {
        if end <= start {
            return;
        }
        while let Some((first, last)) = self.intervals.range::<&[u8], _>(..=end).next_back() {
            let (first, last) = (*first, *last);
            if last < start {
                break;
            }
            self.intervals.remove(first);
            (start, end) = (start.min(first), end.max(last));
        }
        self.intervals.insert(start, end);
    }

    fn merge(&mut self, other: Deletes<'a>) {
        self.keys.extend(other.keys);
        for (start, end) in other.intervals {
            self.add_interval(start, end);
        }
    }
}

/// Returns the keys that a list of operations may change, or an error if the operations change a key twice
/// (`docs/etcd/reference.md`, "Limits and duplicate keys").
///
/// A put in a nested transaction conflicts with a deletion of its key in `ops` itself or in an earlier nested
/// transaction, but not in a later one. The two branches of one nested transaction may put the same key, and
/// one branch may delete a key that the other puts.
fn footprint(ops: &[Op]) -> Result<Footprint<'_>, Error> {
    let mut seen = Footprint::default();
    for op in ops {
        if let Op::DeleteRange(delete) = op {
            seen.deletes.add(Span::from(&delete.range));
        }
    }
    for op in ops {
        if let Op::Txn(nested) = op {
            let then = footprint(&nested.success)?;
            let otherwise = footprint(&nested.failure)?;
            for key in then.puts.union(&otherwise.puts) {
                seen.put(key)?;
            }
            seen.deletes.merge(then.deletes);
            seen.deletes.merge(otherwise.deletes);
        }
    }
    for op in ops {
        if let Op::Put(put) = op {
            seen.put(&put.key)?;
        }
    }
    Ok(seen)
}
