//! The `quorate` program, built a second time for the tests of this package.
//!
//! Cargo builds a binary only for the tests of its own package. So this package has a binary with the same
//! `main` as `store/quorate/src/main.rs`, and its tests never run a stale program. The binary has another
//! name, because two binaries of a workspace cannot share a name. The tests run it through a link that is
//! named `quorate`.

fn main() -> std::process::ExitCode {
    quorate::main()
}
