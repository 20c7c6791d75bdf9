//! Reports a test that cannot run on this machine, for `cargo xtask test` to list at its end.
//!
//! Rust's test runner cannot skip a test at run time, and hides the output of one that passes. A test that
//! returns early would therefore look like a success. The tests of `compute/` include this file, too.

use std::fs::OpenOptions;
use std::io::Write;

/// The environment variable that holds the path of the list of skipped tests. Each line of that file has a
/// test's name, a tab and a reason.
const SKIPS_FILE: &str = "QUORATE_TEST_SKIPS";

/// Reports that the calling test, or a part of it, does not run. The caller then leaves that part out.
pub fn skip(reason: &str) {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a test");
    match std::env::var_os(SKIPS_FILE) {
        Some(path) => OpenOptions::new()
            .append(true)
            .open(path)
            .and_then(|mut file| file.write_all(format!("{test}\t{reason}\n").as_bytes())),
        // Unlike `eprintln!`, this is not captured by the test runner.
        None => std::io::stderr().write_all(format!("SKIPPED {test}: {reason}\n").as_bytes()),
    }
    .expect("the skip is recorded");
}
