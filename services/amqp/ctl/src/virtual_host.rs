//! `quorate vhost`: creates, lists, changes and deletes virtual hosts.

use quorate_api::proto::quorate as pb;
use quorate_cli::output::with_commas;
use quorate_cli::{Context, Force, bytes, format_quota, incomplete, parse_size};
use quorate_client::ClientError;
use serde_json::{Value, json};

use crate::defaults::Defaults;
use crate::import::Import;

/// Create, list and delete virtual hosts: independent AMQP brokers within one cluster
///
/// The virtual host that clients call `/` has the name `default`. Its first client creates it.
#[derive(Debug, Clone, clap::Args)]
pub struct VirtualHosts {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// Create a virtual host
    Create {
        /// Lower-case letters, digits and hyphens; must not begin or end with a hyphen
        name: String,
        #[command(flatten)]
        settings: Settings,
    },
    /// List the virtual hosts, with what they hold
    List,
    /// Change settings of a virtual host
    Set {
        name: String,
        #[command(flatten)]
        settings: Settings,
        #[command(flatten)]
        force: Force,
    },
    /// List or change the default arguments of a virtual host's queues, which replace RabbitMQ's policies
    ///
    /// A change also affects the queues that exist. It needs --force if it would drop their ready messages.
    Defaults(Defaults),
    /// Declare the exchanges, queues, bindings and policies in a definitions file of RabbitMQ
    Import(Import),
    /// Delete a virtual host and all its messages; the trash keeps it for a while
    Delete { name: String },
}

#[derive(Debug, Clone, Copy, clap::Args)]
struct Settings {
    /// Size of all messages at which publishers are blocked, such as 500MB; 0 for the members'
    /// --quota-backend-bytes
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    quota: Option<u64>,
    /// Number of members with a replica; 0 for the cluster's number
    #[arg(long, value_name = "NUMBER")]
    replicas: Option<u32>,
}

impl Settings {
    fn over(self, before: pb::VirtualHostSettings) -> Option<pb::VirtualHostSettings> {
        Some(pb::VirtualHostSettings {
            quota_bytes: self.quota.unwrap_or(before.quota_bytes),
            replicas: self.replicas.unwrap_or(before.replicas),
        })
    }
}

impl VirtualHosts {
    pub async fn run(self, context: &Context) -> Result<(), ClientError> {
        let done = match self.action {
            Action::Create { name, settings } => create(context, name, settings).await,
            Action::List => list(context).await,
            Action::Set { name, settings, force } => set(context, name, settings, force).await,
            Action::Defaults(defaults) => defaults.run(context).await,
            Action::Import(import) => import.run(context).await,
            Action::Delete { name } => delete(context, &name).await,
        };
        done.map_err(crate::explain_release)
    }
}

/// Returns the name that the cluster lists.
pub fn listed_name(given: &str) -> &str {
    if given == "/" { "default" } else { given }
}

async fn create(context: &Context, name: String, settings: Settings) -> Result<(), ClientError> {
    let request = pb::VirtualHostCreateRequest { name, settings: settings.over(Default::default()) };
    show_change(context, "created", context.client.write(&request).await?.virtual_host)
}

async fn set(context: &Context, name: String, settings: Settings, force: Force) -> Result<(), ClientError> {
    if settings.quota.is_none() && settings.replicas.is_none() {
        return Err(ClientError::Input("name a setting to change (see `quorate vhost set --help`)".into()));
    }
    let all = context.client.read(&pb::VirtualHostListRequest { usage: false }).await?.virtual_hosts;
    let before = all.into_iter().find(|it| it.name == listed_name(&name)).and_then(|it| it.settings);
    let request = pb::VirtualHostSetRequest { name, settings: settings.over(before.unwrap_or_default()) };
    show_change(context, "changed", force.client(context).write(&request).await?.virtual_host)
}

async fn delete(context: &Context, given: &str) -> Result<(), ClientError> {
    let name = listed_name(given);
    context.client.write(&pb::VirtualHostDeleteRequest { name: name.into() }).await?;
    context.explain_undo("vhost", name).await;
    context.output.show(&json!({}), format!("Virtual host {name} deleted\n"))
}

fn show_change(context: &Context, what: &str, host: Option<pb::VirtualHost>) -> Result<(), ClientError> {
    let host = host.ok_or_else(|| incomplete("virtual host"))?;
    let url = host.urls.first().map(|url| format!("URL: {url}\n")).unwrap_or_default();
    context.output.show(&in_json(&host), format!("Virtual host {} {what}\n{url}", host.name))
}

async fn list(context: &Context) -> Result<(), ClientError> {
    let all = context.client.read(&pb::VirtualHostListRequest { usage: true }).await?.virtual_hosts;
    let json = json!({ "vhosts": Vec::from_iter(all.iter().map(in_json)) });
    let columns =
        ["NAME", "QUEUES", "MESSAGES", "SIZE", "CONNECTIONS", "CONSUMERS", "QUOTA", "REPLICAS", "STATE"];
    context.output.show_rows(&json, &columns, &Vec::from_iter(all.iter().map(row)), with_commas)
}

fn row(host: &pb::VirtualHost) -> Vec<String> {
    let figures = host.usage.as_ref().map(|usage| {
        let [queues, messages, connections, consumers] =
            [usage.queues, usage.messages, usage.connections, usage.consumers].map(|count| count.to_string());
        [queues, messages, bytes(usage.bytes), connections, consumers]
    });
    let state = match &host.usage {
        None => "unavailable".into(),
        Some(usage) if usage.restoring => "being restored".into(),
        Some(usage) if !usage.blocked.is_empty() => format!("blocked: {}", usage.blocked),
        Some(_) => "serving".into(),
    };
    let quota = match host.settings.unwrap_or_default().quota_bytes {
        0 => "default".into(),
        quota => format_quota(quota),
    };
    let settings = [quota, host.replicas.len().to_string(), state];
    [host.name.clone()].into_iter().chain(figures.unwrap_or_default()).chain(settings).collect()
}

fn in_json(host: &pb::VirtualHost) -> Value {
    let pb::VirtualHostSettings { quota_bytes, replicas } = host.settings.unwrap_or_default();
    let usage = host.usage.as_ref().map(|it| {
        json!({
            "queues": it.queues, "messages": it.messages, "bytes": it.bytes, "connections": it.connections,
            "consumers": it.consumers, "blocked": it.blocked, "restoring": it.restoring,
        })
    });
    let members = Vec::from_iter(host.replicas.iter().map(|member| format!("{member:x}")));
    json!({
        "name": host.name, "quota_bytes": quota_bytes, "replicas": replicas, "members": members, "usage": usage,
        "urls": host.urls,
    })
}
