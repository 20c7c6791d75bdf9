//! `cargo xtask test`: all tests of this workspace, of `compute/`, which is a workspace of its own, and of the pages in `web/`.
//!
//! Tests that fail do not keep the others from running.

use std::process::Command;

use crate::cargo::cargo;
use crate::tree::root;

/// The prerequisites of the pages' tests beside Node.js: their packages, and the module of the lab.
const PAGES_NEED: [&str; 2] = ["web/node_modules", "web/lab/lab.wasm"];

/// # Errors
/// Says which tests fail.
pub fn run() -> Result<(), String> {
    let results = [
        cargo(&["test", "--workspace", "--no-fail-fast"]),
        cargo(&["test", "--manifest-path", "compute/Cargo.toml", "--workspace", "--no-fail-fast"]),
        pages(),
    ];
    let failures: Vec<String> = results.into_iter().filter_map(Result::err).collect();
    if failures.is_empty() { Ok(()) } else { Err(failures.join("; ")) }
}

fn pages() -> Result<(), String> {
    if let Some(missing) = PAGES_NEED.into_iter().find(|path| !root().join(path).exists()) {
        println!("skipped: the tests of the pages need {missing}; docs/develop/web.md says how to make it");
        return Ok(());
    }
    match Command::new("npm").args(["--prefix", "web", "test"]).current_dir(root()).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("npm --prefix web test failed: {status}")),
        Err(error) => Err(format!("cannot run npm: {error}")),
    }
}
