//! The product, linked for the tests of this package.
//!
//! Cargo builds a binary only for the tests of its own package. This one has the same `main` as
//! `store/quorate/src/main.rs`, so the tests never run a stale program. It has another name, because two
//! binaries of a workspace cannot share one; the tests run it through a link that is named `quorate`.

fn main() -> std::process::ExitCode {
    quorate::main()
}
