//! Seeded tests of shards, of the group coordinator, and of members on hosts in memory. Each checker is
//! proven by a *plant*: a bug in the test's host that it must find.

mod assignors;
mod clocks;
mod cluster;
mod common;
mod compaction;
mod consumers;
mod encodings;
mod fetches;
mod follow;
mod groups;
mod growth;
mod host;
mod ids;
mod imports;
mod leader;
mod limits;
mod members;
mod model;
mod outbox;
mod pacing;
mod reader;
mod recovery;
mod settings;
mod shard;
mod shares;
mod swarm;
mod transaction_limits;
mod transactions;
mod trash;
mod trash_model;
