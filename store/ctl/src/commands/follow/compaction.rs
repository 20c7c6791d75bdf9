//! Compacts the target cluster of `quorate follow` up to the same point as the source cluster. Otherwise the
//! target would keep all history, and could exhaust a quota that is large enough for the source.
//!
//! The API has no cheap call that returns the compacted revision. So that revision is found by trying to read
//! one key at various past revisions.

use std::cell::Cell;

use quorate_api::proto::etcdserverpb as pb;
use quorate_client::{Client, ClientError};

use super::{ZERO, endpoints, fill, may_pass};

/// The error of a read or a compaction at a revision that is compacted already.
const COMPACTED: &str = "has been compacted";

/// The error of a write to a store whose quota is used up.
pub(super) const FULL: &str = "database space exceeded";

pub(super) struct Compaction {
    /// The revision up to which the target cluster has been told to compact.
    done: Cell<i64>,
}

impl Default for Compaction {
    fn default() -> Self {
        Compaction { done: Cell::new(fill::EMPTY) }
    }
}

impl Compaction {
    /// Compacts the target cluster if the source cluster has been compacted further. `applied` is the
    /// target's current revision.
    pub(super) async fn follow(
        &self,
        source: &Client,
        target: &Client,
        applied: i64,
    ) -> Result<(), ClientError> {
        let mut gone = self.done.get();
        if gone >= applied || !is_compacted(source, gone).await? {
            return Ok(());
        }
        let mut revision = applied;
        while revision - gone > 1 {
            let middle = gone + (revision - gone) / 2;
            if is_compacted(source, middle).await? { gone = middle } else { revision = middle }
        }
        match target.write(&pb::CompactionRequest { revision, physical: false }).await {
            Err(error) if may_pass(&error) => return Err(error),
            Err(error) if !error.says(COMPACTED) => {
                super::say(&format!("the target is not compacted: {error}"))
            }
            _ => {}
        }
        self.done.set(revision);
        Ok(())
    }
}

pub(super) async fn is_compacted(client: &Client, revision: i64) -> Result<bool, ClientError> {
    match client.read(&pb::RangeRequest { key: ZERO, revision, count_only: true, ..Default::default() }).await
    {
        Err(error) if error.says(COMPACTED) => Ok(true),
        answer => answer.map(|_| false),
    }
}

/// Returns the error for a target cluster whose quota stays used up. The usual remedy of deleting keys would
/// give the target revisions that the source cluster does not have.
pub(super) fn full(target: &Client) -> ClientError {
    ClientError::Input(format!(
        "the quota of the target {} is used up ({FULL}), although it is compacted like the source. Delete no keys \
         there. Raise its quota, or compact it further with `quorate compact`; an etcd then needs `quorate defrag` \
         and `quorate alarm disarm`. The same command goes on from there",
        endpoints(target)
    ))
}
