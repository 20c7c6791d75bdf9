//! Checks that the binary prints a trace hash for each seed, and that the hash is the same on every run.

use std::process::Command;

#[test]
fn a_seed_has_one_trace_hash() {
    let run = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate-lab"));
        let output =
            command.args(["sim", "--seeds", "2", "--hashes", "--jobs", "1"]).output().expect("it runs");
        String::from_utf8(output.stdout).expect("text")
    };
    let hashes = run();
    assert_eq!(hashes.lines().count(), 2, "{hashes}");
    assert_eq!(hashes, run());
}
