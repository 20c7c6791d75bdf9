//! Redis's commands and sessions, on the table of a cache.
//!
//! An [`Engine`] is a whole Redis without input and output. It knows nothing of consensus: it only says which
//! of the table's mutations each response depends on. One table of [commands](Command) serves dispatch,
//! `COMMAND` and access control. The commands of `quorate_data` see only a database; those in `server` also
//! see the clients.
//!
//! Settings and users are keys of a hidden database, so they are replicated like all other data.
//!
//! A file imports only from its own layer and from those below it:
//!
//! | layer | files |
//! |---|---|
//! | behaviour | `registry`, `routing`, `access`, `data`, `server`, `scripting`, and the files in `engine/` |
//! | description of a command | `command` |
//! | engine | `engine`, `environment`, `interpreter` |
//! | state of the server | `session`, `settings`, `sharding`, `slow_log`, `statistics`, `topology`, `users` |
//! | vocabulary | `contract`, `shard_steps`, and the modules of `quorate_data` |
//!
//! So a feature has two parts. Its state names neither `Command` nor the registry: users' rules belong in
//! `users`, loaded code in `interpreter`, and whatever observes keys beside `watches`. Its behaviour may use
//! both, and adds methods to that state, as `access` does. Its commands go in a file in `server/`.
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod access;
mod command;
mod contract;
mod data;
mod engine;
mod environment;
mod interpreter;
mod pops;
mod registry;
mod routing;
mod scripting;
mod server;
mod session;
mod settings;
pub mod shard_steps;
mod sharding;
mod slow_log;
mod statistics;
mod switch;
mod topology;
mod users;

use quorate_data::{args, channels, database, error, tracking, waits, watches};

pub use command::Command;
pub use contract::{
    Answer, ClientId, Conditions, Facts, LocalCall, Outgoing, Postponed, Reason, Response, SessionUpdate,
    UnixTime, WaitingCall,
};
pub use engine::Engine;
pub use environment::{Environment, WaitingCalls};
pub use interpreter::{
    Abort, Caller, FUNCTION_FLAGS, Function, Interpreter, Loaded, ScriptId, is_function_name,
};
pub use pops::{Pops, Return, has_pop, is_irreversible, may_take};
pub use quorate_data::database::Counters;
pub use registry::{commands, has_only_reads, is_repeatable, keys_of, may_block, may_remove};
pub use server::REDIS_VERSION;
pub use session::identity::{Identity, Unconfirmed, resubscriptions};
pub use session::{Origin, new_session, updated_user};
pub use settings::{Durability, Reads, Settings};
pub use sharding::ShardRole;
