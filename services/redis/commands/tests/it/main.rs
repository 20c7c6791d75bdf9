//! The tests of the commands, in one binary.

mod atomicity;
mod bits_and_sort;
mod blocking;
mod ceilings;
mod collections;
mod common;
mod consistency;
mod costs;
mod diagnostics;
mod differential;
mod functions;
mod import;
mod libraries;
mod manual;
mod observers;
mod pressure;
mod pubsub;
mod scenario;
mod scripts;
mod sessions;
#[path = "../../../../../proof/harness/src/skip.rs"]
mod skip;
mod streams;
mod users;
