//! Property **AC2**: a site cannot reverse its decision after it has reached one.
//!
//! Source: Bernstein, Hadzilacos and Goodman 1987, §7.3, AC2. A site may lose a decision in a crash if the
//! decision was neither durable nor sent to anyone. So a decision must be reported to this checker only after
//! the site has written it.

use super::{Decision, Txn};
use crate::Violation;
use alloc::collections::BTreeMap;
use alloc::format;

const PROPERTY: &str = "AC2";

/// Checks that no site reverses its decision on a transaction.
#[derive(Clone, Debug, Default)]
pub struct Stability {
    decisions: BTreeMap<(Txn, u64), Decision>,
}

impl Stability {
    pub fn new() -> Self {
        Self::default()
    }

    /// Records a decision that `site` has made or recovered.
    pub fn decided(&mut self, site: u64, txn: Txn, decision: Decision) -> Result<(), Violation> {
        match self.decisions.insert((txn, site), decision) {
            Some(before) if before != decision => {
                let detail = format!("transaction {txn}: site {site} had decided {before}, now {decision}");
                Err(Violation::new(PROPERTY, detail))
            }
            _ => Ok(()),
        }
    }

    /// Forgets a transaction that all sites have forgotten.
    pub fn forget(&mut self, txn: Txn) {
        let of: alloc::vec::Vec<(Txn, u64)> =
            self.decisions.range((txn, 0)..=(txn, u64::MAX)).map(|(key, _)| *key).collect();
        for key in of {
            self.decisions.remove(&key);
        }
    }
}
