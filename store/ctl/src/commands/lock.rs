//! `quorate lock`: holds a lock until interrupted, or while a command runs. See [`super::session`].

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;

use bytes::Bytes;
use quorate_api::proto::etcdserverpb::RangeResponse;
use quorate_client::ClientError;
use rustix::process::{Pid, Signal, kill_process};
use tokio::signal::unix::{SignalKind, signal};

use super::session::{Session, expired};
use super::{Context, interrupted, seconds_from_1};
use crate::process::exit_code;
use processes::{Process, adopt_orphans, descendants, kill_descendants};

pub mod guard;
mod processes;

/// Take a lock, and hold it until interrupted or while a command runs
///
/// Prints the lock's key, and the revision at which the lock was taken. The revision rises with each new
/// holder, so it works as a fencing token: a resource that remembers the highest revision can refuse a former
/// holder. If COMMAND is given, it gets the key and revision in ETCD_LOCK_KEY and ETCD_LOCK_REV instead, and
/// quorate exits with COMMAND's exit code. If the lock is lost, or cannot be renewed in time, COMMAND and all
/// that it has started are ended, and the exit code is 1.
#[derive(Debug, Clone, clap::Args)]
pub struct Lock {
    /// Name of the lock, used as the prefix of its keys
    name: String,
    /// Command to run while holding the lock
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<OsString>,
    /// Seconds until the lock is released if this process or its connection fails
    #[arg(long, default_value_t = 10, value_parser = seconds_from_1)]
    ttl: i64,
}

impl Lock {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let mut session = Session::begin(&context.client, self.ttl).await?;
        let result = tokio::select! {
            acquired = session.acquire(&self.name, Bytes::new()) => Some(acquired),
            () = interrupted() => None,
        };
        let result = match result {
            Some(Ok(lock)) => self.hold(context, &mut session, &lock).await,
            Some(Err(error)) => Err(error),
            None => Err(ClientError::Input("interrupted before the lock was free".into())),
        };
        let ended = session.end().await;
        result.and(ended)
    }

    async fn hold(
        &self,
        context: &Context,
        session: &mut Session,
        lock: &RangeResponse,
    ) -> Result<(), ClientError> {
        let revision = lock.header.as_ref().map_or(0, |header| header.revision);
        let key = lock.kvs.first().map_or_else(Bytes::new, |record| record.key.clone());
        let key = String::from_utf8_lossy(&key);
        if let Some(program) = self.command.first() {
            let variables = [("ETCD_LOCK_KEY", &*key), ("ETCD_LOCK_REV", &revision.to_string())];
            return match execute(&self.command, variables, session).await {
                Ok(0) => Ok(()),
                Ok(code) => Err(ClientError::Command(code)),
                Err(error) => Err(ClientError::Io { what: program.display().to_string(), error }),
            };
        }
        context.output.show(lock, format!("{key}\n{revision}\n"))?;
        tokio::select! {
            () = interrupted() => Ok(()),
            () = session.lost() => Err(expired()),
        }
    }
}

/// Runs a command below a [`guard`], and returns the exit code. SIGTERM is passed on. SIGINT is left to the
/// command, since a terminal sends it to both processes.
async fn execute(words: &[OsString], variables: [(&str, &str); 2], session: &mut Session) -> io::Result<u8> {
    let mut terminations = signal(SignalKind::terminate())?;
    Process::own()
        .map_err(|error| io::Error::other(format!("not started without Linux's /proc: {error}")))?;
    // A shell that has replaced itself with this program may have left children.
    let inherited = BTreeSet::from_iter(descendants(&BTreeSet::new())?.iter().map(|process| process.id));
    adopt_orphans()?;
    let mut exits = signal(SignalKind::child())?;
    let (mut guard, mut terms) = guard::spawn(words, variables, session.term())?;
    let status = loop {
        tokio::select! {
            Some(term) = session.next_term() => terms.send(term),
            _ = terminations.recv() => kill_process(Pid::from_child(&guard), Signal::TERM).unwrap_or(()),
            _ = exits.recv() => {
                if let Some(status) = guard.try_wait()? {
                    break status;
                }
            }
        }
    };
    if status.code().is_none() {
        kill_descendants(&inherited)?;
        return Err(io::Error::other(format!("killed, because its {} has ended by {status}", guard::NAME)));
    }
    Ok(exit_code(status))
}
