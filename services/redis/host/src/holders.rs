//! Chooses the *holders*: the replicas of a cache that keep a table. The others are *witnesses*, which vote
//! and keep the journal.

use quorate_kv::{Directory, DirectoryEntry};

/// The members that keep a cache's table in memory. Its other replicas, the witnesses, only vote and keep the
/// journal. Empty if there are no witnesses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holders(Vec<u64>);

impl Holders {
    pub fn of(directory: &Directory, cache: &DirectoryEntry) -> Holders {
        Holders(directory.cache_holders(cache))
    }

    pub fn is_witness(&self, member: u64) -> bool {
        !self.0.is_empty() && !self.0.contains(&member)
    }

    /// Returns a holder that should lead instead of `member`, if that is a witness.
    pub fn substitute(&self, member: u64) -> Option<u64> {
        self.is_witness(member).then(|| self.0[0])
    }
}
