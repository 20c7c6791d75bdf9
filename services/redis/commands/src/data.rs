//! The commands that see only a database.

mod databases;
mod expiry;
mod keys;
mod lcs;
mod scan;
mod strings;

use crate::command::Group;

pub(crate) static GROUPS: &[Group] = &[
    ("string", strings::COMMANDS),
    ("string", lcs::COMMANDS),
    ("keyspace", keys::COMMANDS),
    ("keyspace", databases::COMMANDS),
    ("keyspace", expiry::COMMANDS),
    ("", keys::MEMORY_COMMANDS),
];
