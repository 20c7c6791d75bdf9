//! The failure detector of a member. It watches the peers, the links between them, and the member's own disk.
//!
//! Every service copes with a member that is dead. So the detector turns each partial failure into that one,
//! or moves the leaderships away from it. `T` is the election timeout, but at least a second.
//!
//! | observation | after | consequence |
//! |---|---|---|
//! | a peer is silent, or does not hear this member | 1 s | it is *suspected*: requests prefer other members |
//! | the same | 2 T | it is *down*: its connections are closed, as if its process had ended |
//! | all peers are silent | T | this member's leaders send nothing more |
//! | other members reach a suspected peer | T more | the link is broken: both ends have a [`Handicap`] |
//! | a write to the disk does not return | T | the member has a handicap |
//! | the same | 2 T | the member *drops out*: it counts as dead, but still reports its condition |
//! | the disk is [low on space](Space::Low) | at once | the member has a handicap |
//! | the same | T | the replicas that need much space are *withdrawn*: they exchange no messages |
//! | the disk is [full](Space::Full) | T | the member drops out |
//!
//! A handicap, a withdrawal and a dropout end once their cause has been absent for 5 T.
//!
//! # Invariants
//!
//! 1. No safety property depends on a verdict. To consensus, a withdrawn replica is a partitioned one.
//! 2. A replica is withdrawn only while the healthy members form a quorum of its group. So a fault that all
//!    members share stops no group, and clients can still delete data when all disks are full. The exception
//!    is a write that has hung for 8 T: a group that needs the member then no longer keeps it in the others.
//! 3. Each member announces its own handicap, so all compare the same values. The detector moves a leadership
//!    only to a member with a lesser handicap, and so never in a circle.
//! 4. Time that passes while this member is paused is not held against its peers or its disk.
//!
//! The timeouts are fixed. An accrual detector would adapt to the network, but an operator could then not
//! tell how long a failover takes.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod condition;
mod detector;
mod disk;
mod peer;
mod timing;

pub use condition::{Condition, Dropout, Handicap};
pub use detector::{Action, Detector, LocalReplica};
pub use disk::{DiskSample, Space};
pub use timing::Timing;

type GroupId = u32;
