//! Limits on the resources that clients take from a member, whatever protocol they speak. A *stranger* is a
//! client that the port has not authenticated yet.
//!
//! | type | bounds | when it is used up |
//! |---|---|---|
//! | [`Connections`] | the connections of a port | a stranger's or an idle one is closed for the new one |
//! | [`Budget`] | bytes in memory | a request waits its turn; holders that have stalled are ended; then it is refused |
//! | [`Pace`], [`Paced`] | the time that a client takes to send or to read | its connection ends |
//!
//! A port admits a connection, and so gets its [`Client`]. It marks each request, reports when it has
//! authenticated the caller, takes a [`Lease`] before it keeps anything large, and drops the connection when
//! [`Client::ended`] completes.
//!
//! Invariants:
//! 1. Strangers together have only a share of each bound. They never cause a known client's request to be
//!    ended.
//! 2. A known client's request is ended only if the member has been waiting for that client.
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
