//! `quorate watch`: prints every change to a key or a range of keys, until it is interrupted. Optionally it
//! runs a command for each change.

use std::ffi::OsString;
use std::process::Command;
use std::sync::Arc;

use quorate_api::proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use quorate_api::proto::mvccpb::{Event, event::EventType};

use quorate_client::{ClientError, Watcher};
use tokio::sync::Notify;

use super::output::{Output, quoted};
use super::{Context, Keys, get, interrupted};

mod interactive;

/// Print every change to a key, or to a range of keys, until interrupted
#[derive(Debug, Clone, clap::Args)]
pub struct Watch {
    /// The key, or the first key of a range
    #[arg(env = "ETCDCTL_WATCH_KEY", required_unless_present = "interactive")]
    key: Option<OsString>,
    /// End of the range (exclusive)
    #[arg(env = "ETCDCTL_WATCH_RANGE_END", conflicts_with_all = ["prefix", "from_key"])]
    range_end: Option<OsString>,
    /// All keys that begin with KEY (with an empty KEY: all keys)
    #[arg(long, conflicts_with = "from_key")]
    prefix: bool,
    /// All keys greater than or equal to KEY, in byte order
    #[arg(long)]
    from_key: bool,
    /// Start at this revision, past events included [default: now]
    #[arg(long, value_parser = clap::value_parser!(i64).range(0..), default_value_t = 0, hide_default_value = true)]
    rev: i64,
    /// Also print the previous value
    #[arg(long)]
    prev_kv: bool,
    /// Also print periodically the revision up to which all events have been delivered
    #[arg(long)]
    progress_notify: bool,
    /// Read requests from standard input, one per line: `watch KEY` with this command's flags, or `progress`
    /// to print the revision that the watches have reached
    #[arg(long, short)]
    interactive: bool,
    /// Command to run for each event, with ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY, ETCD_WATCH_VALUE and
    /// ETCD_WATCH_REVISION in its environment
    #[arg(last = true)]
    command: Vec<OsString>,
}

impl Watch {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        tokio::select! {
            result = self.follow_all(context) => result,
            () = interrupted() => Ok(()),
        }
    }

    async fn follow_all(self, context: &Context) -> Result<(), ClientError> {
        if self.interactive {
            return interactive::run(context).await;
        }
        self.follow(context, Arc::default()).await
    }

    fn keys(&self) -> Keys {
        let (key, range_end) = (self.key.clone().unwrap_or_default(), self.range_end.clone());
        Keys { key, range_end, prefix: self.prefix, from_key: self.from_key }
    }

    /// Watches the keys and prints their events. Whenever `progress` is notified, asks the server for a
    /// progress notification.
    async fn follow(&self, context: &Context, progress: Arc<Notify>) -> Result<(), ClientError> {
        let keys = self.keys();
        let (key, range_end) = keys.interval();
        let request = WatchCreateRequest {
            key,
            range_end,
            start_revision: self.rev,
            prev_kv: self.prev_kv,
            progress_notify: self.progress_notify,
            ..WatchCreateRequest::default()
        };
        let mut watcher = Watcher::new(&context.client, request).asking(progress);
        loop {
            let response = watcher.next().await.map_err(|error| keys.explain(error))?;
            context.output.show(&response, text(&response, context.output))?;
            if let [program, arguments @ ..] = self.command.as_slice() {
                response.events.iter().try_for_each(|event| execute(program, arguments, &response, event))?;
            }
        }
    }
}

fn kind(event: &Event) -> &'static str {
    if event.r#type == EventType::Delete as i32 { "DELETE" } else { "PUT" }
}

/// Formats events as etcdctl does: a line with the event's type, then the key's previous record if it was
/// requested, then the new record.
fn text(response: &WatchResponse, output: Output) -> Vec<u8> {
    if response.events.is_empty() {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        return format!("progress notify: {revision}\n").into_bytes();
    }
    let mut out = Vec::new();
    for event in &response.events {
        out.extend_from_slice(kind(event).as_bytes());
        out.push(b'\n');
        for record in [&event.prev_kv, &event.kv].into_iter().flatten() {
            get::append(&mut out, record, output);
        }
    }
    out
}

/// Runs a command for an event. The event is passed in environment variables. As in etcdctl, its type, key
/// and value are quoted strings.
fn execute(
    program: &OsString,
    arguments: &[OsString],
    response: &WatchResponse,
    event: &Event,
) -> Result<(), ClientError> {
    let record = event.kv.clone().unwrap_or_default();
    let revision = response.header.as_ref().map_or(0, |header| header.revision);
    let status = Command::new(program)
        .args(arguments)
        .env("ETCD_WATCH_REVISION", revision.to_string())
        .env("ETCD_WATCH_EVENT_TYPE", quoted(kind(event).as_bytes()))
        .env("ETCD_WATCH_KEY", quoted(&record.key))
        .env("ETCD_WATCH_VALUE", quoted(&record.value))
        .status();
    match status {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(ClientError::Input(format!("{}: {status}", program.display()))),
        Err(error) => Err(ClientError::Io { what: program.display().to_string(), error }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_api::proto::mvccpb::KeyValue;

    #[test]
    fn events_as_etcdctl_prints_them() {
        let record = |value: &'static str| {
            Some(KeyValue { key: "k".into(), value: value.into(), ..KeyValue::default() })
        };
        let print = |kind, kv, prev_kv| {
            let events = vec![Event { r#type: kind, kv, prev_kv }];
            text(&WatchResponse { events, ..WatchResponse::default() }, Output::default())
        };
        assert_eq!(print(0, record("new"), None), b"PUT\nk\nnew\n");
        assert_eq!(print(0, record("new"), record("old")), b"PUT\nk\nold\nk\nnew\n");
        assert_eq!(print(1, record(""), record("new")), b"DELETE\nk\nnew\nk\n\n");
    }
}
