//! `quorate compact`, `alarm`, `defrag` and `downgrade`.

use std::path::PathBuf;

use quorate_api::metadata::SKIP_REVISIONS;
use quorate_api::proto::etcdserverpb as pb;
use quorate_api::proto::etcdserverpb::alarm_request::AlarmAction;
use quorate_api::proto::etcdserverpb::downgrade_request::DowngradeAction;
use quorate_api::{FOLLOWING, LOADING, MOVED, levels};
use quorate_client::{Client, ClientError};
use serde_json::json;

use super::answer::Plain;
use super::endpoint::targets;
use super::{Context, json, load};

/// Remove the history before a revision
#[derive(Debug, Clone, clap::Args)]
pub struct Compact {
    /// Oldest revision that can still be read afterwards
    revision: i64,
    /// Wait until the space is free
    #[arg(long)]
    physical: bool,
}

impl Compact {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let request = pb::CompactionRequest { revision: self.revision, physical: self.physical };
        let answer = context.client.write(&request).await?;
        let text = format!("compacted revision {}\n", self.revision);
        context.output.show(&Plain(answer.header), text)
    }
}

/// List and disarm alarms
#[derive(Debug, Clone, clap::Args)]
pub struct Alarm {
    #[command(subcommand)]
    action: AlarmCommand,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum AlarmCommand {
    /// List the alarms
    List,
    /// Clear the alarms, and print them; fix their cause first
    Disarm(Disarm),
}

#[derive(Debug, Clone, clap::Args)]
struct Disarm {
    /// Also open what `follow` or an unfinished load has closed. It lacks what the clients have written to
    /// the other cluster since, or the snapshot, and skips revisions as after a restore
    #[arg(long)]
    reopen: bool,
    /// Skip no revisions. If the other cluster has taken writes since, revisions and fencing tokens are used
    /// twice
    #[arg(long, requires = "reopen")]
    keep_history: bool,
    /// Clear CORRUPT without comparing the replicas. One that differs then serves its data
    #[arg(long)]
    force: bool,
}

impl Disarm {
    async fn clear(&self, client: &Client, alarm: pb::AlarmMember) -> Result<pb::AlarmResponse, ClientError> {
        let pb::AlarmMember { member_id, alarm } = alarm;
        let request = pb::AlarmRequest { action: AlarmAction::Deactivate as i32, member_id, alarm };
        if member_id == LOADING && !self.reopen {
            return Err(ClientError::Input(
                "the keyspace is closed until its restore or load has finished: repeat that, or open it empty \
                 with --reopen"
                    .into(),
            ));
        }
        if ![MOVED, FOLLOWING, LOADING].contains(&member_id) {
            let client = if self.force { client.forced() } else { client.clone() };
            return client.write(&request).await;
        }
        // etcd does not know these alarms, and would clear them.
        if !self.reopen {
            return Err(ClientError::Input(
                "`quorate follow` has closed this cluster, because its clients use another; --reopen opens it, \
                 without what they have written there since"
                    .into(),
            ));
        }
        if self.keep_history {
            return client.forced().write(&request).await;
        }
        if load::level(client).await? < levels::LINEAGE {
            return Err(ClientError::Input(
                "etcd, and Quorate below level 8, cannot skip the revisions that the other cluster has used, so \
                 fencing tokens would repeat: go back with `quorate follow --switch`, or accept that with \
                 --keep-history"
                    .into(),
            ));
        }
        let connection = client.forced().connect().await?.with_flag(SKIP_REVISIONS);
        connection.call(&request).await.map_err(|status| connection.refused(&status))
    }
}

impl Alarm {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let listed = context.client.read(&pb::AlarmRequest::default()).await?;
        let (mut header, mut alarms) = (listed.header, listed.alarms);
        let mut result = Ok(());
        if let AlarmCommand::Disarm(disarm) = &self.action {
            let mut disarmed = Vec::new();
            for alarm in alarms {
                let cleared = disarm.clear(&context.client, alarm).await;
                result = result.and(cleared.map(|answer| disarmed.extend(answer.alarms)));
            }
            (header, alarms) = (None, disarmed);
        }
        let line = |alarm: &pb::AlarmMember| {
            format!("memberID:{} alarm:{} \n", alarm.member_id, alarm.alarm().as_str_name())
        };
        let lines: Vec<String> = alarms.iter().map(line).collect();
        let json = json::alarms(header.as_ref(), &alarms);
        context.output.show(&(&pb::AlarmResponse { header, alarms }, json), lines.concat()).and(result)
    }
}

/// Free unused space in each endpoint's files, one endpoint at a time
#[derive(Debug, Clone, clap::Args)]
pub struct Defrag {
    /// Defragment all members of the cluster, not just --endpoints
    #[arg(long)]
    cluster: bool,
    /// Not supported: start the member, and name it with --endpoints instead
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
}

impl Defrag {
    /// Defragments the servers one at a time, because a server may not answer requests while it is being
    /// defragmented.
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        if let Some(directory) = self.data_dir {
            return Err(ClientError::Input(format!(
                "{} was left as it is: start its member, and name its endpoint instead of --data-dir",
                directory.display()
            )));
        }
        let client = targets(context, self.cluster).await?.without_end();
        let mut failed = 0;
        for endpoint in client.endpoints() {
            let one = client.with_endpoints(vec![endpoint.clone()]);
            match one.write(&pb::DefragmentRequest {}).await {
                Ok(_) => {
                    let text = format!("Finished defragmenting etcd member[{endpoint}]\n");
                    context.output.show(&json!({ "endpoint": endpoint.to_string() }), text)?;
                }
                Err(error) => {
                    failed += 1;
                    eprintln!("quorate: {error}");
                }
            }
        }
        match failed {
            0 => Ok(()),
            _ => {
                Err(ClientError::Input(format!("{failed} of {} endpoints failed", client.endpoints().len())))
            }
        }
    }
}

/// Prepare the cluster for an older release of the server
#[derive(Debug, Clone, clap::Args)]
pub struct Downgrade {
    #[command(subcommand)]
    action: DowngradeCommand,
}

#[derive(Debug, Clone, clap::Subcommand)]
enum DowngradeCommand {
    /// Ask whether a downgrade is possible
    Validate {
        /// Version to downgrade to, such as 3.6
        version: String,
    },
    /// Begin a downgrade
    Enable {
        /// Version to downgrade to, such as 3.6
        version: String,
    },
    /// Cancel the downgrade that was begun
    Cancel,
}

impl Downgrade {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let (action, name, version) = match self.action {
            DowngradeCommand::Validate { version } => (DowngradeAction::Validate, "validate", version),
            DowngradeCommand::Enable { version } => (DowngradeAction::Enable, "enable", version),
            DowngradeCommand::Cancel => (DowngradeAction::Cancel, "cancel", String::new()),
        };
        let request = pb::DowngradeRequest { action: action as i32, version };
        let answer = context.client.write(&request).await?;
        let text = format!("Downgrade {name} success, cluster version {}\n", answer.version);
        let json = json::with(answer.header.as_ref(), [("version", answer.version.as_str().into())]);
        context.output.show(&(&answer, json), text)
    }
}
