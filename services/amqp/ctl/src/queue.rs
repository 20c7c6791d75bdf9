//! `quorate queue`: looks into queues, publishes and moves messages, and purges and deletes queues.

use std::ffi::OsString;
use std::fmt::Write as _;
use std::io::Read;

use quorate_api::proto::quorate as pb;
use quorate_cli::output::with_commas;
use quorate_cli::{Context, bytes, bytes_of, counted, duration, escaped, incomplete, pair};
use quorate_client::ClientError;
use quorate_client::progress::Progress;
use serde_json::{Value, json};

use crate::fields::{as_json, as_text};

/// Standard input is read up to this size, which exceeds what any member accepts as a request.
const MAX_INPUT_BYTES: u64 = 17 << 20;

/// List and inspect the queues of a virtual host; publish, move, purge and delete
#[derive(Debug, Clone, clap::Args)]
pub struct Queues {
    /// The virtual host
    #[arg(long, global = true, default_value = "/", value_name = "NAME")]
    vhost: String,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// List the queues, with their messages and consumers
    List,
    /// Show a queue with its arguments and bindings
    Show { name: String },
    /// Show the first ready messages of a queue, without delivering them
    Peek {
        name: String,
        /// Number of messages
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=100))]
        count: u32,
    },
    /// Publish a message to a queue, or with --exchange by a routing key
    Publish {
        /// The name of the queue, or the routing key
        key: String,
        /// The message [default: standard input]
        body: Option<OsString>,
        /// The exchange that routes the message
        #[arg(long, default_value = "", hide_default_value = true, value_name = "NAME")]
        exchange: String,
        /// A header of the message, whose value is a string; can be repeated
        #[arg(long, value_name = "NAME=VALUE", value_parser = pair)]
        header: Vec<(String, String)>,
    },
    /// Move ready messages to the end of another queue, such as dead letters back to their own
    Move {
        from: String,
        to: String,
        /// Number of messages [default: as many as are ready now]
        #[arg(long)]
        count: Option<u32>,
    },
    /// Discard the ready messages of a queue, permanently
    Purge { name: String },
    /// Delete a queue, permanently
    Delete {
        name: String,
        /// Also if it has consumers or messages, which are then lost
        #[arg(long)]
        force: bool,
    },
}

impl Queues {
    pub async fn run(self, context: &Context) -> Result<(), ClientError> {
        self.dispatch(context).await.map_err(crate::explain_release)
    }

    async fn dispatch(self, context: &Context) -> Result<(), ClientError> {
        let Queues { vhost: virtual_host, action } = self;
        let client = &context.client;
        match action {
            Action::List => list(&context.without_end(), virtual_host).await,
            Action::Show { name } => {
                show(context, client.read(&pb::QueueGetRequest { virtual_host, name, messages: 0 }).await?)
            }
            Action::Peek { name, count: messages } => peek(
                context,
                &client.read(&pb::QueueGetRequest { virtual_host, name, messages }).await?.messages,
            ),
            Action::Publish { key: routing_key, body, exchange, header } => {
                let body = body.as_ref().map_or_else(standard_input, |body| Ok(bytes_of(body)))?;
                let headers =
                    header.into_iter().map(|(name, value)| pb::QueueField { name, value }).collect();
                client
                    .write(&pb::QueuePublishRequest { virtual_host, exchange, routing_key, headers, body })
                    .await?;
                context.output.show(&json!({}), "OK\n")
            }
            Action::Move { from, to, count } => {
                move_messages(
                    &context.without_end(),
                    pb::QueueMoveRequest { virtual_host, from, to, count: count.unwrap_or(u32::MAX) },
                )
                .await
            }
            Action::Purge { name } => {
                let messages = client.write(&pb::QueuePurgeRequest { virtual_host, name }).await?.messages;
                let text = format!("{} discarded\n", counted(messages, "message"));
                context.output.show(&json!({ "messages": messages }), text)
            }
            Action::Delete { name, force } => {
                delete(context, pb::QueueDeleteRequest { virtual_host, name, force }).await
            }
        }
    }
}

fn standard_input() -> Result<bytes::Bytes, ClientError> {
    let mut body = Vec::new();
    let read = std::io::stdin().take(MAX_INPUT_BYTES).read_to_end(&mut body);
    read.map_err(|error| ClientError::Io { what: "standard input".into(), error })?;
    if body.len() as u64 == MAX_INPUT_BYTES {
        return Err(ClientError::Input("standard input is larger than a message can be".into()));
    }
    Ok(body.into())
}

/// Ends after as many messages as were ready at first, since a worker may reject the moved ones back.
async fn move_messages(context: &Context, mut request: pb::QueueMoveRequest) -> Result<(), ClientError> {
    let source = pb::QueueGetRequest {
        virtual_host: request.virtual_host.clone(),
        name: request.from.clone(),
        messages: 0,
    };
    let ready = context.client.read(&source).await?.queue.ok_or_else(|| incomplete("queue"))?.ready;
    let wanted = ready.min(request.count.into());
    let mut progress = Progress::default();
    let mut moved = 0;
    loop {
        request.count = (wanted - moved) as u32;
        let explain = |error| match moved {
            0 => error,
            _ => {
                let progress =
                    format!("{} moved before, and {} left", counted(moved, "message"), wanted - moved);
                ClientError::Explained(Box::new(error), progress)
            }
        };
        let messages = context.client.write(&request).await.map_err(explain)?.messages;
        moved += messages;
        if messages == 0 || moved >= wanted {
            break;
        }
        progress.show(format!("{moved} of {wanted} messages"));
    }
    progress.clear();
    context.output.show(&json!({ "messages": moved }), format!("{} moved\n", counted(moved, "message")))
}

