//! Property **AC1**: all sites that reach a decision reach the same one.
//!
//! Source: Bernstein, Hadzilacos and Goodman 1987, §7.3, AC1.

use super::{Decision, Txn};
use crate::Violation;
use alloc::collections::BTreeMap;
use alloc::format;

const PROPERTY: &str = "AC1";

/// Checks that all sites reach the same decision on a transaction, by comparing each with the first one.
#[derive(Clone, Debug, Default)]
pub struct Agreement {
    first: BTreeMap<Txn, (u64, Decision)>,
}

impl Agreement {
    pub fn new() -> Self {
        Self::default()
    }

    /// Records the decision of `site`, and checks it against earlier decisions.
    pub fn decided(&mut self, site: u64, txn: Txn, decision: Decision) -> Result<(), Violation> {
        let (first, known) = *self.first.entry(txn).or_insert((site, decision));
        if known == decision {
            return Ok(());
        }
        let detail = format!("transaction {txn}: site {first} decided {known}, site {site} {decision}");
        Err(Violation::new(PROPERTY, detail))
    }

    /// Forgets a transaction on which no site will decide any more.
    pub fn forget(&mut self, txn: Txn) {
        self.first.remove(&txn);
    }
}
