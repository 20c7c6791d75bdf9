//! Property **Linearizability**: each key behaves like one register whose operations happen one at a time,
//! each at an instant between its invocation and its response.
//!
//! Sources: Herlihy & Wing 1990 for the property and its locality; Wing & Gong 1993 and Lowe 2017 for the
//! search with memoisation. Locality means that a history is linearizable if the history of each object is.
//! So keys are searched one by one, which Lowe calls P-compositionality.
//!
//! # The search
//!
//! etcd's responses contain more than those of a plain register: every header has the revision that the store
//! had at the instant when the operation took effect. This has two consequences for the search.
//!
//! - *The order of answered operations is fixed* ([`order`]): they are sorted by revision. Within one
//!   revision the write comes before the reads, and the order of the reads does not matter. It only remains
//!   to compare that order with real time.
//! - *Only ambiguous writes remain to be placed* ([`search`]). A write is *ambiguous* if its client never
//!   learned the outcome. Each may go into any gap between answered operations that ends after its
//!   invocation, or nowhere. If real time allows a write in one gap, it also allows it in all later ones, so
//!   ambiguous operations with equal effect are interchangeable and only their number matters. Values that
//!   were never read are equivalent.
//!
//! The revision of an ambiguous write is unknown, so the register ([`model`]) is symbolic: its revisions are
//! intervals that each response narrows, and a read makes them exact.
//!
//! The search inserts a write only if a response has no other explanation. When the search reaches a dead
//! end, it remembers that state, together with the ambiguous writes that it has used to get there. It
//! explores such a state again only if it arrives there without having used all of those writes.
//!
//! # Caveats
//!
//! The store must be empty at the start of the history, and every change of a key must come from a recorded
//! operation. The search is exponential only in ambiguous compare-and-swaps and in values written several
//! times; if it exceeds its limit of steps, it reports a violation that says "undecided". The tests compare
//! it with a brute-force implementation that enumerates orders and revisions.

mod model;
mod order;
mod search;

use crate::Violation;
use crate::history::{Completion, Operation};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use bytes::Bytes;

const PROPERTY: &str = "Linearizability";

/// Checks that the operations on each key are linearizable. The keys are checked in byte order.
pub fn check(operations: &[Operation]) -> Result<(), Violation> {
    let mut keys: BTreeMap<&Bytes, Vec<&Operation>> = BTreeMap::new();
    for operation in operations.iter().filter(|operation| operation.outcome != Completion::Failed) {
        keys.entry(operation.call.key()).or_default().push(operation);
    }
    for operations in keys.values() {
        check_key(operations)?;
    }
    Ok(())
}

fn check_key(operations: &[&Operation]) -> Result<(), Violation> {
    let order = order::Order::new(operations)?;
    let ambiguous: Vec<&Operation> =
        operations.iter().copied().filter(|operation| operation.outcome == Completion::Ambiguous).collect();
    search::Search::new(&order, &ambiguous).run()
}
