//! Kafka's wire protocol, over the topics and consumer groups of `quorate-streams`.
//!
//! | module | does |
//! |---|---|
//! | [`wire`], [`messages`] | encode and decode messages |
//! | [`records`] | checks, opens and builds record batches |
//! | `connection` | reads requests and writes responses, in order and within the member's budgets |
//! | `budgets` | divides the memory for requests by purpose |
//! | `calls` | serves each call |
//! | `rights` | checks callers against the users of the cluster |
//! | `brokers` | tells clients where to connect |
//!
//! Nothing that decodes may panic, or allocate by a length that the input merely claims.
#![forbid(unsafe_code)]

mod brokers;
mod budgets;
mod calls;
mod code;
mod compression;
mod connection;
pub mod messages;
pub mod records;
mod rights;
mod service;
pub mod wire;

pub use code::{Code, Refusal};
pub use connection::{MAX_REQUEST_BYTES, Peer};
pub use rights::{Right, Users, warn_of_shared_rights};
pub use service::{CallCounts, Options, Service};
