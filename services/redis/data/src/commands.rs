//! The commands that see only a database.

mod algebra;
mod bitmaps;
mod collection;
mod databases;
mod expiry;
mod field_expiry;
mod geo;
mod hashes;
mod hyperloglogs;
mod keys;
mod lcs;
mod lists;
mod multi_pop;
mod payloads;
mod picks;
mod scan;
mod sets;
mod sorted_ranges;
mod sorted_sets;
mod streams;
mod strings;

use crate::command::Group;

pub static GROUPS: &[Group] = &[
    ("string", strings::COMMANDS),
    ("string", lcs::COMMANDS),
    ("bitmap", bitmaps::COMMANDS),
    ("stream", streams::COMMANDS),
    ("list", lists::COMMANDS),
    ("hash", hashes::COMMANDS),
    ("hash", field_expiry::COMMANDS),
    ("set", sets::COMMANDS),
    ("set", algebra::SET_COMMANDS),
    ("sortedset", sorted_sets::COMMANDS),
    ("sortedset", sorted_ranges::COMMANDS),
    ("sortedset", algebra::SORTED_SET_COMMANDS),
    ("hyperloglog", hyperloglogs::COMMANDS),
    ("geo", geo::COMMANDS),
    ("keyspace", keys::COMMANDS),
    ("keyspace", databases::COMMANDS),
    ("keyspace", payloads::COMMANDS),
    ("keyspace", expiry::COMMANDS),
    ("", keys::MEMORY_COMMANDS),
];
