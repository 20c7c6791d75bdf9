//! A replication group without I/O: all the decisions of a replica, for any protocol and any kind of state.
//!
//! ```text
//!   peers, log, clock            committed entries, confirmed reads, roles
//!   proposals, reads ──▶ Orderer ────────────────────────────────────────▶ Machine ──▶ answers, events
//!                           ▲                                                 │
//!                           └──────── the leader's own commands, members ─────┘
//! ```
//!
//! | module | decides |
//! |---|---|
//! | [`orderer`] | the order of commands, by a consensus core; retention of the log, changes of the membership, quiescence |
//! | [`catch_up`] | how long the log and compacted records are kept for a replica that needs a snapshot |
//! | [`machine`] | what committed entries do to the state of a [`Kind`], and when reads may be served |
//! | [`commits`], [`transactions`] | a group's part in transactions across groups; their messages and clients |
//! | [`cluster`] | where groups have their replicas, which of them a member starts and removes, and whether each group can serve requests |
//!
//! The server runs these modules with real threads, files and sockets; the simulator runs them with simulated
//! ones. The orderer and the machine are separate values, so that ordering and applying can run in parallel.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod catch_up;
pub mod cluster;
pub mod commits;
mod kind;
pub mod machine;
mod meta;
pub mod orderer;
mod target;
pub mod transactions;

pub use kind::{Context, Kind, Now, Replicated};
pub use machine::Machine;
pub use meta::{applied_id, membership, position};
pub use orderer::Orderer;
pub use target::Target;

pub type GroupId = u32;

/// The group whose state lists the members of the cluster and all other groups.
pub const FIRST_GROUP: GroupId = 1;
