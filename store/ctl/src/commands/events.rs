//! `quorate events`: shows the cluster's event log. `--follow` polls it, and outlasts outages.

use std::mem;
use std::time::Duration;

use quorate_api::proto::quorate as pb;
use quorate_cli::{escaped, timestamp};
use quorate_client::ClientError;
use serde_json::{Value, json};
use tonic::Code;

use super::output::with_commas;
use super::{Context, explain_release, interrupted};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const COLUMNS: [&str; 7] = ["NUMBER", "TIME", "MEMBER", "USER", "ADDRESS", "ACTION", "DETAIL"];
const STALE: &str = "the member reaches no majority, so recent events may be missing";

/// Show who has changed what, and what the cluster did by itself
#[derive(Debug, Clone, clap::Args)]
pub struct Events {
    /// Show only the newest NUMBER events; 0 shows all
    #[arg(long, value_name = "NUMBER", default_value_t = 100)]
    limit: u32,
    /// Keep printing new events until interrupted
    #[arg(long)]
    follow: bool,
}

impl Events {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let context = &context.without_end();
        let request = pb::EventListRequest { after: 0, limit: self.limit };
        let answer = context.client.read(&request).await.map_err(explain_release)?;
        if answer.stale {
            eprintln!("quorate: {STALE}");
        }
        show(context, &answer, true)?;
        if !self.follow {
            return Ok(());
        }
        tokio::select! {
            result = follow(context, &answer) => result,
            () = interrupted() => Ok(()),
        }
    }
}

async fn follow(context: &Context, first: &pb::EventListResponse) -> Result<(), ClientError> {
    let mut after = first.events.last().map_or(0, |event| event.number);
    let mut has_warned = first.stale;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let request = pb::EventListRequest { after, limit: 0 };
        let mut answer = context.client.read(&request).await;
        if answer.is_err() {
            // The login may have expired.
            context.client.start_over();
            answer = context.client.read(&request).await;
        }
        let warning = match answer {
            Ok(answer) => {
                if let Some(last) = answer.events.last() {
                    after = last.number;
                    show(context, &answer, false)?;
                }
                answer.stale.then(|| STALE.to_owned())
            }
            Err(
                error @ ClientError::Refused {
                    code: Code::PermissionDenied | Code::InvalidArgument | Code::Unauthenticated,
                    ..
                },
            ) => return Err(error),
            Err(error) => Some(format!("trying again: {error}")),
        };
        if !mem::replace(&mut has_warned, warning.is_some())
            && let Some(warning) = warning
        {
            eprintln!("quorate: {warning}");
        }
    }
}

fn show(context: &Context, answer: &pb::EventListResponse, has_heading: bool) -> Result<(), ClientError> {
    let json = json!({ "events": Vec::from_iter(answer.events.iter().map(in_json)), "stale": answer.stale });
    let text = context.output.rows(&COLUMNS, &Vec::from_iter(answer.events.iter().map(row)), with_commas);
    let lines = text.split_inclusive('\n').skip(usize::from(context.output.is_table() && !has_heading));
    context.output.show(&(answer, json), String::from_iter(lines))
}

fn row(event: &pb::ClusterEvent) -> Vec<String> {
    let action = format!("{}{}", event.action, if event.uncertain { " (outcome unknown)" } else { "" });
    let texts = [&event.member, &event.user, &event.address, &action, &event.detail];
    let cells = texts.map(|text| if text.is_empty() { "-".into() } else { escaped(text) });
    [event.number.to_string(), timestamp(event.time_ms)].into_iter().chain(cells).collect()
}

fn in_json(event: &pb::ClusterEvent) -> Value {
    json!({
        "number": event.number,
        "time_ms": event.time_ms,
        "member": event.member,
        "user": event.user,
        "address": event.address,
        "action": event.action,
        "detail": event.detail,
        "uncertain": event.uncertain,
    })
}
