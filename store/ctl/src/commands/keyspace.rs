//! `quorate keyspace`: creates, lists and deletes the keyspaces of a cluster, each an independent etcd.

pub(super) mod backup;

use std::path::PathBuf;
use std::time::Duration;

use quorate_api::metadata::AWAIT_LOAD;
use quorate_api::proto::quorate as pb;
use quorate_cli::{bytes, format_quota, parse_size};
use quorate_client::ClientError;
use serde_json::{Value, json};

use super::endpoint::targets;
use super::names::{MemberArgument, Names, replicas};
use super::output::with_commas;
use super::{Context, Force, access, incomplete, load};

const STAYS_CLOSED: &str = "a keyspace whose load has begun stays closed until a load succeeds, or `quorate alarm \
                            disarm --reopen`";

/// How often the command checks whether a keyspace has finished moving.
const MOVE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Create, list and delete keyspaces: independent etcd stores within one cluster
#[derive(Debug, Clone, clap::Args)]
pub struct Keyspaces {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum Action {
    /// Create a keyspace
    Create {
        /// Lower-case letters, digits and hyphens; must not begin or end with a hyphen
        name: String,
        #[command(flatten)]
        settings: Settings,
        /// Fill the new keyspace from this etcd or Quorate snapshot
        #[arg(long, value_name = "FILE")]
        snapshot: Option<PathBuf>,
        /// Skip no revisions: continue at those of the snapshot, or of a later `follow`, even if another
        /// keyspace has had the name. Clients that have seen later revisions then miss changes
        #[arg(long)]
        keep_history: bool,
        /// Load the snapshot although clients that its keyspace refused can then read it
        #[arg(long, requires = "snapshot")]
        accept_open_target: bool,
    },
    /// Load an etcd or Quorate snapshot into a keyspace that has never been written to (`default` is allowed)
    Load {
        name: String,
        /// Snapshot file written by `snapshot save`
        file: PathBuf,
        /// Continue at the snapshot's revision, with its history. Clients that have seen later revisions then
        /// miss changes
        #[arg(long)]
        keep_history: bool,
        /// Load the snapshot although clients that its keyspace refused can then read it
        #[arg(long)]
        accept_open_target: bool,
    },
    /// List all keyspaces except `default`
    List,
    /// Show one keyspace
    Show { name: String },
    /// Change settings of a keyspace
    Set {
        name: String,
        #[command(flatten)]
        settings: Settings,
        #[command(flatten)]
        force: Force,
    },
    /// Move the replicas of a keyspace to the given members and pin them there. Waits until done, at most
    /// for --command-timeout [default: an hour]
    Move {
        name: String,
        /// Names or ids of the members to move to, one for each replica
        #[arg(required = true, value_name = "MEMBER")]
        members: Vec<MemberArgument>,
        #[command(flatten)]
        force: Force,
    },
    /// Let the balancer move a keyspace again after `keyspace move`
    Unpin { name: String },
    /// Delete a keyspace and all its data; the trash keeps it for a while
    Delete {
        name: String,
        /// Without a trash, delete it even if that aborts its transactions with other keyspaces or topics,
        /// which may have been acknowledged
        #[arg(long)]
        force: bool,
    },
    /// List the transactions across keyspaces that are still waiting to be committed or aborted
    InDoubt,
}

#[derive(Debug, Clone, clap::Args)]
struct Settings {
    /// Port on which every member serves only this keyspace; 0 for none
    #[arg(long)]
    port: Option<u16>,
    /// Data size above which writes are refused, such as 1GB; 0 uses the quota configured on the members
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    quota: Option<u64>,
    /// Number of replicas; 0 uses the number that `quorate replicas` shows
    #[arg(long, value_name = "NUMBER")]
    replicas: Option<u32>,
    /// Maximum writes per second that each member accepts for this keyspace; 0 for no limit
    #[arg(long, value_name = "NUMBER")]
    writes_per_second: Option<u32>,
}

impl Settings {
    /// Returns `before` with the given settings applied. A setting that is not given stays as it is.
    fn over(&self, before: Option<pb::KeyspaceSettings>) -> Option<pb::KeyspaceSettings> {
        let before = before.unwrap_or_default();
        Some(pb::KeyspaceSettings {
            port: self.port.map_or(before.port, u32::from),
            quota_bytes: self.quota.unwrap_or(before.quota_bytes),
            replicas: self.replicas.unwrap_or(before.replicas),
            writes_per_second: self.writes_per_second.unwrap_or(before.writes_per_second),
        })
    }
}

async fn create(
    context: &Context,
    request: pb::KeyspaceCreateRequest,
    snapshot: Option<PathBuf>,
    may_open: bool,
) -> Result<(), ClientError> {
    let file = snapshot.as_deref().map(load::open).transpose()?;
    if file.is_some() {
        load::check_level(&context.client, request.keep_history).await?;
    }
    let name = &request.name;
    let connection = context.client.connect().await?;
    let connection = if file.is_some() { connection.with_flag(AWAIT_LOAD) } else { connection };
    let mut created = context.client.write_on(&connection, &request).await?.keyspace;
    if let Some(file) = file {
        let loaded =
            load::file(&context.client.with_keyspace(name)?, file, request.keep_history, may_open).await;
        let why = || format!("the keyspace {name} awaits `quorate keyspace load`, or its deletion");
        loaded.map_err(|error| ClientError::Explained(Box::new(error), why()))?;
        created = Some(find(context, name).await?);
    }
    warn_if_open(context, created.as_ref()).await;
    done(context, "created", created)
}

impl Keyspaces {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let client = &context.client;
        match self.action {
            Action::Create { name, settings, snapshot, keep_history, accept_open_target } => {
                let request = pb::KeyspaceCreateRequest { name, settings: settings.over(None), keep_history };
                create(context, request, snapshot, accept_open_target).await
            }
            Action::Load { name, file, keep_history, accept_open_target } => {
                let file = load::open(&file)?;
                let client = client.with_keyspace(&name)?;
                load::check_level(&client, keep_history).await?;
                let loaded = load::file(&client, file, keep_history, accept_open_target).await;
                let revision =
                    loaded.map_err(|error| ClientError::Explained(Box::new(error), STAYS_CLOSED.into()))?;
                let text = format!("Keyspace {name} loaded, at revision {revision}\n");
                context.output.show(&json!({ "name": name, "revision": revision }), text)
            }
            Action::List => show(context, &list(context).await?).await,
            Action::Show { name } => show(context, &[find(context, &name).await?]).await,
            Action::Set { name, settings, force } => {
                let before = find(context, &name).await?.settings;
                let request = pb::KeyspaceSetRequest { name, settings: settings.over(before) };
                let answer = force.client(context).write(&request).await?;
                done(context, "changed", answer.keyspace)
            }
            Action::Move { name, members, force } => {
                let names = Names::read(context).await?;
                let request = pb::KeyspaceMoveRequest { name, members: names.resolve_all(&members)? };
                let moving = force.client(context).write(&request).await?.keyspace;
                let moving = moving.ok_or_else(|| incomplete("keyspace"))?;
                context.until_moved(wait_until_moved(context, &names, moving)).await
            }
            Action::Unpin { name } => {
                let request = pb::KeyspaceMoveRequest { name, members: Vec::new() };
                done(context, "unpinned", client.write(&request).await?.keyspace)
            }
            Action::InDoubt => in_doubt(context).await,
            Action::Delete { name, force } => {
                let text = format!("Keyspace {name} deleted\n");
                let request = pb::KeyspaceDeleteRequest { name: name.clone() };
                Force { force }.client(context).write(&request).await?;
                context.explain_undo("keyspace", &name).await;
                context.output.show(&json!({}), text)
            }
        }
    }
}

