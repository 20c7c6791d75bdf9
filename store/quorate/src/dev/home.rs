//! The directory of a cluster: a data directory for each member, named after the member.

use std::path::{Path, PathBuf};

/// The suffix that is appended to the data directory of a member that was removed from its cluster.
const REMOVED: &str = ".removed";

pub(super) enum Home {
    Given(PathBuf),
    Temporary(tempfile::TempDir),
}

impl Home {
    /// Uses the given directory, or else creates a temporary one.
    ///
    /// # Errors
    /// Fails if the temporary directory cannot be created. The error says what to do.
    pub(super) fn new(given: Option<&PathBuf>) -> Result<Home, String> {
        let temporary = || tempfile::Builder::new().prefix("quorate-dev-").tempdir().map(Home::Temporary);
        let home = given.map_or_else(temporary, |path| Ok(Home::Given(path.clone())));
        home.map_err(|error| format!("cannot make a temporary directory: {error}; name one with --data-dir"))
    }

    pub(super) fn path(&self) -> &Path {
        match self {
            Home::Given(path) => path,
            Home::Temporary(directory) => directory.path(),
        }
    }

    /// Returns the text that says whether the directory is kept or removed at the end.
    pub(super) fn fate(&self) -> &'static str {
        match self {
            Home::Given(_) => "kept",
            Home::Temporary(_) => "removed at the end",
        }
    }

    /// Returns the indexes of the members whose data is in this directory. The list is empty for a new
    /// cluster.
    ///
    /// # Errors
    /// Fails if `asked` (the value of `--nodes`) differs from the size of the existing cluster. That size
    /// includes removed members.
    pub(super) fn nodes(&self, asked: Option<u16>) -> Result<Vec<u16>, String> {
        let is_there = |at: &u16| self.path().join(name(*at)).join("wal").exists();
        let found: Vec<u16> = (0..super::MAX_NODES).filter(is_there).collect();
        let removed =
            (0..super::MAX_NODES).filter(|at| self.path().join(name(*at) + REMOVED).exists()).count();
        let founded = found.len() + removed;
        match asked.filter(|&asked| !found.is_empty() && usize::from(asked) != founded) {
            Some(asked) => Err(format!(
                "--nodes {asked}: the cluster in {} has {founded}; leave the flag out, or name another --data-dir",
                self.path().display()
            )),
            None => Ok(found),
        }
    }

    /// Sets aside the data of a member that was removed from its cluster, so that the member is not started
    /// again.
    pub(super) fn set_aside(&self, node: &str) {
        let directory = self.path().join(node);
        if let Err(error) = std::fs::rename(&directory, self.path().join(format!("{node}{REMOVED}"))) {
            tracing::warn!("cannot rename {}: {error}", directory.display());
        }
    }
}

/// Returns the name of member number `at`, counted from 0.
pub(super) fn name(at: u16) -> String {
    format!("n{}", at + 1)
}
