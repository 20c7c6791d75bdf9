//! A consensus core with what every host needs around it, still pure.
//!
//! A [`Replica`] wraps a core of any protocol: proposals wait while no leader is known instead of being lost, reads are
//! grouped and retried when a leadership ends, committed entries come out ready to be applied, and a bounded part of
//! the log is retained for followers that were away for a moment.
//!
//! The state machine is not inside. In production it is applied on a thread of its own, so the replica
//! returns entries and never reads them; the simulator does the same in one thread. Both hosts also use
//! the [`Lessor`], which decides when a lease has expired: the leader's decision, by its own
//! clock, carried out through the log.
//!
//! # Invariants
//!
//! 1. Entries come out in order, each once in a life of the replica, beginning after what the state machine
//!    held at the start.
//! 2. A read becomes ready with an index no smaller than any write acknowledged before it was requested.
//! 3. Waiting proposals and reads are bounded in number and in time.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod lessor;
mod quiescence;
mod reads;
mod replica;
mod retention;

pub use lessor::Lessor;
pub use quiescence::{may_follow, may_rest};
pub use replica::{Input, Limits, Output, Refusal, Replica};
