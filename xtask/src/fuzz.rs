//! `cargo xtask fuzz`: runs the fuzzer in `fuzz/`, which is outside the workspace.
//!
//! libFuzzer needs to see which code an input reaches. An LLVM pass adds the necessary instrumentation, and
//! the stable Rust compiler includes this pass. So no nightly compiler is needed, only a C++ compiler for
//! libFuzzer itself.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::cargo;
use crate::tree::root;

/// The folder of the fuzz targets. Each Rust file in it is one target, except `tests.rs`.
const TARGETS: &str = "store/server/src/fuzzing";

/// The fuzz targets outside [`TARGETS`], which `fuzz/src/main.rs` adds.
const OTHERS: [&str; 6] = ["amqp", "cache_transfer", "mirror", "mirror_messages", "options", "topic_follow"];

const INSTRUMENTATION: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
                               -Cllvm-args=-sanitizer-coverage-inline-8bit-counters \
                               -Cllvm-args=-sanitizer-coverage-pc-table -Cllvm-args=-sanitizer-coverage-trace-compares";

/// The folder for everything that the fuzzer writes.
const OUTPUT: &str = "target/fuzz";

const USAGE: &str = "usage: cargo xtask fuzz [TARGET…] [--seconds N]";

/// Runs each named fuzz target, or all targets, for some time.
///
/// # Errors
/// Fails if the fuzzer finds an input that makes a target fail, or if the arguments are wrong.
pub fn run(arguments: &[&str]) -> Result<(), String> {
    let (targets, seconds) = match arguments {
        [targets @ .., "--seconds", seconds] => (targets, seconds.parse().map_err(|_| USAGE)?),
        targets => (targets, 60),
    };
    let known = known()?;
    if let Some(unknown) = targets.iter().find(|target| !known.iter().any(|name| name == *target)) {
        return Err(format!("there is no target {unknown}, only {}\n{USAGE}", known.join(", ")));
    }
    let all: Vec<&str> = known.iter().map(String::as_str).collect();
    let targets = if targets.is_empty() { &all[..] } else { targets };
    targets.iter().try_for_each(|target| fuzz(target, seconds))
}

fn known() -> Result<Vec<String>, String> {
    let files =
        fs::read_dir(root().join(TARGETS)).map_err(|error| format!("cannot read {TARGETS}: {error}"))?;
    let names =
        files.filter_map(|file| file.ok()?.file_name().to_str()?.strip_suffix(".rs").map(str::to_owned));
    let mut names: Vec<_> = names.filter(|name| name != "tests").chain(OTHERS.map(String::from)).collect();
    names.sort();
    Ok(names)
}

fn fuzz(target: &str, seconds: u32) -> Result<(), String> {
    let (corpus, found) = (format!("{OUTPUT}/corpus/{target}"), format!("fuzz/found/{target}"));
    let corpus_path = root().join(&corpus);
    fs::create_dir_all(&corpus_path).map_err(|error| format!("cannot create {corpus}: {error}"))?;
    let mut command = cargo::command(&["run", "--quiet", "--locked", "--manifest-path", "fuzz/Cargo.toml"]);
    // Pass `--target` even though this is a native build. Cargo then does not apply `RUSTFLAGS` to build
    // scripts and procedural macros, which must not be instrumented.
    command.args(["--target", &host()?, "--target-dir", OUTPUT, "--", &corpus]);
    command.args(Some(&found).filter(|found| Path::new(&root().join(found)).exists()));
    command.arg(format!("-max_total_time={seconds}")).arg(format!("-artifact_prefix={OUTPUT}/{target}-"));
    command.args(["-timeout=10", "-rss_limit_mb=4096", "-print_final_stats=1", "-verbosity=1"]);
    command.env("RUSTFLAGS", INSTRUMENTATION).env("FUZZ_TARGET", target).env("FUZZ_SEEDS", corpus_path);
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(_) => Err(format!(
            "{target} failed. If an input did it, its file is named above: move it to {found}/, so that every later run repeats it"
        )),
        Err(error) => Err(format!("cannot run cargo: {error}")),
    }
}

/// Returns the target triple of this machine.
fn host() -> Result<String, String> {
    let rustc = std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into());
    let output = Command::new(rustc).args(["--print", "host-tuple"]).output();
    let output = output.map_err(|error| format!("cannot run rustc: {error}"))?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
