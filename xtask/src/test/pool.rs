//! Runs each test in a process of its own, several at once, and measures what it costs.

use std::fs::{self, File};
use std::io;
use std::num::NonZero;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use super::Variables;
use super::listing::Test;
use crate::tree::root;

/// Runs a test with all its output on standard error, and then prints the processor time of the test and its
/// children, which Rust's standard library cannot ask for.
///
/// `timeout` gives the test a process group, and ends all of it after 20 minutes. Ctrl-C does not reach that
/// group, so the shell passes it on.
const MEASURE: &str = r#"
    timeout --verbose --kill-after=10s 20m "$@" >&2 &
    trap 'kill $!' HUP INT TERM
    wait $!
    status=$?
    LC_ALL=C
    times
    exit $status
"#;

/// A test that is still running is named at this interval.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct Outcome<'a> {
    pub test: &'a Test,
    /// What the test has printed, if it has failed.
    pub failure: Option<String>,
    pub processor_seconds: f64,
    pub elapsed_seconds: f64,
}

/// Returns how many tests run at once. Many wait for processes, so the default is two for each processor.
pub fn size() -> Result<usize, String> {
    let Ok(text) = std::env::var("RUST_TEST_THREADS") else {
        return Ok(2 * thread::available_parallelism().map_or(1, NonZero::get));
    };
    text.parse().map(NonZero::get).map_err(|_| format!("RUST_TEST_THREADS={text} is not a positive number"))
}

/// Runs the tests, `size` at once, and prints a line as each ends. Their output is buffered in `scratch`.
pub fn run<'a>(
    tests: &'a [Test],
    size: usize,
    scratch: &Path,
    variables: &Variables<'_>,
) -> Vec<Outcome<'a>> {
    let next = AtomicUsize::new(0);
    let (sender, receiver) = mpsc::channel();
    thread::scope(|scope| {
        for sender in std::iter::repeat_n(sender, size) {
            let next = &next;
            scope.spawn(move || {
                loop {
                    let at = next.fetch_add(1, Ordering::Relaxed);
                    let Some(test) = tests.get(at) else { return };
                    let outcome = run_one(test, &scratch.join(format!("output-{at}")), variables);
                    if sender.send(outcome).is_err() {
                        return;
                    }
                }
            });
        }
        let mut outcomes = Vec::new();
        for outcome in receiver {
            let progress = format!("[{}/{}]", outcomes.len() + 1, tests.len());
            match &outcome.failure {
                None => println!("{progress} ok {}", outcome.test),
                Some(output) => println!("{progress} FAILED {}\n{output}", outcome.test),
            }
            outcomes.push(outcome);
        }
        outcomes
    })
}

fn run_one<'a>(test: &'a Test, log: &Path, variables: &Variables<'_>) -> Outcome<'a> {
    let begun = Instant::now();
    let (failure, processor_seconds) = thread::scope(|scope| {
        let (_running, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            while ended.recv_timeout(PROGRESS_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                println!("still running after {} s: {test}", begun.elapsed().as_secs());
            }
        });
        execute(test, log, variables).unwrap_or_else(|error| (Some(format!("cannot run it: {error}")), 0.0))
    });
    Outcome { test, failure, processor_seconds, elapsed_seconds: begun.elapsed().as_secs_f64() }
}

/// Returns the test's output if it has failed, and its processor time in seconds.
fn execute(test: &Test, log: &Path, variables: &Variables<'_>) -> io::Result<(Option<String>, f64)> {
    let folder = root().join(&test.folder);
    let mut command = Command::new("sh");
    command.args(["-c", MEASURE, "sh"]).arg(&test.binary).args(["--exact", &test.name]);
    command.current_dir(&folder).env("CARGO_MANIFEST_DIR", &folder).envs(variables.iter().copied());
    // The output goes to a file, since a process that outlives the test would keep a pipe open.
    let measured = command.stdin(Stdio::null()).stderr(File::create(log)?).output()?;
    let output = String::from_utf8_lossy(&fs::read(log)?).into_owned();
    fs::remove_file(log)?;
    // The exit code is 0, too, if the test is ignored or ends its process early.
    let has_passed = measured.status.success() && output.contains("test result: ok. 1 passed");
    let failure = (!has_passed).then(|| format!("{output}{}", measured.status));
    Ok((failure, total_seconds(&String::from_utf8_lossy(&measured.stdout))))
}

/// Adds up what the shell's `times` has printed: durations such as `1m2.5s`.
fn total_seconds(times: &str) -> f64 {
    let parse = |word: &str| {
        let (minutes, seconds) = word.strip_suffix('s')?.split_once('m')?;
        Some(60.0 * minutes.parse::<f64>().ok()? + seconds.parse::<f64>().ok()?)
    };
    times.split_whitespace().filter_map(parse).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test::scratch::Scratch;

    const PLANT: &str = "XTASK_TEST_PLANT";

    #[test]
    fn minutes_and_seconds_are_added_up() {
        assert_eq!(total_seconds("0m0.000000s 0m0.250s\n1m2.5s 0m1s\n"), 63.75);
    }

    /// Runs itself in the pool, with a planted ending.
    #[test]
    fn only_a_test_that_runs_to_its_end_passes() {
        match std::env::var(PLANT).as_deref() {
            Ok("return") => return,
            Ok("exit") => std::process::exit(0),
            Ok(_) => panic!("a planted panic"),
            Err(_) => {}
        }
        let scratch = Scratch::create().unwrap();
        let failure = |name: &str, plant: &str| {
            let binary = std::env::current_exe().unwrap();
            let tests = [Test { folder: "xtask".into(), binary, name: name.into() }];
            run(&tests, 2, scratch.path(), &[(PLANT, plant.as_ref())]).remove(0).failure
        };
        let name = "test::pool::tests::only_a_test_that_runs_to_its_end_passes";
        assert_eq!(failure(name, "return"), None);
        assert!(failure(name, "panic").unwrap().contains("a planted panic"));
        assert!(failure(name, "exit").is_some());
        assert!(failure("no_such_test", "return").is_some());
    }
}
