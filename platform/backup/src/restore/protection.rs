//! A restore of a part does not bring along what protects it: the cluster's users, and the application that
//! owns it by its name. So the target must provide both, and that application must be the saved one.

use quorate_api::proto::quorate as pb;
use quorate_client::ClientError;

use super::Task;
use crate::Result;
use crate::session::Session;

/// What protects the groups of the target cluster.
pub struct Protection {
    settings: pb::SavedSettings,
    applications: Vec<pb::Application>,
    may_open: bool,
    may_adopt: bool,
}

/// A rotation keeps an application's id, and a restore its logins.
fn is_same(saved: &pb::Application, present: &pb::Application) -> bool {
    saved.id != 0 && saved.id == present.id || saved.logins.iter().any(|it| present.logins.contains(it))
}

/// Returns true if the group may have had an owner that its run does not name.
fn has_unknown_owner(task: &Task<'_>) -> bool {
    let &Task { manifest, group, .. } = task;
    !manifest.only.is_empty()
        && !manifest.has_owners
        && manifest.settings.is_some_and(|it| it.authentication && it.closed_keyspaces)
        && !group.is_internal()
        && !group.kind.has_cluster_users(group.name)
}

impl Protection {
    pub fn of(session: &Session, may_open: bool, may_adopt: bool) -> Result<Protection> {
        let settings = session.plan()?.settings.unwrap_or_default();
        let applications = match settings.authentication.then(|| session.call(&pb::ApplicationListRequest {}))
        {
            None => Vec::new(),
            Some(Err(error)) if error.is_unimplemented() || error.says("once all members run release") => {
                Vec::new()
            }
            Some(listed) => listed?.applications,
        };
        Ok(Protection { settings, applications, may_open, may_adopt })
    }

    /// Fails if clients that the saved group refused could use the restored one.
    pub fn check(&self, task: &Task<'_>) -> Result<()> {
        let &Task { manifest, group, .. } = task;
        let kind = group.kind;
        if !self.may_open
            && !kind.has_cluster_users(group.name)
            && manifest.settings.is_some_and(|saved| kind.is_protected(saved))
            && !kind.is_protected(self.settings)
        {
            return Err(ClientError::Input(
                "the saved cluster required a login for it, and this one does not: turn authentication on and close \
                 the keyspaces, or let every client use it with --accept-open-target"
                    .into(),
            ));
        }
        if !self.may_open
            && kind.has_cluster_users(task.name)
            && !kind.has_cluster_users(group.name)
            && (self.settings.authentication
                || manifest.settings.is_some_and(|saved| kind.is_protected(saved)))
        {
            return Err(ClientError::Input(
                "under this name its own users would replace the cluster's, and it may have none: choose another \
                 name, or add --accept-open-target"
                    .into(),
            ));
        }
        self.check_owner(task).map_err(ClientError::Input)
    }

    fn check_owner(&self, task: &Task<'_>) -> std::result::Result<(), String> {
        let &Task { manifest, group, name, .. } = task;
        let owns =
            |application: &pb::Application, name: &str| group.kind.is_owned_by(&application.name, name);
        let restored = manifest.applications.iter().filter_map(|it| it.application.as_ref());
        let saved = manifest.owners.iter().chain(restored).find(|it| owns(it, group.name));
        if let Some(present) = self.applications.iter().find(|it| owns(it, name)) {
            let is_accepted = self.may_adopt || saved.is_some_and(|saved| is_same(saved, present));
            return is_accepted.then_some(()).ok_or_else(|| {
                format!(
                    "this cluster's application {} would own {name}, and the run does not show that it was the \
                     owner: add --adopt if that is meant",
                    present.name
                )
            });
        }
        // An application may also have adopted the group since the run.
        let owner = saved.or_else(|| self.applications.iter().find(|it| owns(it, group.name)));
        match owner {
            _ if self.may_open => Ok(()),
            Some(pb::Application { name: owner, .. }) => Err(format!(
                "it belongs to the application {owner}, and no application would own {name} here, so other \
                 users could read it: restore app/{owner} into another cluster, or add --accept-open-target"
            )),
            None if has_unknown_owner(task) => Err(format!(
                "a partial run of release 0.5 does not say whether an application owned it, and none would own \
                 {name} here: name a run of the whole cluster, or add --accept-open-target"
            )),
            None => Ok(()),
        }
    }
}
