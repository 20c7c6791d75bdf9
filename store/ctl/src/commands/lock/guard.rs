//! The *guard*: a process between `quorate lock` and its command, which ends the command before the lock can
//! pass to another holder.
//!
//! It is a process of its own because `quorate lock` may be killed or stopped. It knows no cluster: each
//! renewal sends it a later [`Term`] through a pipe. It has a session and a name of its own, and its command
//! line lacks the command. So signals to the job, and to all processes that match `quorate` or the command,
//! miss it. If it is killed itself, `quorate lock` ends the job. If both are killed, the kernel kills the
//! command. It cannot do so for the command's descendants without a PID namespace, which needs privileges and
//! would change what the command sees.
//!
//! | event | the command and its descendants get |
//! |---|---|
//! | the term's `stop_at`, or the end of the pipe | SIGTERM, and the run has failed |
//! | the term's `kill_at` | SIGKILL |
//! | SIGTERM, or a signal has ended the command | SIGTERM |
//!
//! The guard exits once the command and what it has left in the background have ended, apart from daemons,
//! which have begun a session of their own.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ffi::{OsStr, OsString};
use std::io::{self, PipeWriter, Write};
use std::os::fd::AsRawFd;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{Pid, Signal, WaitOptions, getppid, setsid, wait};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::signal::unix::{SignalKind, signal};

use super::processes::{Process, adopt_orphans, descendants, kill_descendants};
use crate::commands::session::term::{CHECK_INTERVAL, Term, now};
use crate::process::exit_code;

/// The name under which the binary acts as the guard.
pub const NAME: &str = "lock-guard";

/// The first argument of the guard's child, until that replaces itself with the command.
const CHILD_OF: &str = "--child-of";

/// This path also works if the binary was replaced during the wait for the lock.
const OWN_PROGRAM: &str = "/proc/self/exe";

/// A term is two numbers of microseconds. A pipe never splits so short a write.
const TERM_BYTES: usize = 16;

/// Returns the name of the variable in which the guard gets a word of the command.
fn word_variable(at: usize) -> String {
    format!("LOCK_GUARD_WORD_{at}")
}

/// The end of the pipe that `quorate lock` has.
pub(super) struct Terms(PipeWriter);

impl Terms {
    /// A guard that has exited needs no term, so a failure is ignored.
    pub(super) fn send(&mut self, term: Term) {
        let both = (term.stop_at.as_micros() << 64) | term.kill_at.as_micros();
        let _ = self.0.write_all(&both.to_be_bytes());
    }
}

/// Returns `None` if `quorate lock` has ended.
async fn receive(terms: &mut pipe::Receiver) -> Option<Term> {
    let mut bytes = [0; TERM_BYTES];
    terms.read(&mut bytes).await.ok().filter(|count| *count == TERM_BYTES)?;
    let both = u128::from_be_bytes(bytes);
    let [stop_at, kill_at] = [both >> 64, both].map(|micros| Duration::from_micros(micros as u64));
    Some(Term { stop_at, kill_at })
}

/// Starts a guard, which starts the command `words` with these additional variables.
pub(super) fn spawn(
    words: &[OsString],
    variables: [(&str, &str); 2],
    term: Term,
) -> io::Result<(Child, Terms)> {
    let (reader, writer) = io::pipe()?;
    fcntl_setfd(&reader, FdFlags::empty())?;
    let mut terms = Terms(writer);
    terms.send(term);
    let mut guard = Command::new(OWN_PROGRAM);
    guard.arg0(NAME).arg(format!("/proc/self/fd/{}", reader.as_raw_fd())).envs(variables);
    guard.envs(words.iter().enumerate().map(|(at, word)| (word_variable(at), word)));
    Ok((guard.spawn()?, terms))
}

