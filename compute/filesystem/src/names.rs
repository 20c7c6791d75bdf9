//! Rules for the names of files and folders. They apply both on a disk and in a bucket.

use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind};

use glob::MatchOptions;

/// The name of a subfolder of an unfinished output. Files get their final names there before the output is
/// published. Tasks never write to this subfolder.
pub const COMPLETE: &str = "complete";

/// Returns the options for matching glob patterns. As in a shell, `*` does not match a leading dot.
pub fn match_options() -> MatchOptions {
    MatchOptions { require_literal_leading_dot: true, ..MatchOptions::default() }
}

/// Returns true if `name` begins with `.` or `_`. Such files are skipped when a whole folder is read.
pub fn is_hidden(name: &[u8]) -> bool {
    name.starts_with(b".") || name.starts_with(b"_")
}

/// Returns true for the names of the bookkeeping files and folders of Hadoop, Spark and table formats. These
/// are not part of a table's data.
pub fn is_bookkeeping(name: &str) -> bool {
    const NAMES: [&str; 5] = ["_metadata", "_common_metadata", "_temporary", "_spark_metadata", "_delta_log"];
    is_mark(name) || NAMES.contains(&name) || name.starts_with("_committed_") || name.starts_with("_started_")
}

/// Returns true if a name is that of a marker such as `_SUCCESS`, a checksum file or an unfinished output.
/// Such files are skipped without a warning.
pub fn is_mark(name: &str) -> bool {
    let is_ours = name == ".started" || name.contains(".partial-") || name.contains(".scratch-");
    name == "_SUCCESS"
        || name.ends_with("_$folder$")
        || name.starts_with('.') && (is_ours || name.ends_with(".crc"))
}

pub fn has_wildcard(text: &str) -> bool {
    text.contains(['*', '?', '['])
}

/// Returns 128 random bits as text.
pub fn unique_name() -> String {
    let random = RandomState::new();
    format!("{:016x}{:016x}", random.hash_one(0), random.hash_one(1))
}

pub fn exists_already() -> io::Error {
    io::Error::new(ErrorKind::AlreadyExists, "it exists already")
}

pub fn changed() -> io::Error {
    io::Error::other("it was changed while it was read. Try again, or read a copy")
}
