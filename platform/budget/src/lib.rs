//! Limits on the resources that clients take from a member, whatever protocol they speak. A *stranger* is a
//! client that the port has not authenticated yet.
//!
//! | type | what it limits | when the limit is reached |
//! |---|---|---|
//! | [`Connections`] | the connections of a port | an idle connection or a stranger's connection is closed |
//! | [`Budget`] | bytes in memory | a request queues until a timeout; clients that hold memory but have stalled are evicted |
//! | [`Account`] | bytes in memory, for each tenant and connection | those that hold most get no more |
//! | [`Unsaved`] | a group's changes that are only in memory | writes wait, perhaps in a [`FairQueue`] |
//! | [`IndexMemory`] | a group's index | writes that add to it are refused |
//! | [`BulkWrites`] | the large writes that a thread has ready | they take turns |
//! | [`Pace`], [`Paced`] | the time that a client takes to send or to read | its connection ends |
//! | [`RateLimit`] | the bytes per second of snapshots for other members | chunks wait |
//!
//! A port gets a [`Client`] when it admits a connection. The port then marks each request as in progress,
//! and reports when it has authenticated the caller. It reserves memory as a [`Lease`] before it buffers
//! anything large. It drops the connection when [`Client::ended`] completes.
//!
//! Invariants:
//! 1. Strangers together get only a share of each limit. They never cause an authenticated client's request
//!    to be ended.
//! 2. An authenticated client's request is ended only if that client is too slow to send or to read.
#![forbid(unsafe_code)]

mod account;
mod bulk;
mod client;
mod connections;
mod fair_queue;
mod index;
mod limit;
mod memory;
mod pace;
mod rate_limit;
mod tenant;
mod unsaved;

pub use account::{Account, Charge};
pub use bulk::{BulkWrites, bulk_turn};
pub use client::{Busy, Client, Standing, Timeouts};
pub use connections::{Connections, Slot};
pub use fair_queue::FairQueue;
pub use index::{IndexGrowth, IndexMemory};
pub use limit::{MemoryLimit, Share};
pub use memory::{Budget, Exhausted, Lease, Memory};
pub use pace::{Direction, Pace, Paced, TooSlow};
pub use rate_limit::RateLimit;
pub use tenant::{Tenant, TenantId, Tenants};
pub use unsaved::Unsaved;

/// The usage of one limit, for metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub used: usize,
    pub limit: usize,
    pub refusals: u64,
    /// Connections that were ended to make room.
    pub evictions: u64,
}
