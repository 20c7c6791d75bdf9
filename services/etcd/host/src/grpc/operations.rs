//! The Operations service: the status of the whole cluster, the number of replicas, and recovery.

use std::time::Duration;

use quorate_admin::placement::{move_message, stalled_message, usage_message, zone_message};
use quorate_api::ApiError;
use quorate_api::proto::quorate as pb;
use quorate_group::cluster::assessment::{self, Health, State, Survey};
use quorate_group::cluster::recovery::{Affected, Fate};
use quorate_group::cluster::refusals::{Cause, Causes};
use quorate_group::cluster::report::{DiskSpace, MemoryUsage};
use quorate_kv::{Command, DirectoryChange, GroupKind, Member, Misfit};
use quorate_node::cluster::{Assessed, NotRecovered};
use quorate_node::disk_limits::reserve_bytes;
use tonic::{Request, Response, Status, async_trait};

use super::admission::Service;
use super::guards::{Guard, is_forced};

/// How long a status call waits for a linearizable read. After that, the call uses this member's possibly
/// stale copy of the directory, so that the status is available without a quorum.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);

/// The fewest replicas with which a group survives the loss of a member.
const SAFE_REPLICAS: u32 = 3;

fn member_message(survey: &Survey, member: &Member) -> pb::MemberHealth {
    use pb::member_health::State;
    let state = match survey.answers.get(&member.id) {
        None => State::Down,
        Some(None) => State::OlderRelease,
        Some(Some(_)) => State::Up,
    };
    let space = |DiskSpace { used_bytes, free_bytes }| pb::DiskSpace { used_bytes, free_bytes };
    let report = survey.report(member.id);
    pb::MemberHealth {
        id: member.id,
        name: member.name.clone(),
        is_observer: survey.members.is_observer(member.id),
        state: state.into(),
        data_disk: report.map(|report| space(report.data_disk)),
        files_disk: report.map(|report| space(report.files_disk)),
        usage: Some(usage_message(survey, member.id)),
        dropout: survey.dropout(member.id).map_or("", |cause| cause.name()).into(),
        memory: report.into_iter().flat_map(|report| &report.memory).map(memory_message).collect(),
    }
}

fn memory_message(usage: &MemoryUsage) -> pb::MemoryUsage {
    pb::MemoryUsage { name: usage.name.clone(), used_bytes: usage.used_bytes, limit_bytes: usage.limit_bytes }
}

fn refusal_message((cause, members): (&Cause, &Vec<u64>)) -> pb::GroupRefusal {
    pb::GroupRefusal { cause: cause.name().into(), members: members.clone(), failure: cause.is_failure() }
}

fn group_message(group: Health, causes: Option<&Causes>) -> pb::GroupHealth {
    use pb::group_health::State as Message;
    let state = match group.state {
        State::Healthy => Message::Healthy,
        State::UnderReplicated => Message::UnderReplicated,
        State::Unknown => Message::Unknown,
        State::NoLeader => Message::NoLeader,
        State::NoQuorum => Message::NoQuorum,
        State::NoCopy => Message::NoCopy,
    };
    pb::GroupHealth {
        kind: group.kind.noun().into(),
        name: group.name,
        state: state.into(),
        wanted: group.wanted as u32,
        current: group.current,
        absent: group.absent,
        refusals: causes.into_iter().flatten().map(refusal_message).collect(),
    }
}

fn affected_message(group: Affected) -> pb::AffectedGroup {
    use pb::affected_group::Fate as Message;
    let (fate, member) = match group.fate {
        Fate::Rebuilt(rebuild) => (Message::Rebuilt, rebuild.member),
        Fate::Incomplete => (Message::Incomplete, 0),
        Fate::Lost => (Message::Lost, 0),
    };
    pb::AffectedGroup { kind: group.kind.noun().into(), name: group.name, fate: fate.into(), member }
}

fn status(
    assessed: &Assessed,
    own: u64,
    request: &pb::ClusterStatusRequest,
    open_keyspaces: Vec<String>,
) -> pb::ClusterStatusResponse {
    let Assessed { survey, groups, refusals } = assessed;
    let blocking =
        if request.stopping.is_empty() { Vec::new() } else { survey.against_stop(&request.stopping) };
    let tolerance = |groups: &[Health]| assessment::tolerance(groups).map_or(-1, |members| members as i64);
    let is_listed = |group: &&Health| {
        request.all_groups || group.state != State::Healthy || refusals.contains_key(&group.id)
    };
    pb::ClusterStatusResponse {
        members: survey.members.iter().map(|member| member_message(survey, member)).collect(),
        blocking: blocking.into_iter().map(|group| group_message(group, None)).collect(),
        tolerance: tolerance(groups),
        default_tolerance: tolerance(&groups[..1]),
        replicas: survey.directory.default_replicas(),
        open_keyspaces,
        groups: groups
            .iter()
            .filter(is_listed)
            .map(|it| group_message(it.clone(), refusals.get(&it.id)))
            .collect(),
        zones: survey.zones().into_iter().map(zone_message).collect(),
        stalled_moves: survey.stalled_moves(reserve_bytes).into_iter().map(stalled_message).collect(),
        moves: survey.moves().into_iter().map(move_message).collect(),
        member: own,
        last_backup_ms: survey.directory.administration().last_backup_ms,
        warnings: Vec::new(),
        minority: survey.is_in_minority(own),
        broken_links: survey.links().broken().map(|ends| pb::BrokenLink { members: ends.into() }).collect(),
    }
}

