//! The commands that concern the cluster as a whole: `quorate status --groups`, `quorate node can-stop`,
//! `quorate replicas` and `quorate recover`. This module also produces the sentences in which `quorate
//! status` describes the cluster's health.

mod findings;
mod memory;
mod placement;
mod recover;
mod view;

use std::time::{Duration, Instant};

use quorate_api::proto::quorate as pb;
use quorate_cli::{duration, escaped, now_ms};
use quorate_client::ClientError;
use serde_json::{Value, json};

use super::names::{MemberArgument, Names};
use super::output::with_commas;
use super::{Context, Force};
pub(super) use findings::member_state;
use findings::{Findings, state_name};
pub use recover::Recover;
use view::View;

/// How long a failure must last before `quorate status` reports it.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// Show or set the number of replicas of each keyspace, bucket, cache, virtual host, shard of topics and
/// volume (a store for data)
#[derive(Debug, Clone, clap::Args)]
pub struct Replicas {
    /// The new number of replicas. Keyspaces, buckets, caches and virtual hosts with their own --replicas
    /// setting keep that setting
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

/// Returns the majority's view. If the status shows a failure, asks again for up to `SETTLE_TIME`, because
/// an election or a connection that is being opened is not worth reporting. Returns `None` if the endpoint is
/// etcd, an earlier release or a keyspace other than `default`, or if the user is not `root`.
pub(super) async fn lasting_status(context: &Context) -> Result<Option<View>, ClientError> {
    let begun = Instant::now();
    let mut latest = match View::ask(&context.client, &pb::ClusterStatusRequest::default()).await {
        Err(error) if error.is_unimplemented() || error.says("only the default keyspace") => return Ok(None),
        Err(error) if error.says("permission denied") => {
            eprintln!("The cluster as a whole is not assessed: that needs the role root.");
            return Ok(None);
        }
        first => first?,
    };
    while Findings::new(&latest).failure().is_some() && begun.elapsed() < SETTLE_TIME {
        tokio::time::sleep(SETTLE_TIME / 8).await;
        if latest.refresh().await.is_err() {
            break;
        }
    }
    latest.warn_of_level().await;
    latest.probe_missing().await;
    Ok(Some(latest))
}

/// Prints the problems that `view` shows to standard error. Fails if a member or a link is faulty, or a part
/// of the cluster is not served.
pub(super) fn conclude(view: &View) -> Result<(), ClientError> {
    let findings = Findings::new(view);
    findings.sentences().iter().for_each(|sentence| eprintln!("{sentence}"));
    view.status.warnings.iter().for_each(|warning| eprintln!("Warning: {}", escaped(warning)));
    if let Some(seconds) = backup_age_seconds(&view.status) {
        eprintln!("The last complete backup began {} ago.", duration(seconds * 1000));
    }
    findings.failure().map_or(Ok(()), |failure| Err(ClientError::Input(failure)))
}

pub(super) fn backup_age_seconds(status: &pb::ClusterStatusResponse) -> Option<u64> {
    (status.last_backup_ms > 0).then(|| now_ms().saturating_sub(status.last_backup_ms) / 1000)
}

/// Lists every group and volume with its state.
pub(super) async fn show_groups(context: &Context) -> Result<(), ClientError> {
    let request = pb::ClusterStatusRequest { all_groups: true, ..Default::default() };
    let mut view = View::ask(&context.client, &request).await?;
    view.warn_of_level().await;
    view.probe_missing().await;
    let status = &view.status;
    let member = |member: &pb::MemberHealth| {
        let dropout = Some(&member.dropout).filter(|cause| !cause.is_empty());
        json!({
            "id": member.id, "name": member.name, "state": member_state(member), "dropout": dropout,
            "memory": memory::to_json(member), "observer": member.is_observer,
        })
    };
    let json = json!({
        "members": Vec::from_iter(status.members.iter().map(member)),
        "groups": Vec::from_iter(status.groups.iter().map(in_json)),
        "tolerance": status.tolerance,
        "default_tolerance": status.default_tolerance,
        "replicas": status.replicas,
        "open_keyspaces": status.open_keyspaces,
        "member": status.member,
        "minority": status.minority,
        "warnings": status.warnings,
        "last_backup_ms": (status.last_backup_ms > 0).then_some(status.last_backup_ms),
        "last_backup_age_seconds": backup_age_seconds(status),
        "zones": Vec::from_iter(status.zones.iter().map(placement::zone_in_json)),
        "moves": Vec::from_iter(status.moves.iter().map(placement::move_in_json)),
        "stalled_moves": Vec::from_iter(status.stalled_moves.iter().map(placement::stalled_in_json)),
        "cut_off": view.cut_off(),
        "broken_links": Vec::from_iter(status.broken_links.iter().map(|link| &link.members)),
    });
    let names = Findings::new(&view).names;
    let row = |group: &pb::GroupHealth| {
        let pb::GroupHealth { kind, name, wanted, current, absent, .. } = group.clone();
        vec![kind, name, state_name(group), wanted.to_string(), names.list(&current), names.list(&absent)]
    };
    let rows: Vec<Vec<String>> = status.groups.iter().map(row).collect();
    let columns = ["KIND", "NAME", "STATE", "WANTED", "CURRENT", "ABSENT"];
    context.output.show_rows(&(status, json), &columns, &rows, with_commas)?;
    conclude(&view)
}

/// Fails unless all groups and volumes would stay available if these members were stopped.
pub(super) async fn can_stop(context: &Context, members: &[MemberArgument]) -> Result<(), ClientError> {
    let names = Names::read(context).await?;
    let stopping = names.resolve_all(members)?;
    let listed = names.list(&stopping);
    let request = pb::ClusterStatusRequest { stopping, all_groups: false };
    let mut view = View::ask(&context.client, &request).await?;
    view.warn_of_level().await;
    if !view.status.blocking.is_empty() {
        view.probe_missing().await;
    }
    let status = &view.status;
    let findings = Findings::new(&view);
    findings.of_faults().iter().for_each(|sentence| eprintln!("{sentence}"));
    let can_stop = status.blocking.is_empty();
    let json =
        json!({ "can_stop": can_stop, "blocking": Vec::from_iter(status.blocking.iter().map(in_json)) });
    if can_stop {
        return context.output.show(&json, format!("Everything keeps serving without {listed}\n"));
    }
    let mut lines = findings.of_groups(&status.blocking);
    if !status.blocking.iter().all(findings::is_unavailable) {
        lines.push("Writes can stop where the current replicas do not form a quorum.".into());
    }
    context.output.show(&json, format!("Without {listed}, this would hold:\n{}\n", lines.join("\n")))?;
    // The command fails in both cases, so that a rolling restart does not go on during an outage.
    Err(ClientError::Input(match request.stopping.iter().all(|id| findings.is_out_of_service(*id)) {
        true => format!("this holds already, so a restart of {listed} does no further harm"),
        false => format!("do not stop {listed} now"),
    }))
}

fn in_json(group: &pb::GroupHealth) -> Value {
    let refusal =
        |it: &pb::GroupRefusal| json!({ "cause": it.cause, "members": it.members, "failure": it.failure });
    json!({
        "kind": group.kind,
        "name": group.name,
        "state": state_name(group),
        "wanted": group.wanted,
        "current": group.current,
        "absent": group.absent,
        "refusals": Vec::from_iter(group.refusals.iter().map(refusal)),
    })
}
