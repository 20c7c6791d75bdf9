//! The commands that concern the cluster as a whole: `quorate status --groups`, `quorate node can-stop`,
//! `quorate replicas` and `quorate recover`. This module also produces the sentences in which `quorate
//! status` describes the cluster's health.

mod findings;
mod recover;

use std::time::{Duration, Instant};

use quorate_api::proto::quorate as pb;
use quorate_client::ClientError;
use serde_json::{Value, json};

use super::names::{MemberArgument, Names};
use super::output::with_commas;
use super::{Context, Force};
pub(super) use findings::member_state;
use findings::{Findings, state_name};
pub use recover::Recover;

/// How long a failure must last before `quorate status` reports it.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// Show or set the number of replicas of each keyspace, bucket, shard of topics and volume (a store for data)
#[derive(Debug, Clone, clap::Args)]
pub struct Replicas {
    /// The new number of replicas. Keyspaces and buckets with their own --replicas setting keep that setting
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    number: Option<u32>,
    #[command(flatten)]
    force: Force,
}

impl Replicas {
    pub(super) async fn run(self, context: &Context) -> Result<(), ClientError> {
        let Some(replicas) = self.number else {
            let replicas = status(context).await?.replicas;
            return context.output.show(&json!({ "replicas": replicas }), format!("{replicas}\n"));
        };
        self.force.client(context).write(&pb::ReplicasSetRequest { replicas }).await?;
        let text =
            format!("The number of replicas is {replicas}; `quorate status` shows what has yet to move\n");
        context.output.show(&json!({ "replicas": replicas }), text)
    }
}

pub(super) async fn status(context: &Context) -> Result<pb::ClusterStatusResponse, ClientError> {
    context.client.read(&pb::ClusterStatusRequest::default()).await
}

/// Returns the cluster's status. If the status shows a failure, asks again for up to `SETTLE_TIME`, because
/// an election or a connection that is being opened is not worth reporting. Returns `None` if the endpoint is
/// etcd, an earlier release or a keyspace other than `default`, or if the user is not `root`.
pub(super) async fn lasting_status(
    context: &Context,
) -> Result<Option<pb::ClusterStatusResponse>, ClientError> {
    let begun = Instant::now();
    let mut latest = match status(context).await {
        Err(error) if error.is_unimplemented() || error.says("only the default keyspace") => return Ok(None),
        Err(error) if error.says("permission denied") => {
            eprintln!("The cluster as a whole is not assessed: that needs the role root.");
            return Ok(None);
        }
        first => first?,
    };
    while Findings::new(&latest).failure().is_some() && begun.elapsed() < SETTLE_TIME {
        tokio::time::sleep(SETTLE_TIME / 8).await;
        let Ok(next) = status(context).await else { break };
        latest = next;
    }
    Ok(Some(latest))
}

/// Prints the problems that `status` shows to standard error. Fails if a member is down or a part of the
/// cluster is unavailable.
pub(super) fn conclude(status: &pb::ClusterStatusResponse) -> Result<(), ClientError> {
    let findings = Findings::new(status);
    findings.sentences().iter().for_each(|sentence| eprintln!("{sentence}"));
    findings.failure().map_or(Ok(()), |failure| Err(ClientError::Input(failure)))
}

/// Lists every keyspace, bucket, shard and volume with its state.
pub(super) async fn show_groups(context: &Context) -> Result<(), ClientError> {
    let request = pb::ClusterStatusRequest { all_groups: true, ..Default::default() };
    let status = context.client.read(&request).await?;
    let member = |member: &pb::MemberHealth| json!({ "id": member.id, "name": member.name, "state": member_state(member) });
    let json = json!({
        "members": Vec::from_iter(status.members.iter().map(member)),
        "groups": Vec::from_iter(status.groups.iter().map(in_json)),
        "tolerance": status.tolerance,
        "default_tolerance": status.default_tolerance,
        "replicas": status.replicas,
        "open_keyspaces": status.open_keyspaces,
    });
    let names = Findings::new(&status).names;
    let row = |group: &pb::GroupHealth| {
        let pb::GroupHealth { kind, name, wanted, current, absent, .. } = group.clone();
        vec![kind, name, state_name(group), wanted.to_string(), names.list(&current), names.list(&absent)]
    };
    let rows: Vec<Vec<String>> = status.groups.iter().map(row).collect();
    let columns = ["KIND", "NAME", "STATE", "WANTED", "CURRENT", "ABSENT"];
    context.output.show_rows(&(&status, json), &columns, &rows, with_commas)?;
    conclude(&status)
}

/// Fails unless all groups and volumes would stay available if these members were stopped.
pub(super) async fn can_stop(context: &Context, members: &[MemberArgument]) -> Result<(), ClientError> {
    let names = Names::read(context).await?;
    let stopping = names.resolve_all(members)?;
    let listed = names.list(&stopping);
    let status = context.client.read(&pb::ClusterStatusRequest { stopping, all_groups: false }).await?;
    let can_stop = status.blocking.is_empty();
    let json =
        json!({ "can_stop": can_stop, "blocking": Vec::from_iter(status.blocking.iter().map(in_json)) });
    if can_stop {
        return context.output.show(&json, format!("Everything keeps serving without {listed}\n"));
    }
    let lines = Findings::new(&status).of_groups(&status.blocking);
    context.output.show(&json, format!("Without {listed}, this would hold:\n{}\n", lines.join("\n")))?;
    Err(ClientError::Input(format!("do not stop {listed} now")))
}

fn in_json(group: &pb::GroupHealth) -> Value {
    json!({
        "kind": group.kind,
        "name": group.name,
        "state": state_name(group),
        "wanted": group.wanted,
        "current": group.current,
        "absent": group.absent,
    })
}
