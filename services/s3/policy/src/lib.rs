//! Bucket policies, in IAM's language and with its semantics. docs/s3/policies.md is the manual.
//!
//! A [`Policy`] is a value: all that it learns about a request, including the time, is in a [`Question`].
//!
//! Invariants:
//! 1. A policy with anything that cannot be enforced is refused, and the error names it.
//! 2. A fact that is [unknown](Fact::Unknown) never helps the caller.
//! 3. The value of a variable never acts as a wildcard.
#![forbid(unsafe_code)]

pub mod action;
mod condition;
mod json;
mod key;
mod network;
mod pattern;
mod policy;
mod principal;
mod question;
mod statement;
#[cfg(test)]
mod tests;

pub use condition::parse_date_ms;
pub use json::check_unique_names;
pub use key::Key;
pub use network::Network;
pub use policy::Policy;
pub use principal::{ACCOUNT, MAX_ID_BYTES, is_valid_id};
pub use question::{Effect, Fact, Question};
