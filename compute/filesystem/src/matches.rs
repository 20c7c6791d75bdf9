//! The files that match a pattern, and the matching rules that are the same on a disk and in a bucket.

use std::path::{Component, Path, PathBuf};

use crate::names::{has_wildcard, is_bookkeeping, is_mark};

/// A file that matches a pattern.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Match {
    pub path: PathBuf,
    /// The number of folders between the file and the folder that the pattern names.
    pub depth: usize,
}

/// The result of matching a pattern.
#[derive(Clone, Debug, Default)]
pub struct Matches {
    /// The files, sorted and without duplicates.
    pub files: Vec<Match>,
    /// Files and folders that are left out although the user may have meant them. The caller warns about
    /// them.
    pub skipped: Vec<PathBuf>,
    /// The leading components of the pattern, before the first one that has a wildcard.
    pub root: PathBuf,
}

impl Matches {
    /// Sorts the matches. Drops the bookkeeping files of programs such as Hadoop and Spark, unless the
    /// pattern names them explicitly.
    pub(crate) fn tidied(mut self, pattern: &Path) -> Self {
        let is_literal = self.files.iter().all(|file| below(&file.path, pattern).is_some());
        let is_fixed = |part: &Component| is_literal || !has_wildcard(&part.as_os_str().to_string_lossy());
        self.root = pattern.components().take_while(is_fixed).collect();
        self.files.sort();
        self.files.dedup_by(|later, first| later.path == first.path);
        self.files.retain(|file| {
            let names = below(&file.path, &self.root).unwrap_or_default();
            let Some(at) = names.iter().position(|name| is_bookkeeping(name)) else { return true };
            self.skipped.extend(file.path.ancestors().nth(names.len() - 1 - at).map(Path::to_owned));
            false
        });
        self.skipped.retain(|path| {
            let is_read = self.files.binary_search_by(|file| file.path.cmp(path)).is_ok();
            !is_read && !is_mark(&path.file_name().unwrap_or_default().to_string_lossy())
        });
        self.skipped.sort();
        self.skipped.dedup_by(|later, first| later.as_os_str() == first.as_os_str());
        self
    }
}

/// Returns the components that lead from a folder to a path, or `None` if the path is not in that folder.
pub fn below(path: &Path, folder: &Path) -> Option<Vec<String>> {
    let names = |path: &Path| -> Vec<String> {
        let parts = path.components().filter(|part| *part != Component::CurDir);
        parts.map(|part| part.as_os_str().to_string_lossy().into_owned()).collect()
    };
    names(path).strip_prefix(&names(folder)[..]).map(<[String]>::to_vec)
}
