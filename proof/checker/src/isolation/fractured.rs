//! Property **NoFracturedRead**: if a reader sees one write of a transaction, it must not miss the others.
//! For every other key that the transaction wrote, the reader sees that write or a later one.
//!
//! Source: Bailis, Fekete, Hellerstein, Ghodsi and Stoica, "Scalable Atomic Visibility with RAMP
//! Transactions" (SIGMOD 2014), §3.1, fractured reads. This check covers the two cases that do not depend on
//! the order of versions. In both, a transaction T wrote two keys, and a reader sees T's write to the first
//! key.
//!
//! * The reader sees the initial version of the second key.
//! * The reader sees the second key as written by another transaction U, which also wrote *both* keys.
//!   Whichever of T and U came later, the reader has missed one of its two writes.

use super::history::{Name, Op, Status, Transaction};
use crate::Violation;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;
use bytes::Bytes;

const PROPERTY: &str = "NoFracturedRead";

/// Checks that no committed transaction saw one of another transaction's register writes but missed another.
pub fn check(history: &[Transaction]) -> Result<(), Violation> {
    let mut writers: BTreeMap<(&Bytes, u64), &Transaction> = BTreeMap::new();
    let mut wrote: BTreeSet<(u64, &Bytes)> = BTreeSet::new();
    for txn in history {
        for op in &txn.ops {
            if let Op::Write { key, value, .. } = op {
                writers.insert((key, *value), txn);
                wrote.insert((txn.id, key));
            }
        }
    }
    for reader in history.iter().filter(|txn| txn.status == Status::Committed) {
        let reads: Vec<(&Bytes, Option<&Transaction>)> = (reader.ops.iter())
            .filter_map(|op| match op {
                Op::Read { key, value: Some(value), .. } => Some((key, Some(*writers.get(&(key, *value))?))),
                Op::Read { key, value: None, .. } => Some((key, None)),
                _ => None,
            })
            .filter(|(key, _)| !wrote.contains(&(reader.id, key)))
            .collect();
        for (key, writer) in &reads {
            let Some(writer) = writer else { continue };
            for (other, origin) in &reads {
                let both =
                    |txn: &Transaction| wrote.contains(&(txn.id, key)) && wrote.contains(&(txn.id, other));
                let torn = origin.is_none_or(|origin| origin.id != writer.id && both(origin));
                if both(writer) && torn {
                    let (one, two) = (Name(key), Name(other));
                    let from =
                        origin.map_or_else(|| "before all writes".into(), |origin| format!("by {origin}"));
                    let what =
                        format!("{one} as written by {writer}\n  but {two} {from}\n  read by {reader}");
                    return Err(Violation::new(PROPERTY, what));
                }
            }
        }
    }
    Ok(())
}
