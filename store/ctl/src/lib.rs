//! The client commands of the `quorate` binary: `get`, `put`, `lock`, `member` and all others of [`Command`],
//! and [`follow`].
//!
//! Invariant: the commands use the API only, and this crate does not depend on the server. `snapshot restore`
//! writes a data directory, so the binary supplies that step as a [`RestoreFn`].
#![forbid(unsafe_code)]

mod commands;
mod process;
mod restore;

pub use commands::{Command, Output, follow, run};
pub use process::exit_code;
pub use restore::{Restore, RestoreFn};
