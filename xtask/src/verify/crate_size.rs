//! No crate has more than [`CRATE_LINES`] lines, so that one person can understand all of it and a change
//! compiles quickly.
//!
//! All lines of the Rust files below `src` count, except those of generated code and of modules that are
//! declared with `#[cfg(test)]`.

use crate::finding::Finding;
use crate::scan::{Source, block};
use crate::tree::Tree;

const CRATE_LINES: usize = 13_000;

const TEST_ONLY: &str = "#[cfg(test)]";

pub fn check(tree: &Tree) -> Vec<Finding> {
    let findings = tree.all_packages().into_iter().filter_map(|package| {
        let lines = lines(tree, &format!("{}/src/", package.folder));
        let what = format!("this crate has {lines} lines without its tests, {CRATE_LINES} is the limit");
        let remedy = "move a part with a subject of its own into another crate";
        (lines > CRATE_LINES).then(|| Finding::new(&package.manifest_path(), 1, what, remedy))
    });
    findings.collect()
}

/// Counts the lines below the folder `source` that are not tests.
fn lines(tree: &Tree, source: &str) -> usize {
    let mut files = Vec::new();
    let mut test_modules = Vec::new();
    for (path, text) in tree.ending(".rs").filter(|(path, _)| path.starts_with(source)) {
        let code = Source::new(text).code;
        let module = module_of(path);
        let mut lines = text.lines().count();
        for (at, _) in code.match_indices(TEST_ONLY) {
            let Some(name) = declared_module(&code[at..]) else { continue };
            match block(code.as_bytes(), at) {
                Some(body) => lines = lines.saturating_sub(code[at..body.end].lines().count()),
                None => test_modules.push(format!("{module}{name}/")),
            }
        }
        files.push((module, lines));
    }
    files.retain(|(module, _)| !test_modules.iter().any(|tests| module.starts_with(tests)));
    files.iter().map(|(_, lines)| lines).sum()
}

/// Returns the folder that holds the submodules of the module in the file `path`, with a final slash.
fn module_of(path: &str) -> String {
    let root = ["/lib.rs", "/main.rs", "/mod.rs"].iter().find_map(|name| path.strip_suffix(name));
    format!("{}/", root.unwrap_or(path.trim_end_matches(".rs")))
}

/// Returns the name of the first item in `code`, if that item is a module.
fn declared_module(code: &str) -> Option<&str> {
    let head = code.split(['{', ';']).next()?;
    let mut words = head.split_whitespace().rev();
    let name = words.next()?;
    (words.next()? == "mod").then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the findings for a crate with `lines` lines that count towards the limit. The crate also has
    /// test code: an inline module, a module in files of its own, and an integration test.
    fn found(folder: &str, lines: usize) -> Vec<Finding> {
        let root = "#[cfg(test)]\npub(crate) mod fake;\n#[cfg(test)]\nmod tests {\n    fn a() {}\n}\n";
        let file = |name: &str| format!("{folder}/{name}");
        check(&Tree::planted(&[
            (&file("Cargo.toml"), ""),
            (&file("src/lib.rs"), root),
            (&file("src/fakes.rs"), &"//\n".repeat(lines - 2)),
            (&file("src/fake.rs"), "//\n"),
            (&file("src/fake/disk.rs"), "//\n"),
            (&file("tests/it.rs"), "//\n"),
        ]))
    }

    #[test]
    fn a_crate_above_the_limit_is_found_and_its_tests_do_not_count() {
        for folder in ["platform/a", "services/s3/a", "compute/a"] {
            assert_eq!(found(folder, CRATE_LINES), []);
            let found = found(folder, CRATE_LINES + 1);
            assert!(found.len() == 1 && found[0].what.contains("13001 lines"), "{found:?}");
        }
    }
}
