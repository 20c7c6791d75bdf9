//! A member of a cluster: the platform and the services, put together.
//!
//! | module | what it is |
//! |---|---|
//! | `kinds` | the table of kinds, each with its service |
//! | `start` | opens ports and files, finds the member's identity, runs the services, and stops them again |
//! | `admin` | the object store's administration, which is served on etcd's port and authenticated with the cluster's users |
//! | `backup` | the calls through which `quorate backup` and `quorate restore` reach every kind of group |
//! | `caches` | the memory that members give to caches, and the checks before one is created or grows |
#![forbid(unsafe_code)]

mod admin;
mod backup;
mod caches;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod kinds;
mod start;

pub use quorate_config as config;
pub use quorate_config::{Config, Protocol};
pub use quorate_node::descriptors::raise_file_limit;
pub use quorate_node::process::resident_bytes_and_cpu_ms;
pub use quorate_node::stop_signal::StopReason;
pub use quorate_node::{identity, panics};
pub use quorate_redis_host::is_running_cache;
pub use quorate_s3::is_reading_request;
pub use quorate_snapshot::Revisions;
pub use quorate_storage::is_panic_expected;
pub use start::data_dir::Snapshot;
pub use start::error::StartError;
pub use start::moved::member_in;
pub use start::restore::restore;
pub use start::running::Node;
