//! Copies topics from a running Kafka, the *source*, with their offsets, their settings and the positions of
//! their consumer groups. It only reads from the source, as a consumer outside any group.
//!
//! | module | does |
//! |---|---|
//! | [`properties`] | reads a client's properties file |
//! | [`topic`] | decides which topics and settings are copied |
//! | [`partition`] | decides what is appended to a partition, and whether it still matches its source |
//! | `target` | uploads batches |
//! | `follower` | runs the rounds |
//! | [`report`] | describes a round, and decides when the copy has caught up |
//!
//! All state is in the two clusters. A follower can be killed at any time, and several can run at once.
#![forbid(unsafe_code)]

mod failure;
mod follower;
pub mod fuzzing;
pub mod partition;
pub mod properties;
pub mod report;
mod target;
pub mod topic;

pub use failure::{Failure, of_call as failure_of_call};
pub use follower::{Follower, Mode, Options};
