//! A restore of a part does not bring along what protects it: the cluster's users, and the application that
//! owns it by its name. So the target must provide both.

use quorate_api::proto::quorate as pb;
use quorate_client::ClientError;

use super::Task;
use crate::Result;
use crate::session::Session;

/// What protects the groups of the target cluster.
pub struct Protection {
    settings: pb::SavedSettings,
    applications: Vec<String>,
}

impl Protection {
    pub fn of(session: &Session) -> Result<Protection> {
        let settings = session.plan()?.settings.unwrap_or_default();
        let applications = match settings.authentication.then(|| session.call(&pb::ApplicationListRequest {}))
        {
            None => Vec::new(),
            Some(Err(error)) if error.is_unimplemented() => Vec::new(),
            Some(listed) => listed?.applications.into_iter().map(|application| application.name).collect(),
        };
        Ok(Protection { settings, applications })
    }

    /// Fails if clients that the saved group refused could use the restored one.
    pub fn check(&self, task: &Task<'_>) -> Result<()> {
        let &Task { manifest, group, name, .. } = task;
        let kind = group.kind;
        if kind.has_cluster_users(group.name) {
            return Ok(());
        }
        if manifest.settings.is_some_and(|saved| kind.is_protected(saved))
            && !kind.is_protected(self.settings)
        {
            return Err(ClientError::Input(
                "the saved cluster required a login for it, and this one does not: turn authentication on and close \
                 the keyspaces, or let every client use it with --accept-open-target"
                    .into(),
            ));
        }
        // The runs of earlier releases do not name the owners.
        let owner =
            manifest.owners.iter().chain(&self.applications).find(|it| kind.is_owned_by(it, group.name));
        match owner {
            Some(owner)
                if !task.has_owner && !self.applications.iter().any(|it| kind.is_owned_by(it, name)) =>
            {
                Err(ClientError::Input(format!(
                    "it belongs to the application {owner}, and no application would own {name} here, so other \
                     users could read it: restore app/{owner} into another cluster, or add --accept-open-target"
                )))
            }
            _ => Ok(()),
        }
    }
}
