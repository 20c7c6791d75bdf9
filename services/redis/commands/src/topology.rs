//! What a leader remembers in order to act as a sentinel. None of it is replicated.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;

use sha2::{Digest, Sha256};

use crate::contract::{ClientId, Facts};
use crate::session::Profile;

/// The size of each of the two generations of [`Programs`].
const MAX_PROGRAMS: usize = 4096;

/// A library's name counts only up to this length.
const MAX_LIBRARY_BYTES: usize = 64;

/// A host and a port.
pub(crate) type Address = (String, u16);

#[derive(Debug, Default)]
pub(crate) struct Topology {
    /// The last change of the leader. A leader that succeeds itself keeps it.
    pub switch: Switch,
    /// The attached clients that have subscribed to Sentinel's events.
    pub subscribers: BTreeSet<ClientId>,
    /// The addresses of which the subscribers have been told.
    pub announced: Facts,
    /// The time at which `announced` is next compared with the host's view.
    pub poll_ms: u64,
    /// The time at which this leader first saw that a replica is down.
    pub down_since_ms: BTreeMap<Address, u64>,
    pub programs: Programs,
}

#[derive(Debug, Default)]
pub(crate) struct Switch {
    pub epoch: u64,
    pub at_ms: u64,
    /// `None` if this member has known no other leader since it started, or if that one has been removed.
    pub from: Option<Address>,
}

/// The connections from one IP address that name the same client library.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Program {
    /// The time at which it last asked for the replicas.
    pub listed_ms: Option<u64>,
    /// A new subscription of it has been told of the last switch.
    pub is_notified: bool,
    /// The time of its last query after that.
    pub followed_ms: Option<u64>,
}

/// The programs that have used Sentinel. When the newer generation is full, it replaces the older one.
#[derive(Debug, Default)]
pub(crate) struct Programs {
    newer: BTreeMap<[u8; 32], Program>,
    older: BTreeMap<[u8; 32], Program>,
}

impl Programs {
    pub fn get(&self, profile: &Profile) -> Program {
        let key = key_of(profile);
        self.newer.get(&key).or(self.older.get(&key)).copied().unwrap_or_default()
    }

    pub fn get_mut(&mut self, profile: &Profile) -> &mut Program {
        let known = self.get(profile);
        if self.newer.len() >= MAX_PROGRAMS {
            self.older = core::mem::take(&mut self.newer);
        }
        self.newer.entry(key_of(profile)).or_insert(known)
    }
}

/// Returns the name of a client's library, without the part in parentheses that a framework may append.
pub(crate) fn library_of(profile: &Profile) -> &[u8] {
    let name = &profile.library[..profile.library.len().min(MAX_LIBRARY_BYTES)];
    name.split(|byte| *byte == b'(').next().unwrap_or_default()
}

fn key_of(profile: &Profile) -> [u8; 32] {
    let host = profile.origin.address.rsplit_once(':').map_or("", |(host, _)| host);
    Sha256::new().chain_update(host).chain_update(" ").chain_update(library_of(profile)).finalize().into()
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::{MAX_PROGRAMS, Profile, Programs};

    #[test]
    fn only_the_most_recent_programs_are_remembered() {
        let profile = |at: usize| Profile { library: at.to_string().into(), ..Profile::default() };
        let mut programs = Programs::default();
        (0..=2 * MAX_PROGRAMS).for_each(|at| programs.get_mut(&profile(at)).is_notified = true);
        assert_eq!([0, MAX_PROGRAMS].map(|at| programs.get(&profile(at)).is_notified), [false, true]);
    }
}
