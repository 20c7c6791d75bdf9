//! The quorate binary: a member, a cluster for trying things out, a client, and a load tool.
//!
//! | command | module |
//! |---|---|
//! | `serve` | [`serve`], with etcd's flags in [`flags`] |
//! | `init`, `join` | [`setup`]: write a configuration, and then serve |
//! | `dev` | [`dev`]: a whole cluster in one process |
//! | `mirror` | [`mirror`]: one machine's part of a mirror |
//! | `get`, `put`, `lock`, `member` and the other client commands | [`quorate_ctl`] |
//! | `snapshot restore` | [`restore`] |
//! | `bench` | [`quorate_bench`] |
//! | `manual`, hidden | [`manual`]: man pages and `docs/operate/flags.md` |
//!
//! The simulator, the search and all measurements are in the binary `quorate-lab`, in `proof/lab`.
//!
//! This library is the whole program, so that `proof/e2e` can link it without compiling it again.
#![deny(unsafe_code)]

mod allocator;
mod cli;
mod dev;
mod ending;
mod flags;
mod logging;
mod manual;
mod mirror;
mod panics;
mod restore;
mod serve;
mod setup;

/// Runs the command line of this process. Returns the exit code.
pub fn main() -> std::process::ExitCode {
    cli::main()
}
