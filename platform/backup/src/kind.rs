//! What a service implements to be part of backups. A *group* is what has one file in a run and one entry in
//! its manifest: a keyspace, bucket, topic, cache or virtual host.

use std::collections::BTreeSet;
use std::fmt;

use quorate_api::proto::quorate as pb;
use quorate_client::ClientError;
use quorate_kv::application::Resource;

use crate::session::Session;
use crate::{Location, Result, Run, Task, sealed};

/// The table of kinds. It is made for one command, so a kind can hold flags and the state of a run.
pub type Kinds = Vec<Box<dyn Kind>>;

/// The kind and name of each replicated group without a majority, as `quorate status --groups` shows them.
pub type Unavailable = BTreeSet<(String, String)>;

/// Receives a reference to a file in the pool, after a description of its content for messages.
pub type ContentVisitor<'a> = &'a mut dyn FnMut(&str, pb::SavedContent) -> Result<()>;

/// Saves, restores, verifies and lists the files of one kind of group. Its methods may block.
pub trait Kind: Send + Sync {
    /// Returns the kind's name in messages and in `--only`.
    fn noun(&self) -> &'static str;

    fn is_kind_of(&self, group: &pb::SavedGroup) -> bool;

    /// Returns the name of a group's file, which must be unique within a run.
    fn file_name(&self, group: &pb::SavedGroup) -> String;

    /// Writes a group's file, and returns its checksum and size. `None` leaves the group out of the run.
    fn save(&self, run: &Run<'_>, group: Group<'_>, file: &Location) -> Result<Option<pb::BackupEntry>>;

    /// Restores a group. It must overwrite nothing, and must complete an interrupted restore.
    fn restore(&self, task: &Task<'_>) -> Result<()>;

    /// Checks a group's file. `on_read` gets the number of bytes after each read.
    fn verify(&self, file: &Location, entry: &pb::BackupEntry, on_read: &mut dyn FnMut(u64)) -> Result<()> {
        sealed::check_against(file, &entry.sha256, on_read)
    }

    /// Visits the files in the pool that a verified file refers to. A kind that adds to the pool must
    /// implement this, because a prune deletes all other files.
    fn for_each_content(&self, _file: &Location, _visit: ContentVisitor<'_>) -> Result<()> {
        Ok(())
    }

    /// Returns an entry for each group that `BackupPlan` does not list. If they cannot be listed, one entry
    /// with a failure and the name `*` stands for all.
    fn list(&self, _session: &Session) -> Result<Vec<pb::BackupEntry>> {
        Ok(Vec::new())
    }

    /// Adds the settings that all groups of the kind share to a manifest. It is called after `list`.
    fn save_settings(&self, _manifest: &mut pb::BackupManifest) {}

    /// Restores those settings, after the users and before the kind's groups. Only a whole restore calls it.
    fn restore_settings(&self, _session: &Session, _manifest: &pb::BackupManifest) -> Result<()> {
        Ok(())
    }

    /// Checks the kind's flags before anything is restored. `names` are the names that its groups will get.
    fn check_restore(&self, _session: &Session, _names: &[&str]) -> Result<()> {
        Ok(())
    }

    /// Returns what the restored `applications` may own besides the run's groups, whose `files` are given.
    /// Each is an application with a `KIND/NAME`. It is called before anything is restored.
    fn further_parts(
        &self,
        _session: &Session,
        _applications: &[&str],
        _files: &[(Group<'_>, Location)],
        _may_adopt: bool,
    ) -> Result<Vec<(String, String)>> {
        Ok(Vec::new())
    }

    /// Returns true for a group that the cluster itself uses.
    fn is_internal(&self, name: &str) -> bool {
        name.starts_with('.')
    }

    /// Returns true for the group that holds the cluster's users. The cluster's settings are restored after
    /// it.
    fn has_cluster_users(&self, _name: &str) -> bool {
        false
    }

    /// Returns true if a cluster with these settings keeps anonymous clients from the kind's groups.
    fn is_protected(&self, settings: pb::SavedSettings) -> bool {
        settings.authentication
    }

    /// Names the credentials and rights that come back with a group, for all groups of the kind together.
    fn credentials(&self, _name: &str) -> Option<&'static str> {
        None
    }

    /// Returns a group's own port; 0 if it has none.
    fn port(&self, _group: &pb::SavedGroup) -> u32 {
        0
    }

    fn is_owned_by(&self, application: &str, name: &str) -> bool {
        Resource::ALL.iter().any(|it| it.noun() == self.noun() && it.is_owned_by(application, name))
    }

    /// Returns true if a group cannot be saved whole now.
    fn is_blocked(&self, name: &str, unavailable: &Unavailable) -> bool {
        unavailable.contains(&(self.noun().into(), name.into()))
    }

    /// Is called if groups stay blocked. Returns true if `save` will now save their available parts.
    fn skip_unavailable(&self, _run: &Run<'_>) -> bool {
        false
    }

    /// Returns true if `save` has failed with `error` because the group was deleted.
    fn is_deleted(&self, session: &Session, name: &str, _error: &ClientError) -> bool {
        let Ok(plan) = session.plan() else { return false };
        let Ok(listed) = self.list(session) else { return false };
        let mut groups = plan.groups.into_iter().chain(listed.into_iter().filter_map(|entry| entry.group));
        !groups.any(|group| self.is_kind_of(&group) && (group.name == name || group.name == "*"))
    }
}

/// A group in a backup. `Display` gives the name that messages use.
#[derive(Clone, Copy)]
pub struct Group<'a> {
    pub name: &'a str,
    pub saved: &'a pb::SavedGroup,
    pub(crate) kind: &'a dyn Kind,
}

impl<'a> Group<'a> {
    pub(crate) fn of(kinds: &'a Kinds, saved: Option<&'a pb::SavedGroup>) -> Result<Self> {
        let known = saved.filter(|saved| !saved.name.contains('/')).and_then(|saved| {
            let kind = kinds.iter().find(|kind| kind.is_kind_of(saved))?.as_ref();
            Some(Group { name: &saved.name, saved, kind })
        });
        known.ok_or_else(|| {
            ClientError::Input(format!(
                "this program does not know the kind of {:?}: use that of the cluster's release",
                saved.map_or("", |saved| &saved.name)
            ))
        })
    }

    pub(crate) fn noun(self) -> &'static str {
        self.kind.noun()
    }

    pub(crate) fn is_internal(self) -> bool {
        self.kind.is_internal(self.name)
    }

    /// Returns the group's file in the folder of a run.
    pub(crate) fn file(self, run: &Location) -> Location {
        run.join(self.kind.file_name(self.saved))
    }
}

impl fmt::Display for Group<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.noun(), self.name)
    }
}
