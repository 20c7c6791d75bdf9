//! An outside program that runs as an application during the faults, and audits its own data at the end.
//!
//! It prints a line for each acknowledged piece of work. After SIGTERM, its exit code is the verdict.

use std::process::Command;

use quorate_checker::Violation;
use quorate_harness::Process;
use rustix::process::Signal;

use crate::testbed::{RECOVERY_TIMEOUT, Testbed};
use crate::{Result, retry};

/// The number of lines at the end of the program's standard error that a violation quotes.
const QUOTED_LINES: usize = 5;

pub struct Application(Process);

impl Application {
    /// Creates the application `shop`, and runs a shell command with the path of its env file in `ENV_FILE`.
    pub fn start(testbed: &Testbed, command: &str) -> Result<Application> {
        let variables = testbed.operate("app create shop")?;
        let variables = variables.as_object().ok_or("`app create` has printed no variables")?;
        let mut text = String::from_iter(variables.iter().map(|(name, value)| format!("{name}={value}\n")));
        // These members demand a certificate of every client. This one names no user.
        let pair = testbed.key_pair("client");
        text += &format!("ETCDCTL_CERT={:?}\nETCDCTL_KEY={:?}\n", pair.cert_file, pair.key_file);
        let file = testbed.cluster.home().join("shop.env");
        std::fs::write(&file, text)?;
        Ok(Self::spawn(shell(command).env("ENV_FILE", file)))
    }

    /// Starts the program, and waits for its first line.
    fn spawn(command: &mut Command) -> Application {
        let mut process = Process::start(command);
        process.prints("\n");
        Application(process)
    }

    pub fn acknowledged(&self) -> usize {
        self.0.output().lines().count()
    }

    pub fn log(&self) -> String {
        self.0.everything()
    }

    /// Asks the program to end, and returns a violation unless it then succeeds.
    pub fn audit(&mut self) -> Option<Violation> {
        let process = &mut self.0;
        let failure = if let Some(status) = process.ended() {
            format!("it has ended before the run ({status})")
        } else {
            process.signal(Signal::TERM);
            let ended =
                retry(RECOVERY_TIMEOUT * 3, || Ok(process.ended().ok_or("its audit does not end")?));
            process.await_output();
            match ended {
                Ok(status) if status.success() => return None,
                Ok(status) => format!("its audit fails ({status})"),
                Err(error) => error.to_string(),
            }
        };
        let said = process.said();
        let last = Vec::from_iter(said.lines().skip(said.lines().count().saturating_sub(QUOTED_LINES)));
        Some(Violation::new("Application", format!("{failure}: {}", last.join("; "))))
    }
}

/// The program replaces the shell, so that it gets the signals. It is killed if the run is.
fn shell(command: &str) -> Command {
    let mut shell = Command::new("setpriv");
    shell.args(["--pdeathsig=KILL", "sh", "-c", &format!("exec {command}")]);
    shell
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_successful_audit_passes() {
        let start = |audit: &str| {
            let script = format!("sh -c 'trap \"{audit}\" TERM; echo order; while sleep 0.05; do :; done'");
            Application::spawn(&mut shell(&script))
        };
        assert_eq!(start("exit 0").audit(), None);
        let lost = start("echo order 1 is lost >&2; exit 1").audit().expect("a violation");
        assert!(lost.detail.contains("order 1 is lost"), "{lost:?}");
        let mut early = Application::spawn(&mut shell("echo order"));
        early.0.ends();
        assert!(early.audit().is_some());
    }
}
