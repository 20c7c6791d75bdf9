//! Refuses commands that the [guards](quorate_group::cluster::guards) find unsafe, and says why.
//!
//! A client overrides a guard with the metadata `quorate-force: true`. That is not a field of the requests,
//! because one of them is etcd's.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_api::ApiError;
use quorate_api::metadata::{FORCE, REASON};
use quorate_group::cluster::assessment::{Health, Survey};
use quorate_kv::GroupKind;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};

use super::admission::Caller;

/// The number of groups that a refusal names.
const MAX_NAMED: usize = 10;

#[derive(Clone, Copy)]
pub enum Guard {
    Removal,
    Drain,
    Move,
    Shrinking,
}

pub fn is_forced<T>(request: &Request<T>) -> bool {
    request.metadata().get(FORCE).is_some_and(|value| value == "true")
}

impl Caller<'_> {
    /// Surveys the cluster, unless the command is forced. `against` returns the groups in the command's way.
    ///
    /// # Errors
    /// There are such groups, or the directory cannot be read linearizably.
    pub async fn guard(
        &self,
        guard: Guard,
        is_forced: bool,
        against: impl FnOnce(&Survey) -> Vec<Health>,
    ) -> Result<(), Status> {
        if is_forced {
            return Ok(());
        }
        self.confirm_read().await?;
        let cluster = &self.as_node().cluster;
        if cluster.directory().is_empty() {
            return Ok(());
        }
        let survey = cluster.survey(Duration::ZERO).await;
        match &against(&survey)[..] {
            [] => Ok(()),
            groups => Err(guard.refusal(&guard.reason(&survey, groups))),
        }
    }
}

impl Guard {
    pub fn refusal(self, reason: &str) -> Status {
        let reason = format!("{reason}; --force overrides this check");
        tracing::warn!("a command is refused: {reason}");
        match self {
            // etcd's clients compare the text of this error, so the reason travels in the metadata.
            Guard::Removal => {
                let mut status = ApiError::UnhealthyCluster.status();
                status.metadata_mut().insert_bin(REASON, MetadataValue::from_bytes(reason.as_bytes()));
                status
            }
            _ => Status::failed_precondition(format!("quorate: {reason}")),
        }
    }

    fn reason(self, survey: &Survey, groups: &[Health]) -> String {
        let names = names(groups);
        let absent: BTreeSet<u64> = groups.iter().flat_map(|group| &group.absent).copied().collect();
        let absent = Vec::from_iter(absent.iter().map(|id| survey.members.name_of(*id))).join(", ");
        match self {
            Guard::Removal => format!(
                "without the replicas on {absent} there is no majority for {names}: start the members that \
                 are down, wait until `quorate status` finds nothing, and drain the member first"
            ),
            Guard::Drain => {
                format!("no other member can take this member's replica of {names}: add a member first")
            }
            Guard::Move => format!(
                "the replicas on {absent} are not current, so {names} would have no majority: start these members first"
            ),
            Guard::Shrinking => format!(
                "the replicas on {absent} are not current, and might be all that stay of {names}: wait until \
                 `quorate status` finds nothing"
            ),
        }
    }
}

/// Lists groups by their kinds and names. Volumes are only counted, since their names mean nothing to users.
fn names(groups: &[Health]) -> String {
    let named: Vec<&Health> = groups.iter().filter(|group| group.kind != GroupKind::Volume).collect();
    let name = |group: &&Health| format!("{} {}", group.kind.noun(), group.name);
    let mut parts: Vec<String> = named.iter().take(MAX_NAMED).map(name).collect();
    if named.len() > MAX_NAMED {
        parts.push(format!("{} more", named.len() - MAX_NAMED));
    }
    match groups.len() - named.len() {
        0 => {}
        1 => parts.push("1 volume".into()),
        volumes => parts.push(format!("{volumes} volumes")),
    }
    parts.join(", ")
}
