//! The commands that also see the clients, the settings and the users.

mod clients;
mod config;
mod connection;
mod info;
mod introspection;
mod pubsub;
mod refusals;
pub(crate) mod transaction;

use crate::command::Group;

/// The version of Redis whose behavior a cache has.
pub const REDIS_VERSION: &str = "7.2.11";

pub(crate) static GROUPS: &[Group] = &[
    ("connection", connection::COMMANDS),
    ("connection", clients::COMMANDS),
    ("connection", introspection::COMMANDS),
    ("transaction", transaction::COMMANDS),
    ("pubsub", pubsub::COMMANDS),
    ("scripting", crate::scripting::COMMANDS),
    ("", config::COMMANDS),
    ("", info::COMMANDS),
    ("", refusals::COMMANDS),
];