async fn delete(context: &Context, request: pb::QueueDeleteRequest) -> Result<(), ClientError> {
    let deleted =
        context.client.write(&request).await.map_err(|error| match error.says("PRECONDITION_FAILED") {
            true => ClientError::Explained(Box::new(error), "--force deletes it anyway".into()),
            false => error,
        })?;
    let text =
        format!("Queue {} deleted, with {}\n", escaped(&request.name), counted(deleted.messages, "message"));
    context.output.show(&json!({ "messages": deleted.messages }), text)
}

async fn list(context: &Context, virtual_host: String) -> Result<(), ClientError> {
    let mut request = pb::QueueListRequest { virtual_host, after: String::new() };
    let mut queues = Vec::new();
    loop {
        let page = context.client.read(&request).await?;
        let last = page.queues.last().filter(|_| page.more).map(|queue| queue.name.clone());
        queues.extend(page.queues);
        let Some(last) = last else { break };
        request.after = last;
    }
    let row = |queue: &pb::Queue| {
        let counts = [queue.ready, queue.unacknowledged, queue.consumers].map(|count| count.to_string());
        let rest = [oldest_age(queue).unwrap_or_default(), features(queue).join(" ")];
        [escaped(&queue.name)].into_iter().chain(counts).chain(rest).collect()
    };
    let json = json!({ "queues": Vec::from_iter(queues.iter().map(in_json)) });
    let columns = ["NAME", "READY", "UNACKNOWLEDGED", "CONSUMERS", "OLDEST", "FEATURES"];
    context.output.show_rows(&json, &columns, &Vec::from_iter(queues.iter().map(row)), with_commas)
}

/// Returns for how long the oldest ready message has waited, in whole seconds.
fn oldest_age(queue: &pb::Queue) -> Option<String> {
    (queue.ready != 0).then(|| duration(queue.oldest_age_ms / 1_000 * 1_000))
}

fn features(queue: &pb::Queue) -> Vec<String> {
    let flags =
        [(queue.durable, "durable"), (queue.exclusive, "exclusive"), (queue.auto_delete, "auto-delete")];
    let flags = flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, name)| name.to_owned());
    let defaults = as_text(&queue.defaults).map(|argument| format!("{argument} (default)"));
    flags.chain(as_text(&queue.arguments)).chain(defaults).collect()
}

fn in_json(queue: &pb::Queue) -> Value {
    json!({
        "name": queue.name, "ready": queue.ready, "unacknowledged": queue.unacknowledged, "consumers": queue.consumers,
        "durable": queue.durable, "exclusive": queue.exclusive, "auto_delete": queue.auto_delete,
        "arguments": as_json(&queue.arguments), "defaults": as_json(&queue.defaults),
        "oldest_age_ms": queue.oldest_age_ms,
    })
}

fn show(context: &Context, found: pb::QueueGetResponse) -> Result<(), ClientError> {
    let queue = found.queue.ok_or_else(|| incomplete("queue"))?;
    let pb::Queue { name, ready, unacknowledged, consumers, .. } = &queue;
    let mut text = format!("Queue {}\n", escaped(name));
    _ = writeln!(
        text,
        "  {ready} ready, {unacknowledged} unacknowledged, {}",
        counted(*consumers, "consumer")
    );
    text.extend(oldest_age(&queue).map(|age| format!("  the oldest has waited for {age}\n")));
    text.extend(features(&queue).iter().map(|feature| format!("  {feature}\n")));
    let mut bindings = Vec::new();
    for pb::QueueBinding { exchange, routing_key, arguments } in &found.bindings {
        let conditions = String::from_iter(as_text(arguments).map(|argument| format!(" {argument}")));
        _ = writeln!(text, "  bound to {} by \"{}\"{conditions}", escaped(exchange), escaped(routing_key));
        bindings.push(
            json!({ "exchange": exchange, "routing_key": routing_key, "arguments": as_json(arguments) }),
        );
    }
    let mut json = in_json(&queue);
    json["bindings"] = bindings.into();
    context.output.show(&json, text)
}

fn peek(context: &Context, messages: &[pb::QueueMessage]) -> Result<(), ClientError> {
    let mut text = String::new();
    let mut json = Vec::new();
    for pb::QueueMessage { exchange, routing_key, headers, body, size, redelivered } in messages {
        let body = String::from_utf8_lossy(body);
        let repeated = if *redelivered { ", redelivered" } else { "" };
        let route = format!("exchange \"{}\", key \"{}\"", escaped(exchange), escaped(routing_key));
        _ = writeln!(text, "{route}, {}{repeated}", bytes(*size));
        text.extend(as_text(headers).chain([escaped(&body)]).map(|line| format!("  {line}\n")));
        json.push(json!({
            "exchange": exchange, "routing_key": routing_key, "headers": as_json(headers), "body": body, "size": size,
            "redelivered": redelivered,
        }));
    }
    context.output.show(&json!({ "messages": json }), text)
}
