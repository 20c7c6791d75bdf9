//! Shared by all tests: the binary, free ports, and processes that never outlive a test.

use std::io::{PipeReader, PipeWriter, Write};
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::LazyLock;

pub use quorate_harness::Process;
pub use quorate_harness::ports::free_pairs as free_ports;
use quorate_harness::{Cluster, Setup};
use quorate_protocol::{Levels, level};

/// Returns the path of the binary under test, which is named `quorate`. `QUORATE_TEST_PROGRAM` can name
/// another build, such as that of `--release`, by its absolute path.
pub fn program() -> &'static str {
    static LINK: LazyLock<String> =
        LazyLock::new(|| std::env::var("QUORATE_TEST_PROGRAM").unwrap_or_else(|_| link_binary()));
    &LINK
}

/// Creates a link named `quorate` to this package's binary, in a folder of its own. It must be a hard link,
/// because `quorate dev` puts the folder of its own executable on the `PATH` of the command that it runs. A
/// symbolic link would be resolved to a folder in which this binary has a different name.
fn link_binary() -> String {
    let binary = Path::new(env!("CARGO_BIN_EXE_quorate-e2e"));
    let folder = binary.with_file_name("e2e");
    let link = folder.join("quorate");
    std::fs::create_dir_all(&folder).expect("a directory");
    // The link is replaced in one step, since other runs of the tests may be using it.
    let staging = tempfile::tempdir_in(&folder).expect("a directory");
    let new_link = staging.path().join("quorate");
    std::fs::hard_link(binary, &new_link).expect("a link");
    std::fs::rename(&new_link, &link).expect("a link");
    link.into_os_string().into_string().expect("UTF-8")
}

/// The cluster counts as started once it is at the highest level of the program under test. A large one keeps
/// three replicas: it would raise them to five some seconds after its start, in the middle of a test.
pub fn setup(members: usize) -> Setup {
    static LEVEL: LazyLock<u32> = LazyLock::new(|| {
        let version = ok(&["--version"]);
        let is_of_program = |level: &u32| version.contains(&format!("quorate-{}.", level::release(*level)));
        (Levels::OWN.min..Levels::OWN.max).find(is_of_program).unwrap_or(Levels::OWN.max)
    });
    Setup { level: Some(*LEVEL), replicas: (members >= 5).then_some(3), ..Setup::new(program(), members) }
}

/// Starts a cluster, and waits until it serves.
pub fn start(members: usize) -> Cluster {
    Cluster::start(setup(members))
}

/// Returns a command for the binary under test, without the environment variables that would configure it.
pub fn quorate() -> Command {
    let mut command = quorate_harness::cluster::bare(program().as_ref());
    command.stdin(Stdio::null());
    command
}

/// Runs the binary and waits for it to exit. Panics if that takes too long.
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

/// Copies a directory recursively.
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

/// Returns a pipe that is full, so that a process which writes to it blocks until somebody reads.
pub fn full_pipe() -> (PipeReader, PipeWriter) {
    const CAPACITY: usize = 1 << 16;
    let (reader, mut writer) = std::io::pipe().expect("a pipe");
    writer.write_all(&[b'\n'; CAPACITY]).expect("there is room");
    (reader, writer)
}

/// Writes a script into `folder` that runs the program with its clock a year ahead. Without libfaketime,
/// reports the test as skipped and returns `None`.
pub fn program_a_year_ahead(folder: &std::path::Path) -> Option<std::path::PathBuf> {
    let Some(library) = quorate_harness::libfaketime() else {
        quorate_harness::skip("libfaketime is not installed");
        return None;
    };
    let script = folder.join("ahead");
    let variables = format!("LD_PRELOAD={library} FAKETIME=+365d DONT_FAKE_MONOTONIC=1");
    let text = format!("#!/bin/sh\nexec env {variables} '{}' \"$@\"\n", program());
    std::fs::write(&script, text).expect("written");
    let permissions = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(&script, permissions).expect("executable");
    Some(script)
}
