//! The source tree as the checks of `cargo xtask verify` see it: every path, and the text of every
//! hand-written file.
//!
//! The tree is read into memory once, and the checks never touch the disk. So a test can plant any fault in a
//! tree that exists only in memory.
//!
//! Generated code is listed by path, without its text, so no style rule applies to it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Paths that are not checked: build output, Git's data, and files that a generator or a tool wrote.
const UNREAD: [&str; 5] =
    ["target", ".git", "compute/target", "platform/api/src/generated", "web/node_modules"];

/// The folders of the workspace's crates, as in `members` of its manifest.
const CRATE_FOLDERS: [&str; 5] = ["protocols/*", "platform/*", "services/*/*", "store/*", "proof/*"];

const LOCKS: &str = "Cargo.lock";

/// The repository's paths and texts, in memory: the input of the checks of `cargo xtask verify`.
#[derive(Debug, Default)]
pub struct Tree {
    /// The text of each file, by its path relative to the root.
    texts: BTreeMap<String, String>,
    /// Every path, directories too.
    paths: BTreeSet<String>,
}

impl Tree {
    /// Reads the workspace.
    ///
    /// # Errors
    /// Fails if a directory cannot be read.
    pub fn read() -> Result<Tree, String> {
        let mut tree = Tree::default();
        tree.enter(&root(), "")?;
        Ok(tree)
    }

    fn enter(&mut self, dir: &Path, prefix: &str) -> Result<(), String> {
        let failed = |e: std::io::Error| format!("cannot read {}: {e}", dir.display());
        for entry in fs::read_dir(dir).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            let path = format!("{prefix}{}", entry.file_name().to_string_lossy());
            let read = !UNREAD.contains(&path.as_str());
            if entry.file_type().map_err(failed)?.is_dir() {
                if read {
                    self.enter(&entry.path(), &format!("{path}/"))?;
                }
            } else if read && !path.ends_with(LOCKS) {
                // A file that is not text (such as recorded bytes) is known by path only.
                if let Ok(text) = fs::read_to_string(entry.path()) {
                    self.texts.insert(path.clone(), text);
                }
            }
            self.paths.insert(path);
        }
        Ok(())
    }

    /// Creates a tree of these files, for tests.
    #[cfg(test)]
    pub fn planted(files: &[(&str, &str)]) -> Tree {
        let mut tree = Tree::default();
        for (path, text) in files {
            tree.texts.insert((*path).to_owned(), (*text).to_owned());
            let ends = path.match_indices('/').map(|(at, _)| at).chain([path.len()]);
            tree.paths.extend(ends.map(|end| path[..end].to_owned()));
        }
        tree
    }

    /// Returns true if a file or directory exists.
    pub fn has(&self, path: &str) -> bool {
        self.paths.contains(path.trim_end_matches('/'))
    }

    /// Returns the text of a file.
    pub fn text(&self, path: &str) -> Option<&str> {
        self.texts.get(path).map(String::as_str)
    }

    /// Returns the path and content of every text file, sorted by path.
    pub fn texts(&self) -> impl Iterator<Item = (&str, &str)> {
        self.texts.iter().map(|(path, text)| (path.as_str(), text.as_str()))
    }

    /// Returns the path and content of every text file whose path ends with `end`, sorted by path.
    pub fn ending(&self, end: &str) -> impl Iterator<Item = (&str, &str)> {
        self.texts().filter(move |(path, _)| path.ends_with(end))
    }

    /// Returns the packages of the main workspace, without `xtask`.
    pub fn packages(&self) -> Vec<Package<'_>> {
        CRATE_FOLDERS.into_iter().flat_map(|pattern| self.packages_in(pattern)).collect()
    }

    /// Returns the packages of the main workspace and of `compute/`.
    pub fn all_packages(&self) -> Vec<Package<'_>> {
        [self.packages(), self.packages_in("compute/*")].concat()
    }

    /// Returns the packages whose folders match a pattern, in which `*` stands for one name.
    fn packages_in(&self, pattern: &str) -> Vec<Package<'_>> {
        let top = pattern.trim_end_matches(['*', '/']);
        let packages = self.texts().filter_map(|(path, manifest)| {
            let folder = path.strip_suffix("/Cargo.toml")?;
            let is_match = folder.split('/').next() == Some(top)
                && folder.split('/').count() == pattern.split('/').count();
            is_match.then(|| Package::new(folder, manifest))
        });
        packages.collect()
    }
}

/// A crate of a workspace.
#[derive(Debug, Clone, Copy)]
pub struct Package<'a> {
    /// The path of the folder, without a final slash.
    pub folder: &'a str,
    /// The name in the manifest, without `quorate-`. If the manifest has no name, the folder's name is used.
    pub name: &'a str,
    /// The text of the manifest.
    pub manifest: &'a str,
}

impl<'a> Package<'a> {
    fn new(folder: &'a str, manifest: &'a str) -> Package<'a> {
        let table = manifest.lines().skip_while(|line| *line != "[package]").skip(1);
        let mut table = table.take_while(|line| !line.starts_with('['));
        let name = table.find_map(|line| line.strip_prefix("name = \"")?.strip_suffix('"'));
        let name = name.or(folder.rsplit('/').next()).unwrap_or(folder);
        Package { folder, name: name.trim_start_matches("quorate-"), manifest }
    }

    pub fn manifest_path(&self) -> String {
        format!("{}/Cargo.toml", self.folder)
    }
}

pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask lies in the workspace").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packages_are_found_by_folder_and_named_by_manifest() {
        let tree = Tree::planted(&[
            ("platform/wal/Cargo.toml", ""),
            ("platform/wal/fixture/Cargo.toml", ""),
            ("services/s3/protocol/Cargo.toml", "[package]\nname = \"quorate-s3\"\n[[bin]]\nname = \"b\"\n"),
            ("tools/protoc/Cargo.toml", ""),
        ]);
        let found: Vec<_> = tree.packages().iter().map(|package| (package.folder, package.name)).collect();
        assert_eq!(found, [("platform/wal", "wal"), ("services/s3/protocol", "s3")]);
    }
}
