//! The commands that change applications.
//!
//! An application's groups go to the trash, and come back, in the same command as the application. What the
//! directory does not list, such as topics and the users of caches, follows afterwards; [`Edit::Settle`]
//! reports that.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_directory::{DEFAULT_KEYSPACE, Deletion, Directory, DirectoryChange, GroupKind, TrashChange};

use super::{Application, Applications, Credential, Grant, LOGIN_PREFIX, Phase, Quota, Resource};
use crate::Error;

const MAX_APPLICATIONS: usize = 1_000;
const MAX_GRANTS: usize = 100;
const MAX_PATTERN_BYTES: usize = 250;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ApplicationChange {
    Create(Application),
    Edit {
        id: u64,
        edit: Edit,
    },
    /// Forgets an application that has expired in the trash.
    Remove {
        id: u64,
    },
    /// Makes all these edits or none. Fails with [`Error::AuthRevisionOld`] unless the application still has
    /// the generation and the quota on which they were planned.
    Batch {
        id: u64,
        generation: u64,
        quota: Quota,
        edits: Vec<Edit>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Edit {
    Quota(Quota),
    Full(bool),
    /// Adds a grant, or replaces the one with the same resource and pattern.
    Grant(Grant),
    Revoke {
        resource: Resource,
        pattern: String,
    },
    /// Adds a second credential, unless there is one.
    BeginRotation(Credential),
    /// Removes all credentials but the newest.
    FinishRotation,
    /// Reports that the services have followed this generation. It is ignored if there is a later one. A
    /// deleted application can be restored only from now on, so it is kept at least until `expires_ms`.
    Settle {
        generation: u64,
        expires_ms: u64,
    },
    Delete(Deletion),
    Restore,
    /// Like `Restore`, with other ports for the groups of these ids. It needs level 8.
    RestoreWithPorts(BTreeMap<u32, u32>),
    /// Ends the retention. It is refused if the application has been restored since this deletion.
    Expire {
        deleted_ms: u64,
    },
}

/// Why a change of an application is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    BadName,
    BadGrant,
    BadCredential,
    Exists,
    Overlaps,
    NotFound,
    NotGranted,
    InProgress,
    TooMany,
    Unprotected,
}

impl Refusal {
    pub fn text(self) -> &'static str {
        match self {
            Refusal::BadName => {
                "an application's name has 3 to 40 lower-case letters, digits and single inner hyphens, begins \
                 with a letter, and is not `default`"
            }
            Refusal::BadGrant => {
                "a grant has a name, or a prefix with a final *, of up to 250 bytes. The keyspace `default` \
                 cannot be granted"
            }
            Refusal::BadCredential => "an application has one or two logins, and they begin with app.NAME.",
            Refusal::Exists => "an application of this name exists",
            Refusal::Overlaps => {
                "the name overlaps with another application's: `shop` owns all that begins with `shop-`, so \
                 `shop-eu` cannot exist beside it"
            }
            Refusal::NotFound => "there is no such application",
            Refusal::NotGranted => "the application has no grant with this kind and name",
            Refusal::InProgress => "the application is being deleted or restored",
            Refusal::TooMany => "a cluster has at most 1,000 applications, and each at most 100 grants",
            Refusal::Unprotected => {
                "applications need authentication in all keyspaces: see `quorate auth enable` and `quorate auth keyspaces`"
            }
        }
    }
}

fn require(holds: bool, refusal: Refusal) -> Result<(), Error> {
    holds.then_some(()).ok_or(Error::Application(refusal))
}

/// Returns true if `name` is valid for a keyspace, a bucket and a cache alike.
fn is_valid_name(name: &str) -> bool {
    let is_word = |word: &str| {
        !word.is_empty() && word.bytes().all(|it| it.is_ascii_lowercase() || it.is_ascii_digit())
    };
    (3..=40).contains(&name.len())
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.split('-').all(is_word)
        && name != DEFAULT_KEYSPACE
}

