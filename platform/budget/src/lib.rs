//! Limits on the resources that clients take from a member, whatever protocol they speak. A *stranger* is a
//! client that the port has not authenticated yet.
//!
//! | type | bounds | when it is used up |
//! |---|---|---|
//! | [`Connections`] | the connections of a port | a stranger's or an idle connection is evicted |
//! | [`Budget`] | bytes in memory | a request queues until a timeout; stalled holders are evicted |
//! | [`Pace`], [`Paced`] | the time that a client takes to send or to read | its connection ends |
//!
//! A port gets a [`Client`] when it admits a connection. It then marks each request as in progress, reports
//! when it has authenticated the caller, takes a [`Lease`] before it buffers anything large, and drops the
//! connection when [`Client::ended`] completes.
//!
//! Invariants:
//! 1. Strangers together get only a share of each limit. They never cause an authenticated client's request
//!    to be ended.
//! 2. An authenticated client's request is ended only if that client is too slow to send or to read.
#![forbid(unsafe_code)]

mod client;
mod connections;
mod memory;
mod pace;

pub use client::{Busy, Client, Standing, Timeouts};
pub use connections::{Connections, Slot};
pub use memory::{Budget, Exhausted, Lease, Memory};
pub use pace::{Direction, Pace, Paced, TooSlow};

/// The usage of one limit, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub used: usize,
    pub limit: usize,
    pub refusals: u64,
    /// Connections that were ended to make room.
    pub evictions: u64,
}
