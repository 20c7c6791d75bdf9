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

/// Returns true if `name` begins with `.` or `_`.
pub fn is_hidden(name: &[u8]) -> bool {
    name.starts_with(b".") || name.starts_with(b"_")
}

/// Returns true if a file or a subfolder is read when its folder is. `_NAME=VALUE` is a partition's folder.
pub fn is_visible(name: &str, is_folder: bool) -> bool {
    !is_hidden(name.as_bytes()) || is_folder && name.starts_with('_') && name.contains('=')
}

/// Returns true for the names of the bookkeeping files and folders of Hadoop, Spark and table formats. These
/// are not part of a table's data.
pub fn is_bookkeeping(name: &str) -> bool {
    const NAMES: [&str; 6] =
        ["_metadata", "_common_metadata", "_temporary", "_spark_metadata", "_delta_log", "_change_data"];
    let is_commit = |prefix: &&str| name.strip_prefix(prefix).is_some_and(|id| id.parse::<u64>().is_ok());
    is_mark(name)
        || NAMES.contains(&name)
        || ["_started_", "_committed_", "_committed_vacuum"].iter().any(is_commit)
}

/// Returns true if a hidden name is known to hold no data: it is bookkeeping, or belongs to a tool such as
/// Git, a file manager or an editor.
pub fn has_no_data(name: &str) -> bool {
    const NAMES: [&str; 7] =
        [".git", ".gitattributes", ".gitignore", ".gitkeep", ".keep", ".DS_Store", ".ipynb_checkpoints"];
    const PREFIXES: [&str; 6] = ["._", ".~lock.", ".nfs0", ".hoodie", ".hive-staging", ".spark-staging"];
    is_bookkeeping(name)
        || NAMES.contains(&name)
        || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || name.starts_with('.') && name.ends_with(".swp")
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
