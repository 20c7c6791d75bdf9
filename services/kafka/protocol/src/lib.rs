//! Kafka's wire protocol, over the topics and consumer groups of `quorate-streams`.
//!
//! | module | does |
//! |---|---|
//! | [`wire`], [`messages`] | encode and decode messages |
//! | [`records`] | checks, opens and builds record batches |
//! | [`patterns`] | matches regular expressions in bounded time |
//! | `connection` | reads requests and writes responses, in order and within the member's budgets |
//! | [`oversized`] | drops the batches that make a request too large |
//! | `budgets` | divides the memory for requests by purpose |
//! | `calls` | serves each call |
//! | `fetch_session` | remembers the partitions that a connection fetches |
//! | [`inspector`] | asks the member about logs and disks, for Kafka's tools |
//! | `rights` | checks callers against the users of the cluster |
//! | `verifiers` | finds what SCRAM checks a login against |
//! | `security` | shows users, roles and applications as ACLs, quotas and credentials |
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
mod fetch_session;
pub mod inspector;
pub mod messages;
pub mod oversized;
pub mod patterns;
pub mod records;
mod rights;
mod security;
mod service;
mod verifiers;
pub mod wire;

pub use code::{Code, Refusal};
pub use connection::{MAX_REQUEST_BYTES, Peer};
pub use rights::{Right, Users};
pub use service::{CallCounts, FOLLOWED_SETTING, Options, Service, is_quorate};
