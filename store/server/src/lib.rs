//! A member of a cluster: the platform and the services, put together.
//!
//! | module | what it is |
//! |---|---|
//! | `kinds` | the registry of services |
//! | `start` | opens ports and files, finds the member's identity, runs the services, and stops them again |
#![forbid(unsafe_code)]

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod kinds;
mod start;

pub use kinds::REGISTRY;
pub use quorate_config as config;
pub use quorate_config::{Config, Protocol};
pub use quorate_node::descriptors::raise_file_limit;
pub use quorate_node::process::resident_bytes_and_cpu_ms;
pub use quorate_node::stop_signal::StopReason;
pub use quorate_node::{identity, panics};
pub use quorate_redis_host::is_running_cache;
pub use quorate_s3::is_reading_request;
pub use quorate_snapshot::Revisions;
pub use quorate_storage::{before_unwinding, is_panic_expected};
pub use start::data_dir::Snapshot;
pub use start::error::StartError;
pub use start::moved::member_in;
pub use start::restore::restore;
pub use start::running::Node;