impl Grant {
    fn is_valid(&self) -> bool {
        let stem = self.pattern.strip_suffix('*').unwrap_or(&self.pattern);
        (1..=MAX_PATTERN_BYTES).contains(&self.pattern.len())
            && !stem.contains(|it: char| it == '*' || it.is_control())
            && (self.resource, &*self.pattern) != (Resource::Keyspace, DEFAULT_KEYSPACE)
    }

    fn is_on(&self, resource: Resource, pattern: &str) -> bool {
        self.resource == resource && self.pattern == pattern
    }
}

impl Applications {
    /// Applies a change. After an error, a part of it may have been made, also in `directory`.
    pub(crate) fn change(
        &mut self,
        change: &ApplicationChange,
        directory: &mut Directory,
    ) -> Result<(), Error> {
        let mut take = |id| self.remove(id).ok_or(Error::Application(Refusal::NotFound));
        let mut application = match change {
            ApplicationChange::Create(new) => Application { phase: Phase::Creating, ..new.clone() },
            ApplicationChange::Edit { id, .. } => take(*id)?,
            ApplicationChange::Batch { id, generation, quota, edits } => {
                if self.get(*id).is_none_or(|it| (it.generation, it.quota) != (*generation, *quota)) {
                    return Err(Error::AuthRevisionOld);
                }
                let mut changes = edits.iter().cloned().map(|edit| ApplicationChange::Edit { id: *id, edit });
                return changes.try_for_each(|it| self.change(&it, directory));
            }
            ApplicationChange::Remove { id } => {
                return require(take(*id)?.deletion().is_some_and(|it| it.is_expired()), Refusal::NotFound);
            }
        };
        if matches!(
            change,
            ApplicationChange::Create(_)
                | ApplicationChange::Edit { edit: Edit::Restore | Edit::RestoreWithPorts(_), .. }
        ) {
            self.check_vacancy(&application)?;
        }
        if let ApplicationChange::Edit { edit, .. } = change {
            application.edit(edit, directory)?;
        }
        application.validate()?;
        // Members of release 0.5 refuse that. A cluster that has an identity has none of them.
        require(!application.is_reserved() || directory.lineage().cluster != 0, Refusal::BadCredential)?;
        application.credentials.iter_mut().for_each(|it| it.secret = it.secret.copy());
        self.insert(application);
        Ok(())
    }

    /// Checks that an application could be created or restored now.
    ///
    /// # Errors
    /// Fails if its name is invalid, is taken or overlaps, or if there are too many.
    pub fn check_vacancy(&self, new: &Application) -> Result<(), Error> {
        require(is_valid_name(&new.name), Refusal::BadName)?;
        require(
            new.id != 0 && self.get(new.id).is_none() && self.named(&new.name).is_none(),
            Refusal::Exists,
        )?;
        let overlaps = |other: &Application| {
            other.owns(Resource::Topic, &new.name) || new.owns(Resource::Topic, &other.name)
        };
        require(!self.live().any(|other| overlaps(other)), Refusal::Overlaps)?;
        require(self.all().len() < MAX_APPLICATIONS, Refusal::TooMany)
    }

    /// Returns true if `directory` has a bucket with an id above `last_id` that exceeds its owner's quota.
    pub(crate) fn has_excess_bucket(&self, directory: &Directory, last_id: u32) -> bool {
        let buckets = || directory.live(GroupKind::Bucket);
        let new = buckets().filter(|(_, entry)| entry.id > last_id);
        new.filter_map(|(name, _)| self.owner(Resource::Bucket, name)).any(|owner| {
            let owned = buckets().filter(|(name, _)| owner.owns(Resource::Bucket, name)).count();
            owner.quota.buckets != 0 && owned > owner.quota.buckets as usize
        })
    }
}

impl Application {
    fn validate(&self) -> Result<(), Error> {
        let prefix = format!("{LOGIN_PREFIX}{}.", self.name);
        let is_sound = |it: &Credential| it.login.starts_with(&prefix) && !it.secret.0.is_empty();
        require(
            self.credentials.len() <= 2 && self.credentials.iter().all(is_sound),
            Refusal::BadCredential,
        )?;
        require(self.grants.iter().all(Grant::is_valid), Refusal::BadGrant)?;
        require(self.grants.len() + self.revoked.len() <= MAX_GRANTS, Refusal::TooMany)
    }

