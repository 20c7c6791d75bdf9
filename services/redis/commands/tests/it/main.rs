//! The tests of the commands, in one binary.

mod common;
mod differential;
mod pressure;
mod sessions;
#[path = "../../../../../proof/harness/src/skip.rs"]
mod skip;
