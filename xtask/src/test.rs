//! `cargo xtask test`: builds and runs the tests.
//!
//! The tests have two tiers. The long tier consists of the modules named `long`, the separate workspace
//! `compute/`, and the web pages in `web/`. Only `--long` runs it.
//!
//! Cargo would run one test binary after the other, and leave the processors idle while the last tests of
//! each wait. Here each test of the workspace is a process, and all share one pool, as with cargo-nextest,
//! which a new machine does not have.
//!
//! A failing test does not keep the others from running. What was skipped or left out is listed at the end.

mod listing;
mod pool;
mod report;
mod scratch;
mod selection;
mod skips;

use std::ffi::OsStr;
use std::process::Command;

use self::scratch::Scratch;
use self::selection::{Selection, Tiers};
use crate::cargo;
use crate::tree::root;

/// The web tests need Node.js and these files: the npm packages, and the lab's WebAssembly modules.
const PAGES_NEED: [&str; 3] = ["web/node_modules", "web/lab/lab.wasm", "web/lab/scenes.wasm"];

/// The environment variable that, if set, makes a skipped test a failure.
const NO_SKIPS: &str = "QUORATE_TEST_NO_SKIPS";

/// Environment variables for the tests.
type Variables<'a> = [(&'a str, &'a OsStr)];

/// Runs the tests that the arguments select, and then lists what did not run.
///
/// # Errors
/// Fails if a test fails, if none is selected, or if tests are skipped while `QUORATE_TEST_NO_SKIPS` is set.
pub fn run(arguments: &[&str]) -> Result<(), String> {
    if arguments.contains(&"--help") {
        println!("{}", selection::USAGE);
        return Ok(());
    }
    run_selected(&Selection::parse(arguments)?)
}

/// Lets the simulator's tests replace each recorded seed that no longer finds its planted bug.
pub fn record_seeds() -> Result<(), String> {
    let tests = listing::build_and_list()?;
    let mut tests: Vec<_> = tests.into_iter().filter(|test| test.folder == "proof/sim").collect();
    tests.retain(|test| test.name.contains("planted"));
    let scratch = Scratch::create()?;
    let outcomes = pool::run(&tests, 1, scratch.path(), &[("QUORATE_RECORD_SEEDS", "1".as_ref())]);
    report::conclude(&outcomes)
}

fn run_selected(selection: &Selection<'_>) -> Result<(), String> {
    let mut tests = if selection.needs_workspace() { listing::build_and_list()? } else { Vec::new() };
    tests.retain(|test| selection.has_name(&test.to_string()));
    let (tests, left_out): (Vec<_>, Vec<_>) =
        tests.into_iter().partition(|test| selection.has_tier(test.is_long()));
    let mut skipped = String::new();
    let suites = suites(selection, &mut skipped);
    if tests.is_empty() && suites.is_empty() && skipped.is_empty() {
        return Err(format!("no test is selected; {} of the other tier would match", left_out.len()));
    }

    let scratch = Scratch::create()?;
    println!("test data in {}", scratch.path().display());
    let skips_file = scratch.path().join("skips");
    std::fs::write(&skips_file, skipped).map_err(|error| format!("cannot write {skips_file:?}: {error}"))?;
    let variables = [("TMPDIR", scratch.path().as_os_str()), (skips::FILE_VARIABLE, skips_file.as_os_str())];

    let (exclusive, tests): (Vec<_>, Vec<_>) = tests.into_iter().partition(listing::Test::is_exclusive);
    let mut outcomes = pool::run(&tests, pool::size()?, scratch.path(), &variables);
    outcomes.extend(pool::run(&exclusive, 1, scratch.path(), &variables));
    let mut failures: Vec<String> =
        suites.into_iter().filter_map(|mut suite| run_suite(suite.envs(variables)).err()).collect();
    if !outcomes.is_empty() {
        print!("{}", report::times(&outcomes, selection.shows_times));
        failures.extend(report::conclude(&outcomes).err());
    }

    let skipped = std::fs::read_to_string(&skips_file)
        .map_err(|error| format!("cannot read {skips_file:?}: {error}"))?;
    print!("{}", skips::summary(&skipped));
    if skips::has_avoidable(&skipped) {
        match std::env::var_os(NO_SKIPS) {
            Some(_) => failures.push(format!("tests were skipped, and {NO_SKIPS} is set")),
            None => println!("On Debian, `.ci/run` and `.ci/long` install what these tests need."),
        }
    }
    if selection.tiers == Tiers::Quick {
        let count = left_out.len();
        println!("left out: {count} long tests, compute/ and web/. `cargo xtask test --long` runs them.");
    }
    if failures.is_empty() { Ok(()) } else { Err(failures.join("; ")) }
}

/// Returns the selected suites that have a runner of their own. One that cannot run is added to `skipped`.
fn suites(selection: &Selection<'_>, skipped: &mut String) -> Vec<Command> {
    let mut suites = Vec::new();
    if selection.has_tier(false) && selection.has_name(selection::DOCTESTS) {
        suites.push(cargo::command(&["test", "--workspace", "--doc", "--no-fail-fast", "--quiet"]));
    }
    if selection.has_tier(true) && selection.has_name(selection::COMPUTE) {
        let manifest = "--manifest-path=compute/Cargo.toml";
        suites.push(cargo::command(&["test", manifest, "--workspace", "--no-fail-fast"]));
    }
    if selection.has_tier(true) && selection.has_name(selection::WEB) {
        match PAGES_NEED.into_iter().find(|path| !root().join(path).exists()) {
            Some(missing) => *skipped += &format!("the tests of the pages\t{missing} is missing\n"),
            None => suites.push(pages()),
        }
    }
    suites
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
