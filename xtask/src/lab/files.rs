//! Chooses the files of the repository that the built lab carries, so that its links to the manual and to the
//! source code work on any web server.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::tree::{Tree, root};

/// Copies `docs/` and the files that `chosen` selects into `folder`, keeping their paths.
pub fn copy_into(folder: &Path) -> Result<(), String> {
    for path in chosen(&Tree::read()?) {
        let copy = folder.join(path);
        fs::create_dir_all(copy.parent().unwrap_or(folder))
            .and_then(|()| fs::copy(root().join(path), &copy))
            .map_err(|error| format!("cannot copy {path}: {error}"))?;
    }
    super::copy(&root().join("docs"), &folder.join("docs"))
}

/// Returns the Markdown files at the repository's root, and the Rust and Markdown files whose paths are
/// mentioned in `web/lab` or `docs/learn`.
fn chosen(tree: &Tree) -> BTreeSet<&str> {
    let texts =
        tree.texts().filter(|(path, _)| path.starts_with("web/lab/") || path.starts_with("docs/learn/"));
    let words =
        texts.flat_map(|(_, text)| text.split(|c: char| !c.is_ascii_alphanumeric() && !"/._-".contains(c)));
    let named = words.map(|word| word.trim_start_matches("../"));
    let named = named.filter(|path| (path.ends_with(".rs") || path.ends_with(".md")) && tree.has(path));
    named.chain(tree.ending(".md").map(|(path, _)| path).filter(|path| !path.contains('/'))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_sources_that_are_named_are_carried() {
        let tree = Tree::planted(&[
            ("README.md", "p/other.rs"),
            ("docs/learn/raft.md", "[the vote](../../p/vote.rs#L3), and `p/missing.rs`"),
            ("web/lab/tour.js", "source: \"p/log.rs\","),
            ("p/log.rs", ""),
            ("p/other.rs", ""),
            ("p/vote.rs", ""),
        ]);
        assert_eq!(Vec::from_iter(chosen(&tree)), ["README.md", "p/log.rs", "p/vote.rs"]);
    }
}
