//! Converts etcd's protobuf requests to commands, and results to protobuf responses.
//!
//! Requests are converted with `From` and `TryFrom` ([`request`]), since they are self-contained. Responses
//! are built by plain functions ([`response`]), since they also contain the answering member and the
//! revision: see [`Answering`]. [`watch`] and [`lease`] hold the rules for requests to the Watch and Lease
//! services.
//!
//! This module rejects only unknown enum numbers, because commands cannot represent them. The state machine
//! checks everything else (empty keys, duplicate keys, missing leases).
//!
//! Caveat: if a transaction has an unknown sort option and other errors too, the sort option is reported.
//! etcd reports whichever error comes first.

pub mod alarm;
pub mod auth;
pub mod lease;
pub mod request;
pub mod response;
pub mod watch;

pub use response::Answering;

#[cfg(test)]
mod tests;
