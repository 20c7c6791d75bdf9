//! Redis's commands and sessions, on the table of a cache.
//!
//! An [`Engine`] is a whole Redis without input and output. It knows nothing of consensus: it only says which
//! of the table's mutations each response depends on. One table of [commands](Command) serves dispatch,
//! `COMMAND` and access control. The commands in `data` see only a database; those in `server` also see the
//! clients.
//!
//! Settings and users are keys of a hidden database, so they are replicated like all other data.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod args;
mod channels;
mod command;
mod contract;
mod data;
mod database;
mod engine;
mod error;
mod float;
mod glob;
mod registry;
mod scripting;
mod server;
mod session;
mod settings;
mod users;
mod waits;
mod watches;

pub use command::Command;
pub use contract::{
    Answer, ClientId, Conditions, Environment, Facts, Outgoing, Postponed, Reason, Response, SessionUpdate,
    UnixTime,
};
pub use database::Counters;
pub use engine::Engine;
pub use registry::{commands, is_repeatable, may_block};
pub use scripting::{Abort, Caller, Interpreter, ScriptId};
pub use server::REDIS_VERSION;
pub use session::{Origin, new_session};
pub use settings::{Durability, Settings};
