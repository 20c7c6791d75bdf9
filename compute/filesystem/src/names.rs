//! Rules for names, which hold on a disk and in a bucket.

use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use glob::MatchOptions;

/// The folder, within that of a partial output, in which the files get their final names. No task knows it.
pub const COMPLETE: &str = "complete";

/// What a pattern has found.
#[derive(Default)]
pub struct Found {
    pub files: Vec<PathBuf>,
    /// Whether the pattern names a folder with folders in it.
    pub has_folders: bool,
}

/// As in a shell, `*` matches no leading dot.
pub fn match_options() -> MatchOptions {
    MatchOptions { require_literal_leading_dot: true, ..MatchOptions::default() }
}

/// Whether a file is left out when its folder is an input.
pub fn is_hidden(name: &[u8]) -> bool {
    name.starts_with(b".") || name.starts_with(b"_")
}

/// 128 random bits as text.
pub fn unique_name() -> String {
    let random = RandomState::new();
    format!("{:016x}{:016x}", random.hash_one(0), random.hash_one(1))
}

pub fn exists_already() -> io::Error {
    io::Error::new(ErrorKind::AlreadyExists, "it exists already")
}