#[async_trait]
impl pb::operations_server::Operations for Service {
    async fn cluster_status(
        &self,
        request: Request<pb::ClusterStatusRequest>,
    ) -> Result<Response<pb::ClusterStatusResponse>, Status> {
        let (caller, mut request) = self.admit(request)?;
        caller.check_cluster()?;
        let group = caller.as_node();
        if group.replica.leadership.leader().is_some() {
            let _ = group.confirm_read_by(group.replica.deadline(Some(CONFIRM_TIMEOUT))).await;
        }
        let (assessed, open) = tokio::join!(group.cluster.survey(Duration::ZERO), caller.open_keyspaces());
        request.stopping.sort_unstable();
        request.stopping.dedup();
        if request.stopping.iter().any(|id| assessed.survey.members.get(*id).is_none()) {
            return Err(ApiError::MemberNotFound.into());
        }
        let warnings = group.cluster.services().iter().flat_map(|service| service.warnings()).collect();
        let status = status(&assessed, group.cluster.member(), &request, open);
        Ok(Response::new(pb::ClusterStatusResponse { warnings, ..status }))
    }

    async fn replicas_set(
        &self,
        request: Request<pb::ReplicasSetRequest>,
    ) -> Result<Response<pb::ReplicasSetResponse>, Status> {
        let is_forced = is_forced(&request);
        let (caller, pb::ReplicasSetRequest { replicas }) = self.admit(request)?;
        caller.check_cluster()?;
        if replicas == 0 {
            return Err(Status::invalid_argument("quorate: the number of replicas must be at least 1"));
        }
        let against = |survey: &Survey| {
            let follows_default = |kind: GroupKind, name: &str| {
                let entry = survey.directory.get(&kind.name(name));
                entry.is_some_and(|entry| entry.settings.replicas == 0 && !quorate_kv::is_system_group(name))
            };
            survey.against_shrinking(replicas as usize, follows_default)
        };
        caller.confirm_read().await?;
        let directory = caller.as_node().cluster.directory();
        let weaker = directory.erasure().code.filter(|code| u32::from(code.parity()) + 1 < replicas);
        if let Some(code) = weaker.filter(|_| !is_forced) {
            let reason = format!(
                "{}: set another with `quorate files erasure` first",
                Misfit::Replicas(replicas).explain(code)
            );
            return Err(Guard::Shrinking.refusal(&reason));
        }
        if replicas < directory.default_replicas() {
            if replicas < SAFE_REPLICAS && !is_forced {
                let reason =
                    format!("with fewer than {SAFE_REPLICAS} replicas, one lost member stops a group");
                return Err(Guard::Shrinking.refusal(&reason));
            }
            caller.guard(Guard::Shrinking, is_forced, against).await?;
        }
        let change = Command::Keyspace(DirectoryChange::DefaultReplicas(replicas));
        caller.propose(&change).await?.outcome.map_err(ApiError::from)?;
        Ok(Response::new(pb::ReplicasSetResponse {}))
    }

    async fn recover(
        &self,
        request: Request<pb::RecoverRequest>,
    ) -> Result<Response<pb::RecoverResponse>, Status> {
        let (caller, pb::RecoverRequest { lost, apply }) = self.admit(request)?;
        caller.check_cluster()?;
        let cluster = &caller.as_node().cluster;
        let members = cluster.members();
        if lost.iter().any(|id| members.get(*id).is_none() && !members.is_removed(*id)) {
            return Err(ApiError::MemberNotFound.into());
        }
        if apply && cluster.plan_recovery(&lost).await.is_ok() {
            // Keyspaces take their new revisions from the time.
            quorate_admin::agreed_time_us(cluster).await?;
        }
        let plan = if apply { cluster.recover(&lost).await } else { cluster.plan_recovery(&lost).await };
        let plan = plan.map_err(|error| match error {
            NotRecovered::Refused(error) => ApiError::from(error).into(),
            error => Status::failed_precondition(format!("quorate: {error}")),
        })?;
        let groups = plan.affected.into_iter().map(affected_message).collect();
        Ok(Response::new(pb::RecoverResponse { lost: Vec::from_iter(plan.lost), groups }))
    }
}
