//! Property **NoOrphanLock**: every lock at a site belongs to a transaction that the site has recorded and
//! not yet resolved.
//!
//! An orphaned lock would never be released. It arises if the site has forgotten its vote, or has finished a
//! transaction without releasing its locks. Conversely, a site that voted yes and has not decided must hold
//! its locks: see `need` in [`check`].

use super::Txn;
use crate::Violation;
use alloc::collections::BTreeSet;
use alloc::format;

const PROPERTY: &str = "NoOrphanLock";

/// Checks one site, given the holders of locks and the unresolved transactions.
///
/// `need` lists the unresolved transactions that must hold a lock, since they wrote or read at this site.
pub fn check(
    site: u64,
    holders: impl IntoIterator<Item = Txn>,
    unresolved: &BTreeSet<Txn>,
    need: impl IntoIterator<Item = Txn>,
) -> Result<(), Violation> {
    let holders: BTreeSet<Txn> = holders.into_iter().collect();
    if let Some(txn) = holders.difference(unresolved).next() {
        let detail =
            format!("site {site} holds a lock for transaction {txn}, of which it has no unresolved record");
        return Err(Violation::new(PROPERTY, detail));
    }
    match need.into_iter().find(|txn| !holders.contains(txn)) {
        None => Ok(()),
        Some(txn) => {
            let detail = format!("site {site} has voted for transaction {txn}, and holds no lock for it");
            Err(Violation::new(PROPERTY, detail))
        }
    }
}
