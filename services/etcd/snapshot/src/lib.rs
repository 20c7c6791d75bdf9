//! Reads and writes etcd's snapshot files. `etcdctl snapshot save` stores such files, and `etcdutl snapshot
//! status` and `restore` read them.
//!
//! A file consists of a bbolt database and the SHA-256 of that database. bbolt is etcd's storage library; it
//! calls its tables *buckets*, which have nothing to do with S3's. [`write()`] creates such a file from a
//! keyspace's state on disk, and [`read()`] creates a state from a file, so a cluster can migrate from etcd
//! to Quorate and back.
//!
//! | module | content |
//! |---|---|
//! | [`page`] | pages and their fields |
//! | [`tree`] | writes B+trees as a stream |
//! | [`database`] | reads them |
//! | [`export`], [`import`] | etcd's buckets, and the state that they stand for |
//! | [`load`] | converts etcd's buckets to commands, for a running store |
//! | [`access`] | the buckets of users and roles |
//!
//! Writing needs no temporary file, and memory for only a few pages: pages are streamed in the order of their
//! numbers. The meta pages come first but refer to the root page, which comes last, so the state is read
//! twice: first only to count the pages. The existing crates for bbolt's format update a file in place
//! through a memory map, which suits neither a stream nor a crate without `unsafe`.
//!
//! Source: bbolt's `page.go`, `node.go` and `db.go`; etcd's `server/mvcc/buckets`, `server/mvcc/kvstore.go`
//! and `etcdutl/snapshot/v3_snapshot.go`.
//!
//! Invariants: no file content can cause a panic or an endless loop. A file that was written here and read
//! again gives the same records, leases, users, roles, alarms and revisions.
#![forbid(unsafe_code)]

pub mod access;
mod continuation;
pub mod database;
pub mod export;
pub mod import;
pub mod load;
pub mod page;
pub mod tree;

pub use access::Protection;
pub use continuation::Continuation;
pub use export::{FilePlan, measure, write};
pub use import::{Revisions, read};
pub use load::commands;

use std::io;
use std::path::PathBuf;

use quorate_storage::StorageError;

/// The length of the SHA-256 at the end of a file.
pub const HASH_BYTES: u64 = 32;

#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error(transparent)]
    State(#[from] StorageError),
    /// Reading or writing a snapshot failed.
    #[error("the snapshot: {0}")]
    Io(#[from] io::Error),
    #[error("{path} is not an etcd snapshot, or is damaged: {what}")]
    Damaged { path: PathBuf, what: &'static str },
    /// The file has no hash: it was copied from a data directory instead of being saved as a snapshot.
    #[error("{path} has no hash at its end: if it is a copy of a member's file `db`, use --skip-hash-check")]
    NoHash { path: PathBuf },
    #[error("{path} does not have the SHA-256 at its end: it is incomplete or damaged; save it again")]
    WrongHash { path: PathBuf },
    #[error(
        "the saved keyspace {0}, and its copy would not, so more clients could read it: load it into a keyspace \
         that does, or add --accept-open-target"
    )]
    Exposed(&'static str),
    /// The callback that receives the snapshot's content has failed.
    #[error("the content is not taken")]
    Refused,
}
