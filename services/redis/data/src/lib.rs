//! Redis's commands on data, and the database that they work on.
//!
//! A command reads its arguments, reads and writes a [`Database`](database::Database), and replies. It knows
//! nothing of sessions, users or scripts: `quorate_commands` adds these, and dispatches the requests.
//!
//! A file imports only from its own layer and from those below it:
//!
//! | layer | files |
//! |---|---|
//! | behaviour | the files in `commands/` |
//! | description of a command | `command` |
//! | state that all commands see | `database`, `channels`, `tracking`, `waits`, `watches` |
//! | vocabulary | `conditions`, `error`, `args` |
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod args;
pub mod channels;
pub mod command;
mod commands;
pub mod conditions;
pub mod database;
pub mod error;
pub mod tracking;
pub mod waits;
pub mod watches;

pub use commands::GROUPS;
