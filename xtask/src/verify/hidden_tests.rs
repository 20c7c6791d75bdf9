//! No manifest may turn off tests that exist.
//!
//! A library without unit tests has `test = false`, and one without examples has `doctest = false`. That
//! saves a run of the compiler, but Cargo would silently ignore a test that is added later.

use crate::finding::Finding;
use crate::tree::Tree;

/// Returns the index of the first line of a source file that begins a test.
type Search = fn(&str) -> Option<usize>;

const SETTINGS: [(&str, Search); 2] = [("test = false", unit_test), ("doctest = false", example)];

pub fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for package in tree.all_packages() {
        let table = package.manifest.lines().skip_while(|line| *line != "[lib]").skip(1);
        let table: Vec<&str> = table.take_while(|line| !line.starts_with('[')).collect();
        let folder = format!("{}/src/", package.folder);
        for (setting, search) in SETTINGS.into_iter().filter(|(setting, _)| table.contains(setting)) {
            let remedy = format!("remove `{setting}` from {}", package.manifest_path());
            let sources = tree.ending(".rs").filter(|(path, _)| path.starts_with(&folder));
            findings.extend(sources.filter_map(|(path, text)| {
                Some(Finding::new(path, search(text)? + 1, "this test never runs", &remedy))
            }));
        }
    }
    findings
}

fn unit_test(source: &str) -> Option<usize> {
    let attributes = ["#[test]", "#[tokio::test", "#[cfg(test)]"];
    source.lines().position(|line| attributes.iter().any(|attribute| line.trim().starts_with(attribute)))
}

fn example(source: &str) -> Option<usize> {
    let fences = source.lines().map(str::trim).enumerate().filter_map(|(at, line)| {
        let comment = line.strip_prefix("///").or(line.strip_prefix("//!"))?;
        Some((at, comment.trim().strip_prefix("```")?))
    });
    let is_rust = |tag: &str| matches!(tag, "" | "rust" | "no_run" | "should_panic" | "compile_fail");
    // Every second fence closes a block.
    fences.step_by(2).find(|(_, tags)| tags.split(',').any(is_rust)).map(|(at, _)| at)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(manifest: &str, source: &str) -> Vec<usize> {
        let tree = Tree::planted(&[("store/a/Cargo.toml", manifest), ("store/a/src/lib.rs", source)]);
        check(&tree).iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn each_setting_is_refused_if_it_hides_a_test() {
        let source = "//! ```text\n//! ```\n//! ```\n//! ```\n#[test]\nfn a() {}\n";
        assert_eq!(lines("[lib]\ntest = false\n", source), [5]);
        assert_eq!(lines("[lib]\ndoctest = false\n", source), [3]);
        assert!(lines("[lib]\n[[bin]]\ntest = false\n", source).is_empty());
        assert!(lines("[lib]\ntest = false\ndoctest = false\n", "//! ```sh\n//! ```\n").is_empty());
    }
}
