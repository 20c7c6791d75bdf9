//! A member of a cluster: threads, sockets, configuration, metrics.
//!
//! All decisions are made by pure values in other crates. This crate gives those values time, a disk, a
//! network and clients. A *member* has one log, one connection to each peer, and the client ports; the code
//! calls this shared part the *node*. A member holds one or more *groups*; a group is a replicated state
//! machine with a consensus core of its own.
//!
//! Imports point down this list only; `cargo xtask verify` enforces it:
//!
//! | folder | what it is |
//! |---|---|
//! | [`start`] | opens ports and files, finds the member's identity, puts everything together, and stops it again |
//! | [`edge`] | client connections: HTTP/2, plain HTTP, metrics |
//! | [`services`] | etcd's gRPC services; every call is admitted at one place |
//! | [`files`] | the object store: buckets with their clients, blocks, and the tunnels for them |
//! | [`group`] | a keyspace with its clients: requests, leases, users, watches, transactions |
//! | [`replica`] | runs the orderer and the machine of a group of any kind; checkpoints and snapshots |
//! | [`node`] | what all groups share: log, peers, mailboxes, metrics |
//! | [`config`] | what an operator can set |
//!
//! | thread | owns | module |
//! |---|---|---|
//! | log | the write-ahead log of all groups | [`node::log`] |
//! | to a peer, from a peer | a socket | [`node::peers`] |
//! | edge | HTTP/2 connections, and the batch of their frequent calls | [`edge::worker`], [`edge::batch`] |
//! | clients (tokio) | tasks of services, HTTP/1 connections | [`edge::listener`], [`services`] |
//! | files (tokio) | S3 connections, repair, and the threads that wait for the disk of blocks | [`edge::s3`], [`files`] |
//! | consensus, one for each group | the core's clock, and the core when there is much to do | [`replica::consensus`] |
//! | apply, one for each group | large batches for the state machine | [`replica::apply`] |
//! | watch, one for each group | the hub of watchers | [`group::watches`] |
//! | checkpoint, one for each group | writes to the state file | [`replica::checkpoint`] |
//!
//! A thread that cannot continue calls [`StopSignal::fail`](node::stop_signal::StopSignal::fail): the member
//! stops and acknowledges nothing more.
#![forbid(unsafe_code)]

pub mod config;
mod edge;
mod files;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod group;
mod node;
mod replica;
mod services;
mod start;

pub use config::{Config, Protocol};
pub use node::descriptors::raise_file_limit;
pub use node::identity;
pub use node::stop_signal::StopReason;
pub use quorate_s3::is_reading_request;
pub use quorate_snapshot::Revisions;
pub use quorate_storage::is_panic_expected;
pub use start::data_dir::Snapshot;
pub use start::error::StartError;
pub use start::moved::member_in;
pub use start::restore::restore;
pub use start::running::Node;
