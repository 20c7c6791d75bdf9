//! `quorate dev -- COMMAND`: runs a cluster for the duration of a command, such as a test suite.
//!
//! The command finds the cluster through etcdctl's environment variables, and this binary's folder is added
//! to its `PATH`. `quorate dev` exits with the command's exit code.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use quorate_ctl::exit_code;
use rustix::process::{Pid, Signal, kill_process};

use super::cluster::Cluster;
use crate::ending::End;

/// How often `quorate dev` checks whether the child command that it runs has ended.
const POLL: Duration = Duration::from_millis(20);
/// How long a command may take to end after a signal.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Changes to a command's environment. `None` removes a variable.
pub(super) type Variables = Vec<(&'static str, Option<OsString>)>;

/// Runs a command until it exits, or until the cluster cannot continue. `variables` tell the command how to
/// reach the cluster.
pub(super) fn run(words: &[OsString], variables: Variables, cluster: &mut Cluster<'_>) -> Result<u8, End> {
    let Some((program, arguments)) = words.split_first() else { return Ok(0) };
    let mut command = Command::new(program);
    command.args(arguments).env("PATH", path());
    for (name, value) in variables {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    let failed = |error| {
        eprintln!("quorate dev: cannot run {}: {error}", program.display());
        // Shells use exit code 127 for a command that is not found.
        Ok(127)
    };
    let mut child = match command.spawn() {
        Ok(child) => child,
        Err(error) => return failed(error),
    };
    loop {
        match (child.try_wait(), cluster.ended_within(POLL)) {
            (Ok(Some(status)), _) => return Ok(exit_code(status)),
            (Err(error), _) => return failed(error),
            (_, Some(End::Signal(_))) => return Ok(stop(&mut child)),
            (_, Some(end)) => {
                stop(&mut child);
                return Err(end);
            }
            (Ok(None), None) => {}
        }
    }
}

/// Sends SIGTERM to a command, and kills the command if it does not exit in time. Returns its exit code. If
/// the user pressed Ctrl-C, the command gets two signals, because the terminal has already sent it SIGINT.
fn stop(child: &mut Child) -> u8 {
    let _ = kill_process(Pid::from_child(child), Signal::TERM);
    let begun = Instant::now();
    while begun.elapsed() < DRAIN_TIMEOUT {
        if let Ok(Some(status)) = child.try_wait() {
            return exit_code(status);
        }
        std::thread::sleep(POLL);
    }
    let _ = child.kill();
    child.wait().map_or(1, exit_code)
}

/// Returns a search path with the folder of this binary, followed by the folders of `PATH`.
fn path() -> OsString {
    let own = std::env::current_exe().ok().and_then(|binary| binary.parent().map(Path::to_owned));
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders: Vec<PathBuf> = own.into_iter().chain(std::env::split_paths(&path)).collect();
    std::env::join_paths(folders).unwrap_or(path)
}
