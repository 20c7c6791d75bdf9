//! Chooses the *holders*: the replicas of a cache that keep a table. The others are *witnesses*, which vote
//! and keep the journal.

use quorate_kv::{Directory, DirectoryEntry};
use quorate_protocol::Random;

/// The members that keep a cache's table in memory. Its other replicas, the witnesses, only vote and keep the
/// journal. Empty if there are no witnesses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holders(Vec<u64>);

impl Holders {
    /// Chooses the holders by rendezvous hashing, so that all members agree and a move changes at most one.
    pub fn of(directory: &Directory, cache: &DirectoryEntry) -> Holders {
        let copies = directory.cache_settings(cache.id).copies as usize;
        if !(1..cache.replicas.len()).contains(&copies) {
            return Holders::default();
        }
        let salt = Random::new(cache.id.into()).next_u64();
        let mut members = cache.replicas.clone();
        members.sort_by_key(|member| Random::new(member ^ salt).next_u64());
        members.truncate(copies);
        Holders(members)
    }

    pub fn is_witness(&self, member: u64) -> bool {
        !self.0.is_empty() && !self.0.contains(&member)
    }

    /// Returns a holder that should lead instead of `member`, if that is a witness.
    pub fn substitute(&self, member: u64) -> Option<u64> {
        self.is_witness(member).then(|| self.0[0])
    }
}
