//! The object store, without its protocol: buckets, and a member's part in keeping their data.
//!
//! | term | meaning |
//! |---|---|
//! | bucket | a consensus group whose state has the records of objects. Conditions are decided when a command is applied |
//! | record | what is known of one version of an object, with its bytes if they are few, and otherwise with its blobs |
//! | blob | the bytes of one upload or one part. It never changes, and its bucket lists it while any record names it |
//! | block | a section of a blob: what is sent, stored and repaired |
//! | volume | an entry of the directory that says which members keep a blob's blocks. It is placed and moved like a keyspace |
//! | epoch | a counter in a bucket that every sweep raises. It fences uploads, so no clock decides what is garbage |
//!
//! [`bucket`] is the replicated state machine. [`Files`] is everything that a member does around it. That is
//! written as futures which reach clock, disk and network only through a [`Host`]: the server polls them with
//! threads, the simulator in an order that its seed decides.
//!
//! Invariants:
//! 1. A blob is committed only after each of its blocks is on the disks of a majority of its volume's
//!    replicas.
//! 2. A bucket that does not list a blob two epochs after its upload began never will. Only then are its
//!    blocks garbage.
//! 3. A member removes any other block only after all replicas of its volume have confirmed that they have
//!    it.
//! 4. A member that answers leaves the cluster only after a majority of the replicas that stay has confirmed
//!    each of its blocks.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod blob;
pub mod bucket;
mod clocks;
mod command;
mod error;
pub mod folder;
mod host;
mod lifecycle;
mod limits;
mod member;
mod message;
mod object;
mod query;
mod shared;

pub use blob::{Blob, BlobId, BlockId};
pub use command::{
    Candidate, Changed, Command, Completion, Condition, Delete, NewObject, Operation, Outcome, Proposal,
};
pub use error::Error;
pub use host::{Call, DiskState, Host, Room, ScrubPosition, Severity, Task};
pub use lifecycle::Rule;
pub use limits::{MAX_COMMAND_BYTES, MAX_KEY_BYTES, MAX_OPERATIONS, MAX_PAGE, MAX_RENAMED};
pub use member::{Bucket, Download, Files, Options, Removal, Writer};
pub use message::{Health, Report, Request, Response};
pub use object::{Attributes, Checksum, Content, Info, Object, Part, Summary, Upload, VersionId, Versioning};
pub use query::{Answer, Entry, List, Page, Query};
pub use shared::Shared;
