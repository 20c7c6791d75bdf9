//! Property **OneRevision**: a transaction has exactly one revision at each participant, and each of a
//! participant's revisions belongs to one transaction.
//!
//! Source: etcd gives each transaction one revision (`docs/etcd/reference.md`, Revisions), and the same must
//! hold for a transaction over several sites. All replicas of a site must report the same revision; a replica
//! may report it more than once.

use super::Txn;
use crate::Violation;
use alloc::collections::BTreeMap;
use alloc::format;

const PROPERTY: &str = "OneRevision";

/// Checks that, at each site, a transaction has only one revision and a revision only one transaction.
#[derive(Clone, Debug, Default)]
pub struct OneRevision {
    of: BTreeMap<(u64, Txn), u64>,
    by: BTreeMap<(u64, u64), Txn>,
}

impl OneRevision {
    pub fn new() -> Self {
        Self::default()
    }

    /// Records that `site` applied a transaction's writes as this revision.
    pub fn applied(&mut self, site: u64, txn: Txn, revision: u64) -> Result<(), Violation> {
        let before = *self.of.entry((site, txn)).or_insert(revision);
        if before != revision {
            let detail =
                format!("site {site} applied transaction {txn} as revision {before} and as {revision}");
            return Err(Violation::new(PROPERTY, detail));
        }
        let other = *self.by.entry((site, revision)).or_insert(txn);
        if other != txn {
            let detail = format!("site {site} applied transactions {other} and {txn} as revision {revision}");
            return Err(Violation::new(PROPERTY, detail));
        }
        Ok(())
    }

    /// Forgets a transaction that no replica of this site will apply any more.
    pub fn forget(&mut self, site: u64, txn: Txn) {
        if let Some(revision) = self.of.remove(&(site, txn)) {
            self.by.remove(&(site, revision));
        }
    }
}
