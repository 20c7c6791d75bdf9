//! Refuses commands that the [guards](quorate_group::cluster::guards) find unsafe, and says why.
//!
//! A client overrides a guard with the gRPC metadata `quorate-force: true`. The override is not a request
//! field, because one of the guarded requests belongs to etcd's API, and so cannot be extended.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_api::ApiError;
use quorate_api::metadata::{FORCE, REASON};
use quorate_group::cluster::assessment::{Health, Survey};
use quorate_group::cluster::guards::names;
use quorate_node::Cluster;
use quorate_node::replica::conditions::Deadline;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};

use crate::member::api_error;

/// The maximum number of links and members that a refusal names.
const MAX_FAULTS: usize = 5;

#[derive(Clone, Copy)]
pub enum Guard {
    Removal,
    Drain,
    DrainWithoutRoom,
    Move,
    Shrinking,
    Deletion,
}

pub fn is_forced<T>(request: &Request<T>) -> bool {
    request.metadata().as_ref().get(FORCE).is_some_and(|value| value == "true")
}

/// Names the members whose absence has caused a refusal.
fn absent_names(survey: &Survey, groups: &[Health]) -> String {
    // For a volume, `absent` also lists members that answer but have not counted their blocks yet. They
    // are not the cause of the refusal, so do not name them.
    let is_cause = |group: &Health, id: &u64| group.kind.has_consensus() || !survey.answers.contains_key(id);
    let causes = groups.iter().flat_map(|group| group.absent.iter().filter(move |id| is_cause(group, id)));
    let absent: BTreeSet<String> = causes.map(|id| survey.members.name_of(*id)).collect();
    match absent.is_empty() {
        true => "some members".to_owned(),
        false => Vec::from_iter(absent).join(", "),
    }
}

/// Describes the broken links and the dropouts among the replicas of these groups.
fn faults(survey: &Survey, groups: &[Health]) -> Vec<String> {
    let is_relevant = |members: &[u64]| {
        groups.iter().any(|it| members.iter().all(|id| it.current.contains(id) || it.absent.contains(id)))
    };
    let name = |member| survey.members.name_of(member);
    let link = |[a, b]: [u64; 2]| format!("the link between {} and {} is broken", name(a), name(b));
    let dropouts = survey.reports().filter(|(id, report)| report.dropout.is_some() && is_relevant(&[*id]));
    let dropouts = dropouts.map(|(member, _)| format!("{} has dropped out", name(member)));
    survey
        .links()
        .broken()
        .filter(|ends| is_relevant(ends))
        .map(link)
        .chain(dropouts)
        .take(MAX_FAULTS)
        .collect()
}

impl Guard {
    /// Checks a command against a survey of the cluster. `against` returns the groups for which it is unsafe.
    ///
    /// # Errors
    /// Fails if the command is unsafe for some group, or if the directory cannot be read linearizably.
    pub async fn check_command(
        self,
        cluster: &Arc<Cluster>,
        deadline: Deadline,
        against: impl FnOnce(&Survey) -> Vec<Health>,
    ) -> Result<(), Status> {
        cluster.first.confirm_read_by(deadline).await.map_err(api_error)?;
        if cluster.directory().is_empty() {
            return Ok(());
        }
        let survey = &cluster.survey(Duration::ZERO).await.survey;
        self.check(survey, &against(survey))
    }

    /// Checks that other members can take the replicas of `member`, and have the disk space for them.
    pub async fn check_drain(cluster: &Arc<Cluster>, member: u64) -> Result<(), Status> {
        let voters = cluster.members().full_members().collect();
        let (space, assessed) = cluster.measure_space(voters).await;
        let survey = &assessed.survey;
        Guard::Drain.check(survey, &survey.against_drain(member))?;
        let stranded = survey.without_room(member, &space, &cluster.withdrawn_replicas());
        Guard::DrainWithoutRoom.check(survey, &stranded)
    }

    fn check(self, survey: &Survey, groups: &[Health]) -> Result<(), Status> {
        if groups.is_empty() { Ok(()) } else { Err(self.refusal(&self.reason(survey, groups))) }
    }

    pub fn refusal(self, reason: &str) -> Status {
        let reason = format!("{reason}; --force overrides this check");
        tracing::warn!("a command is refused: {reason}");
        match self {
            // etcd's clients recognize this error by its exact text, so the reason goes into the gRPC
            // metadata.
            Guard::Removal => {
                let mut status = ApiError::UnhealthyCluster.status();
                status.metadata_mut().insert_bin(REASON, MetadataValue::from_bytes(reason.as_bytes()));
                status
            }
            _ => Status::failed_precondition(format!("quorate: {reason}")),
        }
    }

    fn reason(self, survey: &Survey, groups: &[Health]) -> String {
        let names = names(groups.iter().map(|group| (group.kind, &*group.name)));
        let absent = absent_names(survey, groups);
        let faults = faults(survey, groups);
        let is_unknown = |id: &u64| survey.answers.get(id) == Some(&None);
        match self {
            _ if groups.iter().flat_map(|group| &group.absent).any(is_unknown) => {
                format!("members of an older release do not report on {names}: finish the upgrade first")
            }
            Guard::Move if groups.iter().all(|group| group.absent.is_empty()) => {
                format!(
                    "too few of these members reach each other for a majority of {names}: see `quorate status`"
                )
            }
            Guard::Removal | Guard::Move | Guard::Shrinking if !faults.is_empty() => format!(
                "without the replicas on {absent} there may be no majority for {names}, while {}",
                faults.join(", and ")
            ),
            Guard::Removal if groups.iter().any(Health::is_coded) => format!(
                "without the fragments on {absent}, objects in {names} may become unreadable: start the members \
                 that are down, or, if all run, drain the member first. For members that are lost, see `quorate \
                 recover`"
            ),
            Guard::Drain if groups.iter().any(Health::is_coded) => format!(
                "no other member that runs can take this member's fragments in {names}: add or start one first, or \
                 set a code with fewer fragments, or `off`, with `quorate files erasure`"
            ),
            Guard::Removal => format!(
                "without the replicas on {absent} there is no majority for {names}: start the members that \
                 are down, or, if all run, drain the member first. For members that are lost, see `quorate \
                 recover`"
            ),
            Guard::Drain => format!(
                "no other member that runs can take this member's replica of {names}: add or start one first, \
                 or remove this member without draining it"
            ),
            Guard::DrainWithoutRoom => format!(
                "the other members lack the disk space for this member's replicas of {names}: free some, or \
                 add a member first"
            ),
            Guard::Move => format!(
                "the replicas on {absent} are not current, so {names} would have no majority: start these members first"
            ),
            Guard::Deletion if groups.iter().all(|group| group.tolerance.is_some()) => {
                "the keyspace has not answered in time: repeat the deletion".to_owned()
            }
            Guard::Deletion => format!(
                "the keyspace has no leader, and may have transactions in doubt that the deletion would abort: \
                 start {absent} first, for the replicas of {names}"
            ),
            Guard::Shrinking => format!(
                "the replicas on {absent} are not current, and might be all that stay of {names}: wait until \
                 `quorate status` finds nothing"
            ),
        }
    }
}
