//! The object store, without its protocol: buckets, and a member's part in keeping their data.
//!
//! | term | meaning |
//! |---|---|
//! | bucket | a consensus group whose state has the records of objects. The conditions of writes are decided when a command is applied |
//! | record | the metadata of one object version, with the object's bytes if the object is small, and otherwise with the ids of its blobs |
//! | blob | the bytes of one upload or one part, in the [volumes](quorate_volumes). Its bucket owns it, and lists it as in use while any record refers to it |
//! | sweep | a command that raises a bucket's epoch, and compacts its history |
//!
//! [`bucket`] is the replicated state machine. [`ObjectStore`] does all of a member's other work for buckets.
//! This work is written as futures, which reach replicas and the network only through a [`BucketHost`] and
//! the host of the volumes. The server polls the futures on threads; the simulator polls them in an order
//! that its seed decides. A [`Host`] combines both of these hosts.
//!
//! The invariants of blobs and blocks are those of [`quorate_volumes`].
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod adapter;
mod backup;
pub mod bucket;
mod command;
mod error;
mod host;
mod lifecycle;
mod limits;
mod lock;
mod member;
mod message;
mod object;
mod query;
pub mod system;

pub use backup::{Import, Imported, LOCATION_DOCUMENT, MASTER_KEY_DOCUMENT, Saved};
pub use command::{
    Candidate, Changed, Command, Completion, Condition, Delete, NewObject, Operation, Outcome, Proposal,
    Token,
};
pub use error::Error;
pub use host::{BucketHost, Call, Host};
pub use lifecycle::Rule;
pub use limits::{MAX_COMMAND_BYTES, MAX_KEY_BYTES, MAX_OPERATIONS, MAX_PAGE, MAX_RECEIPTS, MAX_RENAMED};
pub use lock::{Clearance, DefaultRetention, Lock, Period, Retention, RetentionMode};
pub use member::{Bucket, Download, Losses, ObjectStore, Options, Writer};
pub use message::{Request, Response};
pub use object::{Attributes, Checksum, Content, Info, Object, Part, Summary, Upload, VersionId, Versioning};
pub use query::{Answer, Entry, List, Listed, Page, Query};
pub use quorate_kv::levels;
pub use quorate_volumes::{
    Blob, BlobId, BlockId, CodingReport, CodingTotals, DiskState, FreeSpace, Health, MemberState, Removal,
    Report, ScrubPosition, Severity, Task, folder,
};
pub use system::{ObjectPart, plaintext_size};

#[deprecated(since = "0.4.0", note = "renamed to `ObjectStore`")]
pub type Files = ObjectStore;

#[deprecated(since = "0.4.0", note = "renamed to `MemberState`")]
pub type Shared = MemberState;

#[deprecated(since = "0.4.0", note = "renamed to `FreeSpace`")]
pub type Room = FreeSpace;
