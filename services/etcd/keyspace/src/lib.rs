//! The keyspace, a [kind of group](quorate_group::Kind): etcd's key-value store with its leases, its quota,
//! and its part in transactions across keyspaces.
//!
//! | replicated | volatile |
//! |---|---|
//! | [`Keyspace`]: the store, prepared transactions, and the commands that wait for their locks | [`Executor`]: deadlines of leases, the driver of atomic commit (which sends its messages), and the clients that wait for transactions |
//! | alarms | [`Quota`]: whether a write may be proposed |

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod executor;
mod lessor;
mod lock_wait;
mod quota;
pub mod request;
mod resource;
mod spans;
mod state;

pub use executor::{Config, Executor, Input, Output, Proposal};
pub use lessor::Lessor;
pub use lock_wait::LockWait;
pub use quorate_group::transactions;
pub use quota::{Quota, READ_ONLY_LEVEL, Refusal, growth};
pub use resource::{decode_result, encode_work};
pub use state::{Executed, Keyspace};
