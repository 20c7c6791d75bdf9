//! `quorate node`: shows which members have replicas of keyspaces, buckets and volumes, drains members, and
//! sets their zones.

use std::time::{Duration, Instant};

use quorate_api::proto::quorate as pb;
use quorate_client::ClientError;
use serde_json::{Value, json};

use super::output::with_commas;
use super::progress::Progress;
use super::{Context, MOVE_TIMEOUT, files, id, incomplete, keyspace, not_done};

/// The interval between checks of a member that is being drained.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Show where the replicas of keyspaces, buckets and volumes are, and take them away from a member
#[derive(Debug, Clone, clap::Args)]
pub struct Nodes {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// List the members with their zones, replicas and leaderships
    List,
    /// Move all replicas and blocks away from a member, and wait until that is done, or for --command-timeout
    /// [default: until nothing has moved for an hour]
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
                let time = context.client.whole_timeout().unwrap_or(Duration::MAX);
                let drained = tokio::time::timeout(time, wait_until_empty(context, member)).await;
                done(
                    context,
                    &drained.map_err(|_| not_done(time))??,
                    "has no replicas of keyspaces, buckets or volumes",
                )
            }
            Action::Undrain { member } => {
                let node = set(context, member, |settings| settings.drained = false).await?;
                done(context, &node, "may have replicas of keyspaces, buckets and volumes")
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

/// Waits until all replicas and blocks have left a member. That takes longer the more data the member has, so
/// it gives up only if the move stalls.
async fn wait_until_empty(context: &Context, id: u64) -> Result<pb::Node, ClientError> {
    let context = &context.without_end();
    let (mut progress, mut last, mut changed) = (Progress::default(), String::new(), Instant::now());
    loop {
        let node = find(context, id).await?;
        let left = node.replicas + node.moving;
        if left == 0 {
            return Ok(node);
        }
        let state = format!("{left} replicas are left on {id:x}{}", blocks_left(context, id).await);
        if state != last {
            (last, changed) = (state.clone(), Instant::now());
        } else if changed.elapsed() > MOVE_TIMEOUT && context.client.whole_timeout().is_none() {
            return Err(ClientError::Input(format!(
                "nothing has moved for {MOVE_TIMEOUT:?}: see `quorate node list` and `quorate files status`"
            )));
        }
        progress.show(state);
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Describes the object data left on a member, and the blocks that the others lack. The text is empty if
/// there are none, or if they are unknown.
async fn blocks_left(context: &Context, id: u64) -> String {
    let status = context.client.read(&pb::FilesStatusRequest {}).await.unwrap_or_default();
    let own = status.members.iter().find(|member| member.id == id).and_then(|member| member.report);
    match (own.unwrap_or_default().bytes, files::total(&status, |report| report.missing)) {
        (0, 0) => String::new(),
        (bytes, missing) => {
            format!(", with {}; {} to fetch", files::bytes(bytes), files::counted(missing, "block"))
        }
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
