//! Tests that the binary starts. All other tests with processes are in `proof/e2e`.
//!
//! Cargo builds a binary only for the integration tests of its own package. So this test has a second
//! purpose: it makes `cargo test --workspace` build the `quorate` binary, which the tests of `compute/` and
//! `web/` need.

use std::process::Command;

#[test]
fn the_binary_prints_its_version() {
    let output = Command::new(env!("CARGO_BIN_EXE_quorate")).arg("--version").output().expect("it runs");
    let version = concat!("quorate-", env!("CARGO_PKG_VERSION"));
    assert!(
        output.status.success() && String::from_utf8_lossy(&output.stdout).contains(version),
        "{output:?}"
    );
}
