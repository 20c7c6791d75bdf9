//! A client of the brokers of a Kafka cluster: connections, TLS, SASL and timeouts. The caller chooses the
//! requests, and repeats those that fail.
#![forbid(unsafe_code)]

mod brokers;
mod connection;
mod failure;
mod security;

pub use brokers::{Address, Brokers, addresses};
pub use failure::Failure;
pub use security::{Login, Security};