/// Warns if a new keyspace needs no login although the cluster's authentication is on.
async fn warn_if_open(context: &Context, created: Option<&pb::Keyspace>) {
    if let Some(keyspace) = created.filter(|keyspace| keyspace.access() == pb::keyspace::Access::Open)
        && access::is_enabled(context).await.unwrap_or(false)
    {
        eprintln!(
            "The keyspace {} is open: every client may read and write it. Give it users of its own, or run \
             `quorate auth keyspaces closed`.",
            keyspace.name
        );
    }
}

fn access_name(keyspace: &pb::Keyspace) -> String {
    keyspace.access().as_str_name().to_lowercase().replace('_', "-")
}

/// Waits until a keyspace has moved, and prints the remaining work whenever it changes.
async fn wait_until_moved(
    context: &Context,
    names: &Names,
    mut keyspace: pb::Keyspace,
) -> Result<(), ClientError> {
    let context = &context.without_end();
    let mut shown = String::new();
    let pinned_to = keyspace.pinned.then(|| keyspace.replicas.clone());
    while !keyspace.joining.is_empty() || !keyspace.leaving.is_empty() {
        let state = format!(
            "copied to {}, then removed from {}",
            names.list(&keyspace.joining),
            names.list(&keyspace.leaving)
        );
        if state != shown {
            eprintln!("keyspace {} is {state}", keyspace.name);
            shown = state;
        }
        tokio::time::sleep(MOVE_CHECK_INTERVAL).await;
        keyspace = find(context, &keyspace.name).await?;
    }
    if pinned_to.is_some_and(|members| members != keyspace.replicas) {
        let members = names.list(&keyspace.replicas);
        return Err(ClientError::Input(format!(
            "the move was recalled or replaced: the keyspace is on {members}"
        )));
    }
    done(context, "moved", Some(keyspace))
}

