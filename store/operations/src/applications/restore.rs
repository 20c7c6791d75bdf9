//! Restores an application from a backup, in two calls.
//!
//! The first *reserves* it: it owns its names, so each part is protected from its first byte on. It has no
//! login, so none of its clients creates a part anew, and no quota, which the saved parts may exceed. The
//! second call follows the parts, and adds the credentials, grants and quotas. Both can be repeated.

use quorate_admin::{Caller, trash, users};
use quorate_api::proto::quorate as pb;
use quorate_kv::Auth;
use quorate_kv::application::{Application, ApplicationChange, Edit, Phase};
use quorate_node::Cluster;
use tonic::Status;

use super::{check_new, check_occupants, messages, new_id, record, run, upkeep, usable};

const REMEDY: &str =
    "delete that first; --adopt allows consumer groups, and what has the name of a saved part";

pub fn unfinished(name: &str) -> Status {
    Status::failed_precondition(format!(
        "quorate: the restore of the application {name} is unfinished: repeat `quorate restore`, or keep what \
         it has with `quorate app create {name} --adopt`, or delete it"
    ))
}

pub fn deleted_namesakes<'a>(auth: &'a Auth, name: &str) -> Vec<&'a Application> {
    let all = auth.applications().all();
    all.filter(|it| it.name == name && it.deletion().is_some()).map(|it| &**it).collect()
}

/// Gives a saved application the credentials, grants and quotas of the one of its name that was deleted last,
/// so that its restore undoes no revocation. Returns false if the trash has none but its `predecessors`.
fn take_rights_from_trash(auth: &Auth, saved: &mut Application, predecessors: &[u64]) -> bool {
    let mut deleted = deleted_namesakes(auth, &saved.name);
    deleted.retain(|it| !it.is_reserved() && !predecessors.contains(&it.id));
    let Some(last) = deleted.iter().max_by_key(|it| it.deletion().map(|deletion| deletion.deleted_ms)) else {
        return false;
    };
    saved.credentials.clone_from(&last.credentials);
    saved.grants.clone_from(&last.grants);
    saved.quota = last.quota;
    true
}

/// Gives a reserved application the credentials, grants and quotas of `rights`, all at once.
pub async fn complete(cluster: &Cluster, reserved: &Application, rights: Application) -> Result<(), Status> {
    let mut edits = vec![Edit::Quota(rights.quota)];
    edits.extend(rights.credentials.into_iter().map(Edit::BeginRotation));
    edits.extend(rights.grants.into_iter().map(Edit::Grant));
    let &Application { id, generation, quota, .. } = reserved;
    upkeep::change(cluster, ApplicationChange::Batch { id, generation, quota, edits }).await
}

pub async fn restore(
    caller: &Caller<'_>,
    request: pb::ApplicationRestoreRequest,
) -> Result<pb::ApplicationRestoreResponse, Status> {
    let pb::ApplicationRestoreRequest { saved, parts, dry_run, reserve } = request;
    let cluster = caller.cluster();
    let registry = caller.gate().registry();
    let predecessors = saved.as_ref().map(|it| it.predecessors.clone()).unwrap_or_default();
    let mut saved = messages::restore(saved.unwrap_or_default(), new_id())?;
    caller.confirm_read().await?;
    let from_trash = take_rights_from_trash(&*users(cluster)?, &mut saved, &predecessors);
    let may_own = |name: &String| parts.contains(name);
    let found = check_new(cluster, registry, &saved, may_own, REMEDY).await?;
    // An interrupted restore leaves the application reserved, or in the phase `Creating` with these logins.
    let is_other = |it: &Application| {
        !it.is_reserved() && (it.phase != Phase::Creating || it.credentials != saved.credentials)
    };
    if dry_run {
        return Ok(pb::ApplicationRestoreResponse {
            existed: found.is_some_and(|it| is_other(&it)),
            from_trash,
        });
    }
    let recorded = match found {
        Some(_) => usable(found)?,
        None if reserve => {
            trash::await_default(cluster).await?;
            record(cluster, Application { id: saved.id, name: saved.name.clone(), ..Default::default() })
                .await?
        }
        None => record(cluster, saved.clone()).await?,
    };
    let response = pb::ApplicationRestoreResponse { existed: is_other(&recorded), from_trash };
    if reserve {
        return Ok(response);
    }
    if recorded.is_reserved() {
        check_occupants(cluster, registry, &saved.name, may_own, REMEDY).await?;
        complete(cluster, &recorded, saved).await?;
    }
    let id = recorded.id;
    run(caller, |cluster, registry| async move { upkeep::settle(&cluster, registry, id, true).await })
        .await?;
    Ok(response)
}
