//! A virtual host on simulated nodes, for `--protocol queues`. Its state, its feeds and its connections are
//! the product's own.
//!
//! The virtual host is the nodes' first group, so that all faults that aim at a leader hit its leader.
//!
//! | module | subject |
//! |---|---|
//! | `driver` | joins the clients to a cluster |
//! | `world` | the clients together, and the checks at the end |
//! | `client`, `frames` | publishers and workers, and what they send and read |
//! | `topology` | the queues and their rules |
//! | `replica` | a replica's state machine |
//! | `member` | a member's connections, and the timers of their feed |
//! | `bugs` | the planted bugs |
//!
//! [`quorate_checker::queues`] checks the clients' history.
#![forbid(unsafe_code)]

mod bugs;
mod client;
mod driver;
mod frames;
mod member;
mod replica;
mod topology;
mod world;

pub use driver::QueuesWorld;
