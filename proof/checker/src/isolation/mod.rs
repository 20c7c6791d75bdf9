//! Properties **Serializable**, **SessionSerializable** and **StrictSerializable**: some serial order of the
//! transactions explains all reads. For the second property, this order must also preserve the order of each
//! process's own transactions. For the third, it must preserve real-time order.
//!
//! Sources: Adya, "Weak Consistency: A Generalized Theory and Optimistic Implementations for Distributed
//! Transactions" (PhD thesis, MIT 1999), for the dependencies and the names of the anomalies; Kingsbury and
//! Alvaro, "Elle: Inferring Isolation Anomalies from Experimental Observations" (VLDB 2020), for finding them
//! in client observations; Papadimitriou, "The Serializability of Concurrent Database Updates" (1979), for
//! why a search for the order itself is infeasible.
//!
//! Client observations determine which transaction must come before which (`edges`): writes to the same key
//! (ww), reads of another's write (wr), and reads of a value that another then overwrote (rw). A cycle of
//! these dependencies proves that no serial order explains the history, so the cycle is reported as an
//! anomaly. A history consists of [`Transaction`]s whose keys hold lists or registers.
//!
//! | file | content |
//! |---|---|
//! | `history` | recorded transactions |
//! | `anomaly` | kinds of anomalies |
//! | `index` | writers and readers of all versions; the known order of versions; anomalies that need no order |
//! | `edges`, `graph` | the graph of dependencies, whose size is linear in the history's length; its strongly connected components |
//! | `cycles`, `story` | cycles, their kinds, and their description |
//! | [`bank`], [`fractured`], [`long_fork`] | special cases that need no graph |
//!
//! Every reported anomaly is real: no order explains it (tested against all possible orders in
//! `tests/it/isolation_twin.rs`). Conversely, every anomaly is found in histories that are *fully observed*:
//! a final transaction reads each list completely, or the store reports the order of each register's
//! versions. Otherwise an anomaly may remain undetected.
//!
//! Two things are not checked: the reads of transactions that did not commit, and range reads (phantoms). A
//! workload that needs range reads should keep a range's content in a list, and read that list.

mod anomaly;
pub mod bank;
mod cycles;
mod edges;
pub mod fractured;
mod graph;
mod history;
mod index;
pub mod long_fork;
mod story;

pub use anomaly::{Anomaly, Kind, Time};
pub use history::{Op, Status, Transaction};

use crate::Violation;
use alloc::format;
use alloc::vec::Vec;
use graph::Mask;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Running the transactions one at a time, in some order, would give the same results.
    Serializable,
    /// Serializable, in an order that preserves the order of each client's own transactions.
    Session,
    /// Serializable, in an order where each transaction follows all that completed before it was invoked.
    Strict,
}

/// The maximum number of further anomalies that a report names after the most severe one.
const TOLD: usize = 16;

/// Returns all anomalies with respect to a [`Level`], the most severe first. Only the most severe cycle of
/// each strongly connected component is reported.
pub fn anomalies(history: &[Transaction], level: Level) -> Vec<Anomaly> {
    let time = match level {
        Level::Serializable => Mask::NONE,
        Level::Session => Mask::PROCESS,
        Level::Strict => Mask::PROCESS.and(Mask::TIME),
    };
    let mut index = index::Index::new(history);
    let mut found = core::mem::take(&mut index.anomalies);
    let graph = edges::graph(&index, &mut found, time);
    found.extend(cycles::find(&graph, time).iter().map(|cycle| story::describe(&index, cycle)));
    found.sort_by_key(|anomaly| (anomaly.time, anomaly.kind));
    found.dedup();
    found
}

/// Checks that the history satisfies an isolation level.
pub fn check(history: &[Transaction], level: Level) -> Result<(), Violation> {
    let found = anomalies(history, level);
    let Some(worst) = found.first() else { return Ok(()) };
    let property = match level {
        Level::Serializable => "Serializable",
        Level::Session => "SessionSerializable",
        Level::Strict => "StrictSerializable",
    };
    let more = match found.len() - 1 {
        0 => alloc::string::String::new(),
        more => {
            let kinds: Vec<&str> = found[1..].iter().take(TOLD).map(|anomaly| anomaly.kind.name()).collect();
            format!("\nand {more} more: {}", kinds.join(", "))
        }
    };
    Err(Violation::new(property, format!("{worst}{more}")))
}
