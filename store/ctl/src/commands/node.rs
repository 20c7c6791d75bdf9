//! `quorate node`: shows which members have replicas of keyspaces, buckets and volumes, drains members, and
//! sets their zones.

mod usage;

use std::io::IsTerminal;
use std::time::{Duration, Instant};

use quorate_api::proto::quorate as pb;
use quorate_client::ClientError;
use serde_json::{Value, json};

use super::names::MemberArgument;
use super::output::with_commas;
use super::progress::Progress;
use super::{Context, Force, MOVE_TIMEOUT, cluster, incomplete, keyspace, not_done};

/// The interval between checks of a member that is being drained.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Show how replicas are spread over the members, drain members, and set their zones
#[derive(Debug, Clone, clap::Args)]
pub struct Nodes {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// List the members with their zone, replica count, number of keyspaces they lead, space, and load
    List,
    /// Check that all data stays available if these members are stopped together; exit code 1 if not
    CanStop {
        /// Names or ids of members
        #[arg(required = true, value_name = "MEMBER")]
        members: Vec<MemberArgument>,
    },
    /// Move all replicas and object data off a member, and wait until done, at most for --command-timeout
    /// [default: until nothing has moved for an hour]
    Drain {
        /// Name or id of the member
        member: MemberArgument,
        #[command(flatten)]
        force: Force,
    },
    /// Allow a drained member to hold replicas again
    Undrain {
        /// Name or id of the member
        member: MemberArgument,
    },
    /// Set a member's zone: a group of members that may fail together, such as a rack. The replicas of a
    /// keyspace are spread over different zones
    Zone {
        /// Name or id of the member
        member: MemberArgument,
        /// Any name for the zone; an empty string for no zone
        zone: String,
    },
}

