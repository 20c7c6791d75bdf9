//! Property **AC5**: once all failures are repaired, and no new ones occur for long enough, every site
//! reaches a decision.
//!
//! Source: Bernstein, Hadzilacos and Goodman 1987, §7.3, AC5. Here "long enough" is a given time limit, in
//! the host's unit of time.

use super::Txn;
use crate::Violation;
use alloc::collections::BTreeMap;
use alloc::format;

const PROPERTY: &str = "AC5";

/// The checker of AC5, the termination property of atomic commit. It tracks the undecided sites, and when all
/// failures were last repaired.
#[derive(Clone, Debug)]
pub struct Termination {
    bound: u64,
    /// The time since which a site has waited for a decision, by transaction and site.
    open: BTreeMap<(Txn, u64), u64>,
    healed: Option<u64>,
}

impl Termination {
    /// Creates a checker that has seen no failures since time 0. `bound` is the maximum time for a decision.
    pub fn new(bound: u64) -> Self {
        Self { bound, open: BTreeMap::new(), healed: Some(0) }
    }

    /// Records that `site` takes part in a transaction and needs its decision.
    pub fn involved(&mut self, now: u64, site: u64, txn: Txn) {
        self.open.entry((txn, site)).or_insert(now);
    }

    /// Records that `site` has decided, or is no longer involved.
    pub fn decided(&mut self, site: u64, txn: Txn) {
        self.open.remove(&(txn, site));
    }

    pub fn failed(&mut self) {
        self.healed = None;
    }

    /// Records that all failures are repaired.
    pub fn healed(&mut self, now: u64) {
        self.healed = Some(now);
    }

    /// Checks that no site waits longer than allowed.
    pub fn check(&self, now: u64) -> Result<(), Violation> {
        let Some(healed) = self.healed else { return Ok(()) };
        let waits = |since: u64| now.saturating_sub(since.max(healed));
        let late = self.open.iter().find(|(_, since)| waits(**since) > self.bound);
        let Some(((txn, site), since)) = late else { return Ok(()) };
        let detail = format!(
            "transaction {txn}: site {site} takes part since {since}, all is well since {healed}, and it has not decided by {now}"
        );
        Err(Violation::new(PROPERTY, detail))
    }

    /// Returns the longest time that an undecided site has waited since all failures were repaired.
    pub fn longest(&self, now: u64) -> u64 {
        let Some(healed) = self.healed else { return 0 };
        self.open.values().map(|since| now.saturating_sub(healed.max(*since))).max().unwrap_or(0)
    }

    pub fn open(&self) -> usize {
        self.open.len()
    }
}
