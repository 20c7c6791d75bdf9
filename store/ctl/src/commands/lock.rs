//! `quorate lock`: holds a lock until interrupted, or while a command runs. See [`super::session`].

use std::ffi::OsString;
use std::process::Command;

use bytes::Bytes;
use quorate_api::proto::etcdserverpb::RangeResponse;
use quorate_client::ClientError;

use super::session::{Session, expired};
use super::{Context, interrupted, seconds_from_1};
use crate::process::exit_code;

/// Take a lock, and hold it until interrupted or while a command runs
///
/// Prints the lock's key, and the revision at which the lock was taken. The revision rises with each new
/// holder, so it works as a fencing token: a resource that remembers the highest revision can refuse a former
/// holder. If COMMAND is given, it gets the key and revision in ETCD_LOCK_KEY and ETCD_LOCK_REV instead, and
/// quorate exits with COMMAND's exit code.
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
        if let [program, arguments @ ..] = self.command.as_slice() {
            let mut command = Command::new(program);
            command.args(arguments).env("ETCD_LOCK_KEY", &*key).env("ETCD_LOCK_REV", revision.to_string());
            return execute(command, session).await;
        }
        context.output.show(lock, format!("{key}\n{revision}\n"))?;
        tokio::select! {
            () = interrupted() => Ok(()),
            () = session.lost() => Err(expired()),
        }
    }
}

/// Runs a command until it exits. This process ignores interrupts meanwhile, and lets the command handle
/// them: a terminal sends its signals to both processes.
async fn execute(mut command: Command, session: &mut Session) -> Result<(), ClientError> {
    let what = command.get_program().display().to_string();
    let mut running = tokio::task::spawn_blocking(move || command.status());
    let mut is_lost = false;
    let status = loop {
        tokio::select! {
            status = &mut running => break status,
            () = session.lost(), if !is_lost => {
                is_lost = true;
                eprintln!("quorate: the lock is lost, and {what} still runs: {}", expired());
            }
            () = interrupted() => {}
        }
    };
    let status = status.unwrap_or_else(|error| Err(std::io::Error::other(error)));
    match exit_code(status.map_err(|error| ClientError::Io { what, error })?) {
        0 if is_lost => Err(expired()),
        0 => Ok(()),
        code => Err(ClientError::Command(code)),
    }
}