pub(super) async fn list(context: &Context) -> Result<Vec<pb::Keyspace>, ClientError> {
    Ok(context.client.read(&pb::KeyspaceListRequest {}).await?.keyspaces)
}

/// Lists the transactions that wait for a decision. Asks every member, because a member knows only the
/// transactions of its own replicas.
async fn in_doubt(context: &Context) -> Result<(), ClientError> {
    let members = targets(context, true).await?;
    let mut waiting: Vec<pb::TransactionInDoubt> = Vec::new();
    let mut replies = members.each(&pb::TransactionListRequest {}).await;
    if replies.iter().all(|reply| reply.answer.is_err()) {
        replies.pop().map(|reply| reply.answer).transpose()?;
    }
    for reply in replies {
        match reply.answer {
            Ok(answer) => waiting.extend(answer.transactions),
            Err(error) => eprintln!("quorate: {error}"),
        }
    }
    waiting.sort_by(|a, b| (&a.id, &a.keyspace).cmp(&(&b.id, &b.keyspace)));
    waiting.dedup_by(|a, b| (&a.id, &a.keyspace) == (&b.id, &b.keyspace));
    let row = |transaction: &pb::TransactionInDoubt| {
        let pb::TransactionInDoubt { id, keyspace, keyspaces, asked, .. } = transaction.clone();
        vec![id, keyspace, keyspaces.join(","), asked.to_string()]
    };
    let rows: Vec<Vec<String>> = waiting.iter().map(row).collect();
    let json =
        |row: &Vec<String>| json!({ "id": row[0], "keyspace": row[1], "keyspaces": row[2], "asked": row[3] });
    let json = json!({ "transactions": rows.iter().map(json).collect::<Vec<_>>() });
    context.output.show_rows(&json, &["ID", "KEYSPACE", "ALL", "ASKED"], &rows, with_commas)
}

async fn find(context: &Context, name: &str) -> Result<pb::Keyspace, ClientError> {
    let found = list(context).await?.into_iter().find(|keyspace| keyspace.name == name);
    found.ok_or_else(|| {
        ClientError::Input(format!("there is no keyspace {name} (see `quorate keyspace list`)"))
    })
}

fn done(context: &Context, what: &str, keyspace: Option<pb::Keyspace>) -> Result<(), ClientError> {
    let keyspace = keyspace.ok_or_else(|| incomplete("keyspace"))?;
    context.output.show(&in_json(&keyspace), format!("Keyspace {} {what}\n", keyspace.name))
}

async fn show(context: &Context, keyspaces: &[pb::Keyspace]) -> Result<(), ClientError> {
    let names = Names::for_table(context).await?;
    let rows: Vec<Vec<String>> = keyspaces.iter().map(|keyspace| row(keyspace, &names)).collect();
    let columns = ["NAME", "ID", "PORT", "QUOTA", "LEADER", "REPLICAS", "REVISION", "IN USE", "ACCESS"];
    let json = json!({ "keyspaces": keyspaces.iter().map(in_json).collect::<Vec<_>>() });
    context.output.show_rows(&json, &columns, &rows, with_commas)
}

fn row(keyspace: &pb::Keyspace, names: &Names) -> Vec<String> {
    let settings = keyspace.settings.unwrap_or_default();
    let unless_0 = |number: u64, text: String| if number == 0 { "-".to_owned() } else { text };
    vec![
        keyspace.name.clone(),
        keyspace.id.to_string(),
        unless_0(settings.port.into(), settings.port.to_string()),
        unless_0(settings.quota_bytes, format_quota(settings.quota_bytes)),
        unless_0(keyspace.leader, names.of(keyspace.leader)),
        replicas(names, &keyspace.replicas, &keyspace.joining, &keyspace.leaving),
        // The revision is 0 if no replica has answered.
        unless_0(keyspace.revision as u64, keyspace.revision.to_string()),
        unless_0(keyspace.revision as u64, bytes(keyspace.in_use_bytes)),
        access_name(keyspace),
    ]
}

fn in_json(keyspace: &pb::Keyspace) -> Value {
    let settings = keyspace.settings.unwrap_or_default();
    json!({
        "name": keyspace.name,
        "id": keyspace.id,
        "port": settings.port,
        "quota_bytes": settings.quota_bytes,
        "writes_per_second": settings.writes_per_second,
        "leader": keyspace.leader,
        "replicas": keyspace.replicas,
        "joining": keyspace.joining,
        "leaving": keyspace.leaving,
        "pinned": keyspace.pinned,
        "revision": keyspace.revision,
        "in_use_bytes": keyspace.in_use_bytes,
        "access": access_name(keyspace),
    })
}
