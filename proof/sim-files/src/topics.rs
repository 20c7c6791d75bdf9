//! Adds Kafka topics to the simulated object store, for `--protocol topics`. Each member also runs
//! [`Streams`](quorate_streams::Streams) with its background tasks, on the volumes of its object store. So
//! the faults and the checks of blocks cover segments too.
//!
//! | module | subject |
//! |---|---|
//! | `clients` | the topics of a run, and how a client reaches a member |
//! | `producer`, `transactions`, `consumer` | what the clients do, and record in the history |
//! | `members` | a consumer group that changes its protocol, and the check of its owners |
//! | `batches` | the bytes of records |
//! | `host` | the [`ShardHost`](quorate_streams::ShardHost) of a member, and most planted bugs |
//! | `shards` | the checks of what is committed |
//! | `mirror` | what the tasks know of a replica |
//!
//! [`quorate_checker::topics`] checks the history. Beyond that, Liveness demands that every batch is
//! acknowledged, every transaction ends and every partition can be read once the faults have ended. Available
//! demands only that no request gets an error that a client would not expect.

mod batches;
pub mod clients;
mod consumer;
mod host;
pub mod members;
pub mod mirror;
mod producer;
mod shards;
mod transactions;