/// Runs the guard. Its only argument is the path of the pipe. Returns the command's exit code, or 1.
pub fn main(words: &[OsString]) -> u8 {
    if let [flag, guard, program, arguments @ ..] = words
        && flag == CHILD_OF
    {
        let Err(error) = execute(guard, Command::new(program).args(arguments));
        eprintln!("quorate: {}: {error}", program.display());
        return 1;
    }
    let command = Vec::from_iter((0..).map(word_variable).map_while(std::env::var_os));
    let ([terms], Some(program)) = (words, command.first()) else {
        eprintln!("{NAME} is a part of `quorate lock`");
        return 2;
    };
    let run = async {
        let terms = pipe::OpenOptions::new().open_receiver(terms)?;
        let mut child = Command::new(OWN_PROGRAM);
        child.arg0(NAME).arg(CHILD_OF).arg(std::process::id().to_string()).args(&command);
        (0..command.len()).for_each(|at| _ = child.env_remove(word_variable(at)));
        supervise(&mut child, terms).await
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.and_then(|runtime| runtime.block_on(run)).map(exit_code).unwrap_or_else(|error| {
        // The command must not outlive a failure of the guard either.
        let error = kill_descendants(&BTreeSet::new()).err().unwrap_or(error);
        eprintln!("quorate: {}: {error}", program.display());
        1
    })
}

/// Replaces this process with the command, which the kernel kills when the process `guard` ends. Only the
/// child itself can ask for that, and safe Rust runs nothing between `fork` and `exec`.
fn execute(guard: &OsStr, command: &mut Command) -> io::Result<Infallible> {
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))?;
    if *guard != *Pid::as_raw(getppid()).to_string() {
        return Err(io::Error::other(format!("not started, because its {NAME} has ended")));
    }
    Err(command.exec())
}

async fn supervise(command: &mut Command, mut terms: pipe::Receiver) -> io::Result<ExitStatus> {
    let lost =
        |what| io::Error::other(format!("{what}, because the lock is lost or was not renewed in time"));
    let mut terminations = signal(SignalKind::terminate())?;
    let mut exits = signal(SignalKind::child())?;
    let first = receive(&mut terms).await.filter(|term| now() < term.stop_at);
    let mut term = first.ok_or_else(|| lost("not started"))?;
    let mut job = Job::start(command)?;
    let mut is_held = true;
    let mut is_stopping = false;
    loop {
        tokio::select! {
            biased;
            next = receive(&mut terms), if is_held => match next {
                Some(next) => term = next,
                None => is_held = false,
            },
            _ = terminations.recv() => job.terminate()?,
            _ = exits.recv() => {}
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
        }
        if now() >= term.kill_at {
            return Err(lost("killed"));
        }
        if !is_stopping && (!is_held || now() >= term.stop_at) {
            is_stopping = true;
            job.terminate()?;
        }
        if let Some(status) = job.ended()? {
            return if is_stopping { Err(lost("terminated")) } else { Ok(status) };
        }
    }
}

/// The command and its descendants.
struct Job {
    command: Pid,
    own: Process,
    status: Option<ExitStatus>,
    is_terminated: bool,
}

impl Job {
    fn start(command: &mut Command) -> io::Result<Job> {
        let own = Process::own()?;
        adopt_orphans()?;
        // The command stays in the session and the process group of `quorate lock`, and so keeps the
        // terminal.
        let command = Pid::from_child(&command.spawn()?);
        setsid()?;
        Ok(Job { command, own, status: None, is_terminated: false })
    }

    fn terminate(&mut self) -> io::Result<()> {
        self.is_terminated = true;
        descendants(&BTreeSet::new())?.iter().for_each(|process| process.signal(Signal::TERM));
        Ok(())
    }

    /// Reaps the children that have exited. Returns the command's status once the whole job has ended.
    fn ended(&mut self) -> io::Result<Option<ExitStatus>> {
        let has_children = loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((id, status))) if id == self.command => {
                    self.status.get_or_insert(ExitStatus::from_raw(status.as_raw()));
                }
                Ok(Some(_)) => {}
                Ok(None) => break true,
                Err(rustix::io::Errno::CHILD) => break false,
                Err(error) => return Err(error.into()),
            }
        };
        let Some(status) = self.status.filter(|_| has_children) else { return Ok(self.status) };
        if status.signal().is_some() && !self.is_terminated {
            self.terminate()?;
        }
        let mut children = descendants(&BTreeSet::new())?;
        children.retain(|process| process.parent == self.own.id);
        // Without a running child, the one that `wait` saw has just exited, and may have left an orphan.
        let are_daemons = !children.is_empty() && children.iter().all(|it| it.session != self.own.session);
        Ok((are_daemons && !self.is_terminated).then_some(status))
    }
}
