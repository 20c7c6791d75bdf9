//! Shared by all tests: the binary, free ports, and processes that never outlive a test.

use std::path::Path;
use std::process::{Command, Output, Stdio};

pub use quorate_harness::Process;
pub use quorate_harness::ports::free_pairs as free_ports;
use quorate_harness::{Cluster, Setup};

pub const PROGRAM: &str = env!("CARGO_BIN_EXE_quorate");

pub fn setup(members: usize) -> Setup {
    Setup::new(PROGRAM, members)
}

/// Starts a cluster, and waits until it serves.
pub fn start(members: usize) -> Cluster {
    Cluster::start(setup(members))
}

/// Returns a command for the binary under test, without the environment's settings.
pub fn quorate() -> Command {
    let mut command = quorate_harness::cluster::bare(PROGRAM.as_ref());
    command.stdin(Stdio::null());
    command
}

/// Runs the binary until it exits, which must happen soon.
pub fn run(words: &[&str]) -> Output {
    quorate_harness::process::output(quorate().args(words))
}

/// Runs the binary and asserts success. Returns its output.
pub fn ok(words: &[&str]) -> String {
    let output = run(words);
    assert!(output.status.success(), "{words:?}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// Runs the binary and asserts this exit code. Returns its error message.
pub fn refused(words: &[&str], code: i32) -> String {
    let output = run(words);
    assert_eq!(output.status.code(), Some(code), "{words:?}: {output:?}");
    String::from_utf8(output.stderr).expect("text")
}

/// Copies a directory with all that is below it.
pub fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a directory");
    for entry in std::fs::read_dir(from).expect("a directory").flatten() {
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        match from.is_dir() {
            true => copy(&from, &to),
            false => drop(std::fs::copy(&from, &to).expect("copied")),
        }
    }
}
