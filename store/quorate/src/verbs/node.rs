//! `quorate node`: which members have replicas of keyspaces, and which are to have none.

use std::time::Duration;

use quorate_api::proto::quorate as pb;
use quorate_client::ClientError;
use serde_json::{Value, json};

use super::output::with_commas;
use super::{Context, id, incomplete, keyspace};

/// Between two looks at a node that is being drained.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Show where the replicas of keyspaces are, and take them away from a member
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Nodes {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// List the members with their zones, replicas and leaderships
    List,
    /// Move all replicas of keyspaces away from a member, and wait until that is done, or for --command-timeout
    /// [default: an hour]
    Drain {
        /// Member id, as in member list
        #[arg(value_parser = id)]
        member: u64,
    },
    /// Let a member that was drained have replicas again
    Undrain {
        /// Member id, as in member list
        #[arg(value_parser = id)]
        member: u64,
    },
    /// Say which members may fail together, so that the replicas of a keyspace are put into different zones
    Zone {
        /// Member id, as in member list
        #[arg(value_parser = id)]
        member: u64,
        /// Any name; empty for none
        zone: String,
    },
}

impl Nodes {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        match self.action {
            Action::List => show(context).await,
            Action::Drain { member } => {
                set(context, member, |settings| settings.drained = true).await?;
                let node = context.until_moved(wait_until_empty(context, member)).await?;
                done(context, &node, "has no replicas of keyspaces")
            }
            Action::Undrain { member } => {
                let node = set(context, member, |settings| settings.drained = false).await?;
                done(context, &node, "may have replicas of keyspaces")
            }
            Action::Zone { member, zone } => {
                let node = set(context, member, |settings| settings.zone = zone).await?;
                done(context, &node, "has another zone")
            }
        }
    }
}

async fn list(context: &Context) -> Result<Vec<pb::Node>, ClientError> {
    Ok(context.client.read(&pb::NodeListRequest {}).await?.nodes)
}

async fn find(context: &Context, id: u64) -> Result<pb::Node, ClientError> {
    let found = list(context).await?.into_iter().find(|node| node.id == id);
    found.ok_or_else(|| {
        ClientError::Input(format!("no member {id:x} votes in the cluster (see `quorate node list`)"))
    })
}

async fn set(
    context: &Context,
    id: u64,
    change: impl FnOnce(&mut pb::NodeSettings),
) -> Result<pb::Node, ClientError> {
    let mut settings = find(context, id).await?.settings.unwrap_or_default();
    change(&mut settings);
    let request = pb::NodeSetRequest { id, settings: Some(settings) };
    context.client.write(&request).await?.node.ok_or_else(|| incomplete("node"))
}

async fn wait_until_empty(context: &Context, id: u64) -> Result<pb::Node, ClientError> {
    let context = &context.without_end();
    let mut shown = u32::MAX;
    loop {
        let node = find(context, id).await?;
        let left = node.replicas + node.moving;
        if left == 0 {
            return Ok(node);
        }
        if left < shown {
            eprintln!("{left} replicas are left on {id:x}");
            shown = left;
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn done(context: &Context, node: &pb::Node, what: &str) -> Result<(), ClientError> {
    context.output.show(&in_json(node, None), format!("Member {:x} {what}\n", node.id))
}

async fn show(context: &Context) -> Result<(), ClientError> {
    let (nodes, keyspaces) = (list(context).await?, keyspace::list(context).await?);
    let leads = |node: &pb::Node| keyspaces.iter().filter(|keyspace| keyspace.leader == node.id).count();
    let row = |node: &pb::Node| {
        let pb::NodeSettings { zone, drained } = node.settings.clone().unwrap_or_default();
        let (moving, leads) = (node.moving.to_string(), leads(node).to_string());
        vec![
            format!("{:x}", node.id),
            node.name.clone(),
            zone,
            drained.to_string(),
            node.replicas.to_string(),
            moving,
            leads,
        ]
    };
    let rows: Vec<Vec<String>> = nodes.iter().map(row).collect();
    let columns = ["ID", "NAME", "ZONE", "DRAINED", "REPLICAS", "MOVING", "LEADS"];
    let json = nodes.iter().map(|node| in_json(node, Some(leads(node)))).collect::<Vec<_>>();
    context.output.show_rows(&json!({ "nodes": json }), &columns, &rows, with_commas)
}

fn in_json(node: &pb::Node, leads: Option<usize>) -> Value {
    let pb::NodeSettings { zone, drained } = node.settings.clone().unwrap_or_default();
    let mut json = json!({
        "id": node.id,
        "name": node.name,
        "zone": zone,
        "drained": drained,
        "replicas": node.replicas,
        "moving": node.moving,
    });
    if let Some(leads) = leads {
        json["leads"] = leads.into();
    }
    json
}
