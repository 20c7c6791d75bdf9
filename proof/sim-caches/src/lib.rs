//! A cache on simulated nodes, for `--protocol caches`. The journal, the replicas, the commands and the
//! connections are the product's own.
//!
//! The journal is the nodes' first group, so that all faults that aim at a leader hit the cache's leader.
//!
//! | module | subject |
//! |---|---|
//! | `driver` | joins the world to a cluster |
//! | `world` | settings, timers, and the checks of the replicas |
//! | `journal` | a replica's state machine |
//! | `member` | a member's cache thread |
//! | `links` | the ordered links that carry calls between members |
//! | `clients`, `workload` | connections, and the requests that are sent on them |
//! | `rules` | the planted bugs |
//! | `shards` | a world of its own, in which a cache is resharded |
//! | `stats` | the counts of what has happened |
//!
//! [`quorate_checker::caches`] checks the clients' history.
#![forbid(unsafe_code)]

mod clients;
mod driver;
mod journal;
mod links;
mod member;
mod rules;
mod shards;
mod stats;
mod workload;
mod world;

pub use driver::CachesWorld;
pub use shards::run_shards;
