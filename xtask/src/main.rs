//! The workspace's maintenance tasks, run as `cargo xtask <command>`.
//!
//! | command | reads or writes | what |
//! |---|---|---|
//! | `verify` | reads | checks the project's rules that the compiler cannot enforce: [`verify`] |
//! | `test` | builds | the tests; with `--long` also the slow ones, `compute/` and `web/`: [`test`] |
//! | `fix` | writes | formats and generates code, lowers the allowances for oversized code, records seeds: [`fix`] |
//! | `codegen` | writes, or reads with `--check` | Rust code generated from etcd's protobuf files: [`codegen`] |
//! | `flags` | writes | `docs/operate/flags.md`; a test of `store/quorate` fails if it is outdated |
//! | `fuzz` | writes below `target/` | runs a fuzzer on the decoders: [`fuzz`] |
//! | `lab` | writes below `target/` | builds the lab (the simulator in a browser) as a web page, and serves it: [`lab`] |
//! | `package` | writes below `target/` | an archive, a Debian package, and the archive of the lab: [`package`] |
//!
//! Rule: a command that checks never writes, and one that writes says what it wrote. Each command is a
//! module; this file only picks one.

mod cargo;
mod codegen;
mod finding;
mod fix;
mod flags;
mod fuzz;
mod lab;
mod package;
mod ratchet;
mod scan;
mod test;
mod tree;
mod verify;

use std::process::ExitCode;

const USAGE: &str = "usage: cargo xtask verify | test [--help] | fix | codegen [--check] | flags | fuzz [TARGET…] [--seconds N] | lab [--build | --port N] | package [--profile NAME]";

/// The names of all commands. `verify` reports a document that mentions any other `cargo xtask` command.
const COMMANDS: [&str; 8] = ["verify", "test", "fix", "codegen", "flags", "fuzz", "lab", "package"];

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let result = match args.as_slice() {
        ["verify"] => verify::run(),
        ["test", arguments @ ..] => test::run(arguments),
        ["fix"] => fix::run(),
        ["codegen"] => codegen::write(),
        ["codegen", "--check"] => codegen::check(),
        ["flags"] => flags::write(),
        ["lab", arguments @ ..] => lab::run(arguments),
        ["package"] => package::run("dist"),
        ["package", "--profile", profile] => package::run(profile),
        ["fuzz", arguments @ ..] => fuzz::run(arguments),
        _ => Err(USAGE.to_string()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("xtask: {message}");
            ExitCode::FAILURE
        }
    }
}
