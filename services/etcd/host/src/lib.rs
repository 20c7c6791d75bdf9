//! Keyspaces on a member: their replicas, and etcd's API over gRPC and HTTP.
//!
//! `quorate-keyspace` makes all decisions, and `quorate-api` translates etcd's messages. The default keyspace
//! is the cluster's first group. A folder may import only from the folders below it in this table, which
//! `cargo xtask verify` enforces:
//!
//! | folder | what it is |
//! |---|---|
//! | `service` | runs the folders below as a service of a member: its replicas, routes and ports |
//! | [`edge`] | client connections: HTTP/2, plain HTTP, metrics |
//! | [`grpc`] | etcd's gRPC services; every call is admitted at one place |
//! | [`keyspace`] | a replica with its clients: requests, leases, users, watches, transactions |
//! | [`metrics`] | counters |
//!
//! | thread | owns | module |
//! |---|---|---|
//! | edge | HTTP/2 connections, and the batches in which their most frequent calls run | [`edge::worker`], [`edge::batch`] |
//! | watch, one for each keyspace | the watch hub, which sends events to watchers | [`keyspace::watches`] |
#![forbid(unsafe_code)]

mod apis;
pub mod edge;
pub mod grpc;
pub mod keyspace;
pub mod metrics;
mod service;

pub use quorate_jwt as jwt;
pub use service::{EtcdBuilder, REGISTRATION};

const _: () =
    assert!(quorate_config::DEFAULT_MAX_REQUEST_BYTES == quorate_api::limits::DEFAULT_MAX_REQUEST_BYTES);
