//! The client commands of the `quorate` binary: every variant of [`Command`], such as `get`, `put`, `lock`
//! and `member`, and also the command [`follow`].
//!
//! Invariant: the commands use only the API, and this crate does not depend on the server. `snapshot restore`
//! needs the server's code to write a data directory, so the binary supplies that step as a [`RestoreFn`].
#![forbid(unsafe_code)]

mod commands;
mod process;
mod restore;

pub use commands::{Command, Output, add_master_key, backup_kinds, follow, lock_guard, run};
pub use process::exit_code;
pub use quorate_cli::output::make_private;
pub use restore::{RIGHTS_OF_SNAPSHOT, Restore, RestoreFn};
