//! Feeds: the commands of one member's connections, which a group applies exactly once, and those of
//! each connection in order.
//!
//! An ordinary proposal whose outcome is unknown is never repeated, so its client gets an error. The entries
//! of a feed are numbered instead, like the requests of a client session (Raft dissertation §6.3). The group
//! applies only the next number, and the member repeats whatever is not applied yet. So a connection outlives
//! a change of leader.
//!
//! | type | runs in | decides |
//! |---|---|---|
//! | [`Feeds`] | the replicated state | which entries take effect |
//! | [`Sender`] | each member that has connections | what to propose, and when to propose it again |
//! | [`Monitor`] | the leader | when the feed of a silent member ends |
//!
//! A member has at most one feed in a group, and must have a replica there: it learns from its own replica
//! what has been applied. A member whose replica skips entries, by installing a snapshot, must give up its
//! connections and open another feed.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod entry;
mod fair;
mod feeds;
mod monitor;
mod sender;

pub use entry::{Entry, FeedId};
pub use feeds::{Feed, Feeds, Outcome};
pub use monitor::Monitor;
pub use sender::{MAX_ENTRY_BYTES, MAX_IN_FLIGHT_BYTES, Sender};
