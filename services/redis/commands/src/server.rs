//! The commands that also see the clients, the settings and the users.

mod acl;
pub(crate) mod clients;
mod config;
mod connection;
mod consistency;
mod diagnostics;
mod info;
mod introspection;
mod latency;
mod memcached;
mod pubsub;
mod refusals;
mod roles;
mod sentinel;
pub(crate) mod shard;
mod sort;
mod tracking;
pub(crate) mod transaction;
pub(crate) mod transfer;

use crate::command::Group;

/// The version of Redis whose behavior a cache has.
pub const REDIS_VERSION: &str = "7.2.11";

pub(crate) static GROUPS: &[Group] = &[
    ("connection", connection::COMMANDS),
    ("connection", clients::COMMANDS),
    ("connection", consistency::COMMANDS),
    ("connection", introspection::COMMANDS),
    ("transaction", transaction::COMMANDS),
    ("pubsub", pubsub::COMMANDS),
    ("scripting", crate::scripting::COMMANDS),
    ("list", sort::COMMANDS),
    ("", acl::COMMANDS),
    ("", config::COMMANDS),
    ("", diagnostics::COMMANDS),
    ("", info::COMMANDS),
    ("", latency::COMMANDS),
    ("", memcached::COMMANDS),
    ("", roles::COMMANDS),
    ("", sentinel::COMMANDS),
    ("", shard::COMMANDS),
    ("", transfer::COMMANDS),
    ("", refusals::COMMANDS),
];
