//! The files that match a pattern, and the matching rules that are the same on a disk and in a bucket.

use std::path::{Component, Path, PathBuf};

use crate::names::{has_no_data, has_wildcard, is_bookkeeping, is_mark};

const PICTURES: [&str; 5] = ["gif", "jpeg", "jpg", "png", "webp"];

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
    /// Files and folders that are left out, since they hold no data or are read under another name. The
    /// caller warns about them.
    pub skipped: Vec<PathBuf>,
    /// The hidden files and folders in the matching folders.
    pub(crate) hidden: Vec<PathBuf>,
    /// The leading components of the pattern, before the first one that has a wildcard.
    pub root: PathBuf,
}

impl Matches {
    /// Sorts the matches. Drops the bookkeeping files of programs such as Hadoop and Spark, unless the
    /// pattern names them explicitly.
    pub(crate) fn tidied(mut self, pattern: &Path) -> Self {
        let is_literal = (self.files.iter().map(|file| &file.path).chain(&self.hidden))
            .all(|path| below(path, pattern).is_some());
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
        // A wildcard may have matched what its folder hides.
        let is_read = |path: &Path| {
            let next = self.files.partition_point(|file| *file.path < *path);
            self.files.get(next).is_some_and(|file| file.path.starts_with(path))
        };
        self.hidden.retain(|path| !is_read(path));
        self.skipped.extend(self.hidden.iter().cloned());
        self.skipped.retain(|path| {
            !is_read(path) && !is_mark(&path.file_name().unwrap_or_default().to_string_lossy())
        });
        self.skipped.sort();
        self.skipped.dedup_by(|later, first| later.as_os_str() == first.as_os_str());
        self
    }

    /// Skips the pictures in subfolders, unless there are no other files.
    pub fn skip_pictures(&mut self) {
        let is_picture = |file: &Match| {
            let extension = file.path.extension().unwrap_or_default();
            file.depth > 0 && PICTURES.iter().any(|picture| extension.eq_ignore_ascii_case(picture))
        };
        if !self.files.iter().all(is_picture) {
            self.skipped.extend(self.files.extract_if(.., |file| is_picture(file)).map(|file| file.path));
        }
    }

    /// Returns the first hidden file or folder that is not read, although it may hold data.
    pub(crate) fn hidden_data(&self) -> Option<&PathBuf> {
        let may_have_data = |path: &&PathBuf| {
            !below(path, &self.root).unwrap_or_default().iter().any(|name| has_no_data(name))
        };
        self.hidden.iter().filter(may_have_data).min()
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
