//! Why the directory refuses a change.

use core::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    /// A keyspace's name is not a valid DNS label.
    BadName,
    Exists,
    NotFound,
    PortTaken,
    TooManyEntries,
    /// The change names a member that is not a voter of the cluster.
    MemberNotFound,
    /// The change would leave no member that may hold replicas.
    LastReplica,
    /// The memory quotas of a member's caches would add up to more than the member sets aside for caches.
    NoCacheMemory,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Error::BadName => "the name is not a label of a host name",
            Error::Exists => "the directory has an entry with this name already",
            Error::NotFound => "the directory has no entry with this name",
            Error::PortTaken => "another entry has the port",
            Error::TooManyEntries => "the directory has as many entries as allowed",
            Error::MemberNotFound => "the member is not a voter of the cluster",
            Error::LastReplica => "no other member may hold replicas",
            Error::NoCacheMemory => "a member lacks the memory for the cache",
        })
    }
}

impl core::error::Error for Error {}