impl Nodes {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        match self.action {
            Action::List => show(context).await,
            Action::CanStop { members } => cluster::can_stop(context, &members).await,
            Action::Drain { member, force } => {
                let forced = Context { client: force.client(context), ..*context };
                let member = set(&forced, &member, |settings| settings.drained = true).await?.id;
                let time = context.client.whole_timeout().unwrap_or(Duration::MAX);
                let drained = tokio::time::timeout(time, wait_until_empty(context, member)).await;
                let what = "has no replicas of keyspaces, buckets, caches, virtual hosts, shards or volumes";
                done(context, &drained.map_err(|_| not_done(time))??, what)
            }
            Action::Undrain { member } => {
                let node = set(context, &member, |settings| settings.drained = false).await?;
                let what =
                    "may have replicas of keyspaces, buckets, caches, virtual hosts, shards and volumes";
                done(context, &node, what)
            }
            Action::Zone { member, zone } => {
                let node = set(context, &member, |settings| settings.zone = zone).await?;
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
    member: &MemberArgument,
    change: impl FnOnce(&mut pb::NodeSettings),
) -> Result<pb::Node, ClientError> {
    let id = member.resolve(context).await?;
    let mut settings = find(context, id).await?.settings.unwrap_or_default();
    change(&mut settings);
    let request = pb::NodeSetRequest { id, settings: Some(settings) };
    context.client.write(&request).await?.node.ok_or_else(|| incomplete("node"))
}

/// Waits until all replicas and blocks have left a member. The time needed grows with the member's data, so
/// without `--command-timeout` this function gives up only if the move stalls.
async fn wait_until_empty(context: &Context, id: u64) -> Result<pb::Node, ClientError> {
    let context = &context.without_end();
    let (mut progress, mut last, mut changed) = (Progress::default(), String::new(), Instant::now());
    let mut drain = usage::Drain::default();
    loop {
        let node = find(context, id).await?;
        let left = node.replicas + node.moving;
        if left == 0 {
            return Ok(node);
        }
        let replicas = format!("{left} replicas are left on {}", node.name);
        let state = format!("{replicas}{}", blocks_left(context, id).await);
        if drain.measure(context, id).await || state != last {
            (last, changed) = (state.clone(), Instant::now());
        } else if changed.elapsed() > MOVE_TIMEOUT && context.client.whole_timeout().is_none() {
            return Err(ClientError::Input(format!(
                "nothing has moved for {MOVE_TIMEOUT:?}: see `quorate node list` and `quorate files status`"
            )));
        }
        progress.show(match drain.text() {
            // A terminal cannot redraw a line that has wrapped.
            Some(copied) if std::io::stderr().is_terminal() => format!("{replicas}; {copied}"),
            Some(copied) => format!("{state}; {copied}"),
            None => state,
        });
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Describes the object data left on a member, and the number of blocks that members still have to fetch. The
/// text is empty if both are zero or unknown.
async fn blocks_left(context: &Context, id: u64) -> String {
    let status = context.client.read(&pb::FilesStatusRequest {}).await.unwrap_or_default();
    let own = status.members.iter().find(|member| member.id == id).and_then(|member| member.report);
    match (own.unwrap_or_default().bytes, quorate_s3_ctl::total(&status, |report| report.missing)) {
        (0, 0) => String::new(),
        (bytes, missing) => {
            format!(
                ", with {}; {} to fetch",
                quorate_cli::bytes(bytes),
                quorate_cli::counted(missing, "block")
            )
        }
    }
}

fn done(context: &Context, node: &pb::Node, what: &str) -> Result<(), ClientError> {
    let is_named = context.output.is_table() && !node.name.is_empty();
    let member = if is_named { node.name.clone() } else { format!("{:x}", node.id) };
    context.output.show(&in_json(node, None), format!("Member {member} {what}\n"))
}

async fn show(context: &Context) -> Result<(), ClientError> {
    let (nodes, keyspaces) = (list(context).await?, keyspace::list(context).await?);
    let leads = |node: &pb::Node| keyspaces.iter().filter(|keyspace| keyspace.leader == node.id).count();
    // If the cluster's status is unavailable, as with an earlier release, the columns that depend on it show
    // a dash.
    let members = cluster::status(context).await.unwrap_or_default().members;
    let health = |node: &pb::Node| members.iter().find(|member| member.id == node.id);
    let row = |node: &pb::Node| {
        let pb::NodeSettings { zone, drained } = node.settings.clone().unwrap_or_default();
        let (moving, leads) = (node.moving.to_string(), leads(node).to_string());
        let mut row = vec![
            format!("{:x}", node.id),
            node.name.clone(),
            zone,
            drained.to_string(),
            node.replicas.to_string(),
            moving,
            leads,
        ];
        row.extend(health(node).map_or_else(|| ["-"; 3].map(String::from), state_and_space));
        row.extend(usage::columns(health(node)));
        row
    };
    let rows: Vec<Vec<String>> = nodes.iter().map(row).collect();
    let columns = [
        "ID", "NAME", "ZONE", "DRAINED", "REPLICAS", "MOVING", "LEADS", "STATE", "USED", "FREE", "DATA",
        "CPU",
    ];
    let json = |node| {
        let mut json = in_json(node, Some(leads(node)));
        if let Some(member) = health(node) {
            let space =
                |disk: pb::DiskSpace| json!({ "used_bytes": disk.used_bytes, "free_bytes": disk.free_bytes });
            json["state"] = cluster::member_state(member).into();
            json["dropout"] = json!(Some(&member.dropout).filter(|cause| !cause.is_empty()));
            usage::add_to_json(&mut json, member);
            json["data_disk"] = member.data_disk.map(space).into();
            json["files_disk"] = member.files_disk.map(space).into();
        }
        json
    };
    let json = json!({ "nodes": Vec::from_iter(nodes.iter().map(json)) });
    // Scripts parse the `simple` format, so that format keeps the seven columns of earlier releases.
    context.output.show_rows(&json, &columns, &rows, |row| with_commas(&row[..7]))
}

/// Returns a member's state, used space and free space. If the data directory and the blocks are on different
/// disks, the figures are for the disk with less free space.
fn state_and_space(member: &pb::MemberHealth) -> [String; 3] {
    let disk = member.data_disk.into_iter().chain(member.files_disk).min_by_key(|disk| disk.free_bytes);
    let bytes =
        |read: fn(pb::DiskSpace) -> u64| disk.map_or("-".into(), |disk| quorate_cli::bytes(read(disk)));
    let state = if member.dropout.is_empty() { cluster::member_state(member) } else { "dropped-out".into() };
    [state, bytes(|disk| disk.used_bytes), bytes(|disk| disk.free_bytes)]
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
