//! `quorate lease`: grants, renews, examines and revokes leases. Ids are hexadecimal.

use std::time::Duration;

use quorate_api::proto::etcdserverpb as pb;
use quorate_client::{Client, ClientError};
use serde_json::{Value, json};

use super::answer::Plain;
use super::{Context, fields, json, lease_id, seconds};

/// Grant, renew, examine and revoke leases
#[derive(Debug, Clone, clap::Args)]
pub struct Lease {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// Grant a lease
    Grant {
        /// Time to live, in seconds
        #[arg(value_parser = seconds)]
        ttl: i64,
    },
    /// Revoke a lease, and delete its keys
    Revoke {
        #[arg(value_parser = lease_id)]
        lease: i64,
    },
    /// Print a lease's remaining time to live
    Timetolive {
        #[arg(value_parser = lease_id)]
        lease: i64,
        /// Also print the keys attached to the lease
        #[arg(long)]
        keys: bool,
    },
    /// List the leases
    List,
    /// Renew a lease until interrupted
    KeepAlive {
        #[arg(value_parser = lease_id)]
        lease: i64,
        /// Renew the lease once, and exit
        #[arg(long)]
        once: bool,
    },
}

impl Lease {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        match self.action {
            Action::Grant { ttl } => {
                let answer = grant(&context.client, ttl).await?;
                let fields = [
                    ("ID", answer.id.into()),
                    ("TTL", answer.ttl.into()),
                    ("Error", answer.error.as_str().into()),
                ];
                let text = format!("lease {:016x} granted with TTL({}s)\n", answer.id, answer.ttl);
                let lines = fields::lease(answer.header, answer.id, answer.ttl);
                let json = json::lease(answer.header.as_ref(), fields);
                context.output.show(&(answer, json, lines), text)
            }
            Action::Revoke { lease } => {
                let answer = revoke(&context.client, lease).await?;
                context.output.show(&Plain(answer.header), format!("lease {lease:016x} revoked\n"))
            }
            Action::Timetolive { lease, keys } => time_to_live(context, lease, keys).await,
            Action::List => list(context).await,
            Action::KeepAlive { lease, once } => tokio::select! {
                result = keep_alive(context, lease, once) => result,
                // A signal is the normal end of a continuous keep-alive. With `--once` it is not caught, so
                // that an interrupted renewal does not look like a success.
                () = super::interrupted(), if !once => Ok(()),
            },
        }
    }
}

pub(super) async fn grant(client: &Client, ttl: i64) -> Result<pb::LeaseGrantResponse, ClientError> {
    client.write(&pb::LeaseGrantRequest { ttl, id: 0 }).await
}

pub(super) async fn revoke(client: &Client, id: i64) -> Result<pb::LeaseRevokeResponse, ClientError> {
    client.write(&pb::LeaseRevokeRequest { id }).await
}

/// Renews a lease once. If there is no such lease, the response has a time to live of 0.
pub(super) async fn renew(client: &Client, id: i64) -> Result<pb::LeaseKeepAliveResponse, ClientError> {
    client.read(&pb::LeaseKeepAliveRequest { id }).await
}

async fn time_to_live(context: &Context, id: i64, keys: bool) -> Result<(), ClientError> {
    let request = pb::LeaseTimeToLiveRequest { id, keys };
    let answer = context.client.read(&request).await?;
    let attached = json::byte_strings(&answer.keys);
    let fields = [
        ("id", answer.id.into()),
        ("ttl", answer.ttl.into()),
        ("granted-ttl", answer.granted_ttl.into()),
        ("keys", if answer.keys.is_empty() { Value::Null } else { attached }),
    ];
    let mut text = format!("lease {id:016x} already expired");
    if answer.ttl >= 0 || answer.granted_ttl != 0 {
        text =
            format!("lease {id:016x} granted with TTL({}s), remaining({}s)", answer.granted_ttl, answer.ttl);
        if keys {
            let keys: Vec<_> = answer.keys.iter().map(|key| String::from_utf8_lossy(key)).collect();
            text.push_str(&format!(", attached keys([{}])", keys.join(" ")));
        }
    }
    text.push('\n');
    let lines = fields::time_to_live(&answer);
    let json = json::lease(answer.header.as_ref(), fields);
    context.output.show(&(answer, json, lines), text)
}

async fn list(context: &Context) -> Result<(), ClientError> {
    let answer = context.client.read(&pb::LeaseLeasesRequest {}).await?;
    let leases: Value = answer.leases.iter().map(|lease| json!({ "id": lease.id })).collect();
    let mut text = format!("found {} leases\n", answer.leases.len());
    answer.leases.iter().for_each(|lease| text.push_str(&format!("{:016x}\n", lease.id)));
    let json = json::lease(answer.header.as_ref(), [("leases", leases)]);
    let lines = fields::leases(&answer);
    context.output.show(&(answer, json, lines), text)
}

async fn keep_alive(context: &Context, id: i64, once: bool) -> Result<(), ClientError> {
    let client = context.client.without_end();
    loop {
        let answer = renew(&client, id).await?;
        if answer.ttl <= 0 {
            return Err(ClientError::Input(format!("lease {id:016x} expired or revoked.")));
        }
        let fields = [("ID", answer.id.into()), ("TTL", answer.ttl.into())];
        let text = format!("lease {id:016x} keepalived with TTL({})\n", answer.ttl);
        let lines = fields::lease(answer.header, answer.id, answer.ttl);
        let json = json::lease(answer.header.as_ref(), fields);
        context.output.show(&(answer, json, lines), text)?;
        if once {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_secs(answer.ttl as u64) / 3).await;
    }
}
