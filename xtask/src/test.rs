//! `cargo xtask test`: runs all tests. It covers this workspace, the separate workspace `compute/`, and the
//! web pages in `web/`.
//!
//! A failing test does not keep the others from running. Skipped tests are listed at the end.

mod scratch;
mod skips;

use std::process::Command;

use self::scratch::Scratch;
use crate::cargo;
use crate::tree::root;

/// The web tests need Node.js and these files: the npm packages, and the lab's WebAssembly modules.
const PAGES_NEED: [&str; 3] = ["web/node_modules", "web/lab/lab.wasm", "web/lab/scenes.wasm"];

/// The environment variable that, if set, makes a skipped test a failure.
const NO_SKIPS: &str = "QUORATE_TEST_NO_SKIPS";

/// Runs all test suites, and then lists the skipped tests.
///
/// # Errors
/// Fails if a suite fails, or if tests are skipped while `QUORATE_TEST_NO_SKIPS` is set. The error lists
/// these failures.
pub fn run() -> Result<(), String> {
    let scratch = Scratch::create()?;
    println!("test data in {}", scratch.path().display());
    let skips_file = scratch.path().join("skips");
    std::fs::write(&skips_file, "").map_err(|error| format!("cannot write {skips_file:?}: {error}"))?;

    let mut suites = vec![
        cargo::command(&["test", "--workspace", "--no-fail-fast"]),
        cargo::command(&["test", "--manifest-path", "compute/Cargo.toml", "--workspace", "--no-fail-fast"]),
    ];
    let mut skipped = String::new();
    match PAGES_NEED.into_iter().find(|path| !root().join(path).exists()) {
        Some(missing) => skipped += &format!("the tests of the pages\t{missing} is missing\n"),
        None => suites.push(pages()),
    }
    let mut failures = Vec::new();
    for mut suite in suites {
        suite.env("TMPDIR", scratch.path()).env(skips::FILE_VARIABLE, &skips_file);
        failures.extend(run_suite(&mut suite).err());
    }

    skipped += &std::fs::read_to_string(&skips_file)
        .map_err(|error| format!("cannot read {skips_file:?}: {error}"))?;
    print!("{}", skips::summary(&skipped));
    if !skipped.is_empty() && std::env::var_os(NO_SKIPS).is_some() {
        failures.push(format!("tests were skipped, and {NO_SKIPS} is set"));
    }
    if failures.is_empty() { Ok(()) } else { Err(failures.join("; ")) }
}

fn pages() -> Command {
    let mut command = Command::new("npm");
    command.args(["--prefix", "web", "test"]).current_dir(root());
    command
}

fn run_suite(suite: &mut Command) -> Result<(), String> {
    let words = std::iter::once(suite.get_program()).chain(suite.get_args());
    let line = words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
    match suite.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("{line} failed: {status}")),
        Err(error) => Err(format!("cannot run {line}: {error}")),
    }
}
