//! A finding of a check: location, problem and remedy.

use std::fmt;

/// One violation of a repository check. Printed as `path:line: what; remedy`, which editors can jump to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// The file's path, relative to the workspace's root, with slashes.
    pub path: String,
    /// The line number, from 1.
    pub line: usize,
    pub what: String,
    pub remedy: String,
}

impl Finding {
    /// Creates a finding at a line of a file.
    pub fn new(path: &str, line: usize, what: impl Into<String>, remedy: impl Into<String>) -> Finding {
        Finding { path: path.to_owned(), line, what: what.into(), remedy: remedy.into() }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}; {}", self.path, self.line, self.what, self.remedy)
    }
}
