//! What Kafka's tools are told about the members' logs and disks.

use quorate_streams::Task;

/// The consensus group of the catalog, which does the work of Kafka's metadata quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quorum {
    pub leader: u64,
    pub term: u64,
    /// It is `None` if the member that is asked has no replica.
    pub commit_index: Option<u64>,
    pub replicas: Vec<QuorumReplica>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumReplica {
    pub member: u64,
    pub is_voter: bool,
    /// It is `None` if the member does not answer.
    pub last_index: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disk {
    pub total_bytes: u64,
    pub free_bytes: u64,
}

/// The answers may be a few seconds old, so that frequent callers put no load on the other members.
pub trait Inspector: Send + Sync {
    /// Returns `None` if no leader answers.
    fn quorum(&self) -> Task<'_, Option<Quorum>>;

    /// Returns the size of the file system that holds this member's segments, if it is known.
    fn disk(&self) -> Task<'_, Option<Disk>>;
}
