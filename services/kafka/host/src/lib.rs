//! Topics on a member: the replicas of the shards and of the catalog, and the Kafka port.
//!
//! `quorate-streams` makes all decisions, and `quorate-kafka` speaks the protocol. Requests run on the
//! threads that serve clients.
#![forbid(unsafe_code)]

mod fetches;
mod frontend;
mod host;
mod inspector;
mod metrics;
mod plan;
mod service;
mod shard;
mod shares;
mod space;
mod usage;
mod warnings;

pub use service::{KafkaBuilder, KafkaService};
