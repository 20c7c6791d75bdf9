//! Property **ToldIsDurable**: an outcome reported to a client is decided, and durable.
//!
//! A client that was told "committed" relies on it, so the decision to commit must be durable. "Aborted" may
//! be reported without a durable decision, since under presumed abort a transaction without a decision counts
//! as aborted. But "aborted" must never be reported if a decision to commit is or becomes durable.

use super::{Decision, Txn};
use crate::Violation;
use alloc::collections::BTreeMap;
use alloc::format;

const PROPERTY: &str = "ToldIsDurable";

#[derive(Clone, Debug, Default)]
pub struct ToldIsDurable {
    durable: BTreeMap<Txn, Decision>,
    aborted: BTreeMap<Txn, u64>,
}

impl ToldIsDurable {
    pub fn new() -> Self {
        Self::default()
    }

    /// Records that a decision is durable.
    pub fn durable(&mut self, txn: Txn, decision: Decision) -> Result<(), Violation> {
        self.durable.entry(txn).or_insert(decision);
        match self.aborted.get(&txn) {
            Some(client) if decision == Decision::Commit => {
                let detail = format!(
                    "client {client} was told that transaction {txn} was aborted; then commit was durable"
                );
                Err(Violation::new(PROPERTY, detail))
            }
            _ => Ok(()),
        }
    }

    pub fn told(&mut self, client: u64, txn: Txn, decision: Decision) -> Result<(), Violation> {
        let known = self.durable.get(&txn).copied();
        let fail = |what: &str| {
            let detail = format!("client {client} was told {decision} of transaction {txn}, {what}");
            Err(Violation::new(PROPERTY, detail))
        };
        match (decision, known) {
            (Decision::Commit, None) => fail("and no decision is durable"),
            (Decision::Commit, Some(Decision::Abort)) => fail("and abort is durable"),
            (Decision::Abort, Some(Decision::Commit)) => fail("and commit is durable"),
            (Decision::Abort, None) => {
                self.aborted.insert(txn, client);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Forgets a transaction whose outcome will not be reported to any client any more.
    pub fn forget(&mut self, txn: Txn) {
        self.durable.remove(&txn);
        self.aborted.remove(&txn);
    }
}