    fn edit(&mut self, edit: &Edit, directory: &mut Directory) -> Result<(), Error> {
        match edit {
            Edit::Quota(quota) => {
                self.is_full &= (1..=self.quota.bytes).contains(&quota.bytes);
                self.quota = *quota;
            }
            Edit::Full(is_full) => self.is_full = *is_full && self.quota.bytes != 0,
            Edit::Grant(grant) => {
                self.begin_change()?;
                self.grants.retain(|it| !it.is_on(grant.resource, &grant.pattern));
                self.grants.push(grant.clone());
            }
            Edit::Revoke { resource, pattern } => {
                self.begin_change()?;
                self.revoked.extend(self.grants.extract_if(.., |it| it.is_on(*resource, pattern)));
                require(self.revoked.iter().any(|it| it.is_on(*resource, pattern)), Refusal::NotGranted)?;
            }
            Edit::BeginRotation(credential) => {
                self.begin_change()?;
                self.credentials.push(credential.clone());
                self.credentials.truncate(2);
            }
            Edit::FinishRotation => {
                self.begin_change()?;
                self.credentials = Vec::from_iter(self.credentials.pop());
            }
            Edit::Settle { generation, expires_ms } if *generation == self.generation => {
                self.phase = match self.phase {
                    Phase::Deleting(it) => {
                        Phase::Trashed(Deletion { expires_ms: it.expires_ms.max(*expires_ms), ..it })
                    }
                    trashed @ Phase::Trashed(_) => trashed,
                    _ => Phase::Ready,
                };
                self.revoked.clear();
            }
            Edit::Settle { .. } => {}
            Edit::Delete(deletion) => {
                self.delete(Deletion { application: self.id, ..*deletion }, directory)?
            }
            Edit::Restore => self.restore(&BTreeMap::new(), directory)?,
            Edit::RestoreWithPorts(ports) => self.restore(ports, directory)?,
            Edit::Expire { deleted_ms } => match &mut self.phase {
                Phase::Trashed(deletion) if deletion.deleted_ms == *deleted_ms => deletion.expires_ms = 0,
                _ => return Err(Error::Application(Refusal::NotFound)),
            },
        }
        Ok(())
    }

    fn begin_change(&mut self) -> Result<(), Error> {
        require(self.can_log_in(), Refusal::InProgress)?;
        self.enter(if self.phase == Phase::Ready { Phase::Changing } else { self.phase });
        Ok(())
    }

    fn enter(&mut self, phase: Phase) {
        self.phase = phase;
        self.generation = self.generation.wrapping_add(1);
    }

    fn delete(&mut self, deletion: Deletion, directory: &mut Directory) -> Result<(), Error> {
        if self.deletion().is_some() {
            return Ok(());
        }
        require(self.can_log_in(), Refusal::InProgress)?;
        for resource in Resource::ALL {
            let groups = resource.group_kind().into_iter().flat_map(|kind| directory.live(kind));
            let owned = groups.filter(|(name, _)| self.owns(resource, name)).map(|(_, entry)| entry.id);
            for id in Vec::from_iter(owned) {
                directory.change(&DirectoryChange::Trash(TrashChange::Delete { id, deletion }), &[])?;
            }
        }
        self.enter(Phase::Deleting(deletion));
        Ok(())
    }

    fn restore(&mut self, ports: &BTreeMap<u32, u32>, directory: &mut Directory) -> Result<(), Error> {
        match self.phase {
            Phase::Trashed(deletion) if !deletion.is_expired() => {}
            Phase::Restoring => return Ok(()),
            Phase::Deleting(_) => return Err(Error::Application(Refusal::InProgress)),
            _ => return Err(Error::Application(Refusal::NotFound)),
        }
        for (id, trashed) in directory.trashed_with(self.id) {
            let port = ports.get(&id).and_then(|port| u16::try_from(*port).ok()).unwrap_or(trashed.port);
            let restore = TrashChange::Restore { id, port, replaced: None };
            directory.change(&DirectoryChange::Trash(restore), &[])?;
        }
        self.enter(Phase::Restoring);
        Ok(())
    }
}
