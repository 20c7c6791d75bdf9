//! What all client commands share.
//!
//! | module | content |
//! |---|---|
//! | [`output`], [`answer`], [`json`], [`fields`] | the formats of `--write-out` |
//! | [`names`] | members by name and by id |
//! | `text` | counts, sizes, dates and durations |
#![forbid(unsafe_code)]

pub mod answer;
pub mod fields;
pub mod json;
pub mod names;
pub mod output;
mod text;

use std::ffi::OsString;
use std::time::Duration;

use ::bytes::Bytes;
use quorate_api::proto::quorate as pb;
pub use quorate_client::memory::{format_quota, parse_memory as parse_size};
use quorate_client::{Client, ClientError};

pub use output::Output;
pub use text::{bytes, counted, date, duration, escaped, hex, now_ms, timestamp};

/// The kind of an application in an argument of the form `KIND/NAME`.
pub const APPLICATION: &str = "app";

/// How long a command that has succeeded waits for an answer that only adds a hint.
const HINT_TIMEOUT: Duration = Duration::from_secs(2);

/// What another service that stores blocks adds to `quorate files lost`.
#[derive(Default)]
pub struct LossReport {
    pub json: Vec<serde_json::Value>,
    pub text: String,
    /// A message for each part that could not be searched.
    pub failures: Vec<String>,
    /// A sentence that counts the losses, if there are any.
    pub summary: Option<String>,
}

/// What every command needs to run, such as the client and the output format.
#[derive(Clone)]
pub struct Context {
    pub client: Client,
    pub output: Output,
    /// True if endpoints were named, on the command line or in the environment.
    pub has_endpoints: bool,
}

/// How long a command waits for the members to move replicas, unless `--command-timeout` is given.
pub const MOVE_TIMEOUT: Duration = Duration::from_secs(3600);

impl Context {
    /// Returns a context with the default output format.
    pub fn new(client: Client) -> Context {
        Context { client, output: Output::default(), has_endpoints: true }
    }

    /// Returns a context that waits for each answer for `default`, unless `--command-timeout` is given.
    pub fn with_default_timeout(&self, default: Duration) -> Context {
        Context { client: self.client.with_timeout(self.client.whole_timeout().unwrap_or(default)), ..*self }
    }

    /// Says on standard error how to undo a deletion, if the trash is on and lists the item.
    pub async fn explain_undo(&self, kind: &str, name: &str) {
        let Ok(trash) = self.client.with_timeout(HINT_TIMEOUT).read(&pb::TrashListRequest {}).await else {
            return;
        };
        let items = Vec::from_iter(trash.items.iter().filter(|item| item.kind == kind && item.name == name));
        // With the trash off, a listed item is from an earlier deletion. Only applications always go there.
        let is_kept = trash.retention_ms > 0 || kind == APPLICATION;
        if let Some(item) = items.last().filter(|item| is_kept && item.expires_ms > 0) {
            let id = if items.len() > 1 { format!(" --id {}", item.id) } else { String::new() };
            let until = timestamp(item.expires_ms);
            eprintln!("Until {until}, `quorate trash restore {kind}/{name}{id}` undoes this.");
        }
    }

    /// Awaits `done`, which tracks a move of replicas. The timeout is `--command-timeout`, or an hour by
    /// default. The members continue the move even after a timeout.
    pub async fn until_moved<T>(
        &self,
        done: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<T, ClientError> {
        let time = self.client.whole_timeout().unwrap_or(MOVE_TIMEOUT);
        tokio::time::timeout(time, done).await.unwrap_or_else(|_| Err(not_done(time)))
    }

    /// Returns a context for a long-running command, in which each answer has its own timeout.
    pub fn without_end(&self) -> Context {
        Context { client: self.client.without_end(), ..*self }
    }
}

pub fn not_done(time: Duration) -> ClientError {
    ClientError::Input(format!(
        "this is not done after {time:?} (--command-timeout); the members go on with it, and the same command waits again"
    ))
}

/// The flag of the commands that can take replicas away.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct Force {
    /// Proceed even if data would be lost, become unavailable, or have too few replicas
    #[arg(long)]
    pub force: bool,
}

impl Force {
    pub fn client(self, context: &Context) -> Client {
        if self.force { context.client.forced() } else { context.client.clone() }
    }
}

pub fn bytes_of(text: &OsString) -> Bytes {
    Bytes::copy_from_slice(text.as_encoded_bytes())
}

/// Parses the id of a member or a lease: hexadecimal, as all commands show them.
pub fn id(text: &str) -> Result<u64, String> {
    let digits = text.strip_prefix("0x").unwrap_or(text);
    match u64::from_str_radix(digits, 16) {
        Ok(id) if id > 0 => Ok(id),
        _ => Err("not an id: write it in hexadecimal, as `list` shows it".into()),
    }
}

pub fn incomplete(what: &str) -> ClientError {
    ClientError::Input(format!("the server's answer has no {what}; is this etcd?"))
}

/// Waits for SIGINT or SIGTERM.
pub async fn interrupted() {
    use tokio::signal::unix::{SignalKind, signal};
    let Ok(mut terminate) = signal(SignalKind::terminate()) else {
        let _ = tokio::signal::ctrl_c().await;
        return;
    };
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        _ = terminate.recv() => {}
    }
}

pub fn pair(text: &str) -> Result<(String, String), String> {
    text.split_once('=').map(|(name, value)| (name.into(), value.into())).ok_or("write NAME=VALUE".into())
}
