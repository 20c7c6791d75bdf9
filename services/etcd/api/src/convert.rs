//! Converts messages to commands, and results to messages.
//!
//! Requests are converted with `From` and `TryFrom` ([`request`]), since they are self-contained. Responses
//! are made by functions ([`response`]), since they also contain the answering member and the revision: see
//! [`Answering`]. [`watch`] and [`lease`] have the rules of those two services.
//!
//! Only values that commands cannot represent are checked here: unknown enum numbers. The state machine
//! checks everything else (empty keys, duplicate keys, missing leases).
//!
//! Caveat: if a transaction has several errors, one of them an unknown sort option, that one is reported;
//! etcd reports the first.

pub mod alarm;
pub mod auth;
pub mod lease;
pub mod request;
pub mod response;
pub mod watch;

pub use response::Answering;

#[cfg(test)]
mod tests;
