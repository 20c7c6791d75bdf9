//! Virtual hosts on a member: their replicas, and the AMQP port.
//!
//! `quorate-queues` makes all decisions, and `quorate-amqp` speaks the protocol. Connections run on the
//! threads that serve clients.
//!
//! | module | does |
//! |---|---|
//! | `frontend`, [`login`], [`directory`] | the handshake: who the client is, and where its virtual host is |
//! | `relay` | passes a connection on, if this member has no replica |
//! | `session`, `buffers`, `overdraft` | serves an open connection, within the member's memory |
//! | `feed`, `driver` | joins the connections to the log, and runs the feed's timers |
//! | `replica`, `blocking`, `space` | hosts the state, says why publishers must wait, and watches the disks |
//! | `readers` | keeps a slow entry from holding up the threads of clients |
//! | `copies` | the quota for dead letters and delayed messages |
//! | `clock` | the time for TTLs and delays |
//! | [`calls`], `requests`, `operator`, [`backup`] | answers the administration, on a member with a replica |
#![forbid(unsafe_code)]

pub mod backup;
mod blocking;
mod buffers;
pub mod calls;
mod clock;
mod copies;
pub mod directory;
mod driver;
#[cfg(test)]
mod encodings;
mod feed;
mod frontend;
pub mod login;
mod metrics;
mod operator;
mod overdraft;
mod readers;
mod relay;
mod replica;
mod requests;
mod service;
mod session;
mod space;

pub use frontend::LISTEN_FLAG;
pub use quorate_amqp::DEFAULT_VERSION;
pub use service::{AmqpBuilder, AmqpService};
