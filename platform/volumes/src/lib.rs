//! Replicated storage for data that are too large for a log, and the tasks that each member runs for it.
//!
//! | term | meaning |
//! |---|---|
//! | blob | the bytes of one upload. It never changes |
//! | block | a section of a blob: the unit that is sent, stored and repaired |
//! | volume | an entry of the directory that says which members keep a blob's blocks. It is placed and moved like a group |
//! | coded volume | a volume with `k + m` replicas, each of which has one fragment of every block of a *plain* volume |
//! | owner | a consensus group that lists the blobs which it needs: see [`Owner`] |
//! | epoch | a counter that an owner raises at intervals. An upload's age is counted in epochs, so that no clock decides what is garbage |
//!
//! An upload that began two or more epochs ago is *fenced*: it can no longer commit. The exception is an
//! upload that has *reserved* its blob, which makes the owner list the blob in advance.
//!
//! [`Volumes`] is written as futures that reach the clock, disk and network only through a [`Host`]. The
//! server polls these futures on threads. The simulator polls them in an order that its seed decides.
//!
//! Invariants:
//! 1. A blob is committed only after each of its blocks is on the disks of a majority of its volume's
//!    replicas.
//! 2. If an owner does not list a blob two epochs after its upload began, it will never list it. Only the
//!    blocks of such a blob are garbage.
//! 3. If a block is not garbage, a member removes its copy only after all replicas of the block's volume have
//!    confirmed that they have the block, or all replicas of its coded volume that they have their fragments.
//!    It removes a fragment only after the same, or after the position's holder has confirmed it.
//! 4. A reachable member is removed from the cluster only after a majority of the remaining replicas has
//!    confirmed having each of that member's blocks.
//! 5. Nothing is deleted on an absence that was not proven. Only its owner's list shows that a block is not
//!    needed, and only a member that answers and can read all its packs shows that it has no piece. So while
//!    an owner is silent, no move ends without its leaving members, and no retired volume is removed.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod blob;
mod changes;
mod clocks;
mod coding;
mod error;
pub mod folder;
pub mod growth;
mod host;
mod member;
mod message;
mod owner;
mod state;
pub mod tasks;

pub use blob::{Blob, BlobId, BlockId, FENCE_EPOCHS};
pub use changes::{BlobChange, ChangeLog, ChangePage, ChangesSince, Position};
pub use clocks::ClusterTime;
pub use coding::{CodingReport, CodingTotals};
pub use error::Error;
pub use host::{Call, DiskState, FreeSpace, Host, ScrubPosition, Severity, Task};
pub use member::{Download, Hints, MAX_WRITER_BLOCKS, Options, Removal, Volumes, Writer};
pub use message::{Health, Report, Request, Response};
pub use owner::Owner;
pub use state::MemberState;
