//! A member as its services see it: threads, sockets and files for the pure crates of the platform.
//!
//! A *member* has one log, one connection to each peer, and the client ports; the code calls this shared part
//! the *node*. A member holds replicas of *groups*, and each group belongs to the [`Service`] of its kind.
//! This crate knows no service. A folder may import only from the folders below it in this table, which
//! `cargo xtask verify` enforces:
//!
//! | folder | what it is |
//! |---|---|
//! | [`readings`] | the metrics whose values are collected at scrape time |
//! | [`volumes`] | the disk, the threads and the calls for the blocks of large data |
//! | [`cluster`] | the directory, the members, the level and the running services |
//! | [`ports`] | listeners, TLS and draining, for the [`Frontend`](ports::Frontend) of any protocol |
//! | [`replica`] | runs the orderer and the machine of a group of any kind; proposals, checkpoints, snapshots |
//! | `node`, exported here | what all groups share: [`log`], [`peers`], [`rpc`], [`workers`], [`metrics`] |
//!
//! | thread | owns | module |
//! |---|---|---|
//! | log | the write-ahead log of all groups | [`log`] |
//! | one for each connection to or from a peer | a socket | [`peers`] |
//! | clients (tokio) | listeners, the tasks of requests, most background tasks | [`ports`] |
//! | files (tokio) | the repair of blocks, and the threads that do blocking I/O on the blocks' disk | [`volumes`] |
//! | clock | the ticks of the first group | [`replica::clock`] |
//! | detector | the failure detector | [`cluster`] |
//! | consensus, one of the [`pools`] | the ticks of other groups; under load, it also runs cores | [`replica::consensus`] |
//! | apply, a pool | large batches for the state machines | [`replica::apply`] |
//! | checkpoint, a pool | the writing of state files | [`replica::checkpoint`] |
//!
//! A thread that cannot continue calls [`StopSignal::fail`](stop_signal::StopSignal::fail): the member stops
//! and acknowledges nothing more.
#![forbid(unsafe_code)]

pub mod cluster;
mod node;
pub mod ports;
pub mod readings;
pub mod replica;
pub mod volumes;

pub use cluster::{Cluster, Service};
pub use node::*;
