//! The tests of the commands, in one binary.

mod atomicity;
mod bits_and_sort;
mod blocking;
mod busy;
mod ceilings;
mod collections;
mod common;
mod config;
mod consistency;
mod costs;
mod diagnostics;
mod differential;
mod field_expiry;
mod functions;
mod import;
mod libraries;
mod manual;
mod memcached;
mod observers;
mod pops;
mod pressure;
mod pubsub;
mod scenario;
mod scripts;
mod sentinel;
mod sessions;
mod shards;
#[path = "../../../../../proof/harness/src/skip.rs"]
mod skip;
mod statistics;
mod streams;
mod users;
