//! `quorate app`: administers applications. Each is one identity for all protocols, with its own resources.

pub(super) mod environment;
mod show;

use quorate_api::proto::quorate as pb;
use quorate_cli::{APPLICATION, parse_size};
use quorate_client::ClientError;
use serde_json::json;

use super::{Context, incomplete, run_repeatable};
use environment::Environment;

/// Create and administer applications: one identity with its own keyspace, buckets, topics, cache and queues
#[derive(Debug, Clone, clap::Args)]
pub struct Applications {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// Create an application with a keyspace, a bucket and a cache, and print the variables for its clients
    Create {
        name: String,
        /// Memory of its cache; 0 for no cache
        #[arg(long, value_name = "SIZE", default_value = "64MB", value_parser = parse_size)]
        cache_memory: u64,
        /// Spread its cache over this many shards, behind a proxy. MGET, MSET and DEL are then atomic, and
        /// pipelines in order, only within each slot
        #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
        cache_shards: Option<u32>,
        /// Let it own the existing resources that have its name or prefix
        #[arg(long)]
        adopt: bool,
        #[command(flatten)]
        environment: Environment,
    },
    /// Print the variables for an application's clients, with its newest secret
    Env {
        name: String,
        #[command(flatten)]
        environment: Environment,
    },
    /// Add a new credential, and print the variables with it. The old one works until --finish
    Rotate {
        name: String,
        /// Revoke the old credential
        #[arg(long, conflicts_with_all = ["format", "host", "ca_file"])]
        finish: bool,
        #[command(flatten)]
        environment: Environment,
    },
    /// List the applications with their quotas
    List,
    /// Show an application's usage, quotas, resources, grants and logins
    Show { name: String },
    /// Change quotas; 0 removes one, and those that are not named stay
    Set {
        name: String,
        #[command(flatten)]
        quota: Quota,
    },
    /// Give an application a right to a resource that it does not own
    Grant {
        name: String,
        #[arg(value_parser = ["read", "write", "admin"])]
        privilege: String,
        /// KIND is keyspace, bucket, topic, group, transaction, cache or vhost. A final * makes NAME a prefix
        #[arg(value_name = "KIND/NAME", value_parser = parse_resource)]
        resource: pb::ResourceGrant,
    },
    /// Revoke a grant
    Revoke {
        name: String,
        /// The resource, as `quorate app show` lists it
        #[arg(value_name = "KIND/NAME", value_parser = parse_resource)]
        resource: pb::ResourceGrant,
    },
    /// Move an application to the trash, with all that it owns
    Delete { name: String },
}

#[derive(Debug, Clone, clap::Args)]
#[group(required = true, multiple = true)]
struct Quota {
    /// Size of its keyspace, buckets, topics and queues together, such as 10GB
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    bytes: Option<u64>,
    /// Partitions of all its topics
    #[arg(long, value_name = "NUMBER")]
    partitions: Option<u32>,
    /// Number of its buckets
    #[arg(long, value_name = "NUMBER")]
    buckets: Option<u32>,
    /// Connections to each member
    #[arg(long, value_name = "NUMBER")]
    connections: Option<u32>,
    /// Requests per second at each member
    #[arg(long, value_name = "NUMBER")]
    rate: Option<u32>,
}

impl Quota {
    /// Returns `before` with the given quotas applied.
    fn over(&self, before: pb::ApplicationQuota) -> pb::ApplicationQuota {
        pb::ApplicationQuota {
            bytes: self.bytes.unwrap_or(before.bytes),
            partitions: self.partitions.unwrap_or(before.partitions),
            buckets: self.buckets.unwrap_or(before.buckets),
            connections: self.connections.unwrap_or(before.connections),
            rate: self.rate.unwrap_or(before.rate),
        }
    }
}

fn parse_resource(text: &str) -> Result<pb::ResourceGrant, &'static str> {
    let parts = text.split_once('/').filter(|(kind, name)| !kind.is_empty() && !name.is_empty());
    let (kind, name) = parts.ok_or("write KIND/NAME, such as topic/shop.orders")?;
    Ok(pb::ResourceGrant { kind: kind.into(), name: name.into(), privilege: String::new() })
}

impl Applications {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        run_repeatable(context, async |context| self.action.run(context).await).await
    }
}

impl Action {
    async fn run(self, context: &Context) -> Result<(), ClientError> {
        let client = &context.client;
        let done = |name: &str, what| {
            context.output.show(&json!({ "name": name }), format!("Application {name} {what}\n"))
        };
        match self {
            Action::Create { name, cache_memory, cache_shards, adopt, environment } => {
                let request = pb::ApplicationCreateRequest {
                    name,
                    cache_memory_bytes: cache_memory,
                    adopt,
                    cache_shards: cache_shards.unwrap_or(0),
                };
                client.write(&request).await?;
                environment.print(context, &request.name).await
            }
            Action::Env { name, environment } => environment.print(context, &name).await,
            Action::Rotate { name, finish, environment } => {
                client.write(&pb::ApplicationRotateRequest { name: name.clone(), finish }).await?;
                if finish {
                    return done(&name, "has only its newest credential");
                }
                eprintln!("The old credential works until `quorate app rotate {name} --finish`.");
                environment.print(context, &name).await
            }
            Action::List => show::list(context).await,
            Action::Show { name } => show::application(context, name).await,
            Action::Set { name, quota } => {
                let found = client.read(&pb::ApplicationGetRequest { name: name.clone() }).await?.application;
                let before = found.ok_or_else(|| incomplete("application"))?.quota.unwrap_or_default();
                let quota = Some(quota.over(before));
                client.write(&pb::ApplicationSetRequest { name: name.clone(), quota }).await?;
                done(&name, "changed")
            }
            Action::Grant { name, privilege, resource } => {
                let grant = Some(pb::ResourceGrant { privilege, ..resource });
                client.write(&pb::ApplicationGrantRequest { name: name.clone(), grant }).await?;
                done(&name, "changed")
            }
            Action::Revoke { name, resource } => {
                client
                    .write(&pb::ApplicationRevokeRequest { name: name.clone(), grant: Some(resource) })
                    .await?;
                done(&name, "changed")
            }
            Action::Delete { name } => {
                client.write(&pb::ApplicationDeleteRequest { name: name.clone() }).await?;
                context.explain_undo(APPLICATION, &name).await;
                done(&name, "deleted")
            }
        }
    }
}
