//! What a member knows of itself before it has a peer or a replica.
//!
//! | module | content |
//! |---|---|
//! | [`identity`] | the ids of members and clusters |
//! | [`known_disks`] | the identity of this member's disk, and those of its peers' disks |
//! | [`known_spans`] | how far its log and those of its peers have come |
//! | [`founder`], [`removal`] | the marker files of its data directory |
//! | [`level`] | the cluster's level |
//! | [`descriptors`] | its budget of file descriptors |
#![forbid(unsafe_code)]

pub mod descriptors;
pub mod founder;
pub mod identity;
pub mod known_disks;
pub mod known_spans;
pub mod level;
mod record_file;
pub mod removal;

use std::hash::{BuildHasher, Hasher};

/// Returns a random number, to randomize timeouts and to number requests. A restarted member gets different
/// numbers.
pub fn entropy() -> u64 {
    // The standard library seeds its hashers from the operating system.
    std::collections::hash_map::RandomState::new().build_hasher().finish()
}
