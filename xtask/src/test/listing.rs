//! Builds the workspace's test binaries, and lists their tests.

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::cargo;
use crate::tree::root;

/// The crate whose tests take longest. They start first, so that none of them runs alone at the end.
const SLOWEST: &str = "proof/e2e";

#[derive(Debug)]
pub struct Test {
    /// The crate's folder, relative to the workspace's root.
    pub folder: String,
    pub binary: PathBuf,
    /// The path of the test function, as its binary lists it.
    pub name: String,
}

impl Test {
    pub fn is_long(&self) -> bool {
        self.is_in("long")
    }

    /// Returns true if no other test may run at the same time.
    pub fn is_exclusive(&self) -> bool {
        self.is_in("exclusive")
    }

    fn is_in(&self, module: &str) -> bool {
        self.name.rsplit("::").skip(1).any(|name| name == module)
    }
}

impl fmt::Display for Test {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.folder, self.name)
    }
}

/// Returns all tests, in the order in which they should start.
///
/// The whole workspace is built even for one test. With fewer packages, libraries would have other features,
/// and be compiled again.
pub fn build_and_list() -> Result<Vec<Test>, String> {
    // `cargo test` would not build the programs of packages that have no integration tests.
    let targets = ["build", "--workspace", "--tests", "--bins", "--examples"];
    let messages = cargo::capture(cargo::command(&targets).arg("--message-format=json-render-diagnostics"))?;
    let mut tests = Vec::new();
    for line in messages.lines().filter(|line| line.starts_with('{')) {
        let message = serde_json::from_str(line).map_err(|error| format!("Cargo printed {line}: {error}"))?;
        let Some((folder, binary)) = test_binary(&message) else { continue };
        let list = cargo::capture(Command::new(&binary).args(["--list", "--format=terse"]))?;
        let names = list.lines().filter_map(|line| line.strip_suffix(": test"));
        tests.extend(names.map(|name| Test {
            folder: folder.clone(),
            binary: binary.clone(),
            name: name.into(),
        }));
    }
    tests.sort_by_cached_key(|test| (test.folder != SLOWEST, test.to_string()));
    Ok(tests)
}

/// Returns the crate's folder and the file, if this message of Cargo announces a test binary.
fn test_binary(message: &Value) -> Option<(String, PathBuf)> {
    let binary = message["executable"].as_str().filter(|_| message["profile"]["test"] == true)?;
    let folder = Path::new(message["manifest_path"].as_str()?).parent()?;
    Some((folder.strip_prefix(root()).unwrap_or(folder).display().to_string(), binary.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_module_named_long_makes_a_test_long() {
        let is_long =
            |name: &str| Test { folder: "a".into(), binary: "b".into(), name: name.into() }.is_long();
        assert_eq!(["long::a", "a::long::raft::b"].map(is_long), [true; 2]);
        assert_eq!(["a::long", "long_fork::a", "too_long::a"].map(is_long), [false; 3]);
    }

    #[test]
    fn a_program_is_not_a_test_binary() {
        let manifest = root().join("store/a/Cargo.toml").display().to_string();
        let message = |test: bool| serde_json::json!({"executable": "b", "manifest_path": manifest, "profile": {"test": test}});
        assert_eq!(test_binary(&message(true)), Some(("store/a".into(), "b".into())));
        assert_eq!(test_binary(&message(false)), None);
    }
}
