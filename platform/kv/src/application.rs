//! Applications: identities that all protocols accept, each with its own resources and quotas.
//!
//! An application *owns* resources by their names, and has every right to them. A [`Grant`] gives it a right
//! to others. Unlike a role's permission, a grant names one kind of resource.
//!
//! | kind | the application `shop` owns |
//! |---|---|
//! | keyspace, cache, virtual host | `shop` |
//! | bucket, topic, consumer group, transactional id | `shop`, and names that begin with `shop-`, `shop.` or `shop_` |
//!
//! Secrets are stored readable, because S3's signatures cannot be verified otherwise.

mod change;
mod layout;

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use quorate_directory::{Deletion, GroupKind};

use crate::auth::{Secret, User};
pub use change::{ApplicationChange, Edit, Refusal};

/// The beginning of every [`Credential::login`].
pub const LOGIN_PREFIX: &str = "app.";
/// The ports that the keyspaces and caches of applications get.
pub const PORTS: core::ops::Range<u16> = 12_400..14_400;
/// What may follow an application's name in the names that it owns.
pub const SEPARATORS: [char; 3] = ['-', '.', '_'];

/// A kind of resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    Keyspace,
    Bucket,
    Topic,
    /// A consumer group.
    Group,
    /// A transactional id of Kafka.
    Transaction,
    Cache,
    /// A virtual host of AMQP, with all its exchanges and queues.
    VirtualHost,
}

quorate_protocol::layout!(enum Resource "grant: unknown kind of resource" {
    1 => Keyspace, 2 => Bucket, 3 => Topic, 4 => Group, 5 => Transaction, 6 => Cache, 7 => VirtualHost,
});

impl Resource {
    pub const ALL: [Resource; 7] = [
        Resource::Keyspace,
        Resource::Bucket,
        Resource::Topic,
        Resource::Group,
        Resource::Transaction,
        Resource::Cache,
        Resource::VirtualHost,
    ];

    pub fn noun(self) -> &'static str {
        match self {
            Resource::Keyspace => "keyspace",
            Resource::Bucket => "bucket",
            Resource::Topic => "topic",
            Resource::Group => "group",
            Resource::Transaction => "transaction",
            Resource::Cache => "cache",
            Resource::VirtualHost => "vhost",
        }
    }

    /// Returns the kind of group that each such resource is, if it is one.
    pub fn group_kind(self) -> Option<GroupKind> {
        match self {
            Resource::Keyspace => Some(GroupKind::Keyspace),
            Resource::Bucket => Some(GroupKind::Bucket),
            Resource::Cache => Some(GroupKind::Cache),
            Resource::VirtualHost => Some(GroupKind::VirtualHost),
            Resource::Topic | Resource::Group | Resource::Transaction => None,
        }
    }

    /// Returns true if an application of this name owns the resource `name`.
    pub fn is_owned_by(self, application: &str, name: &str) -> bool {
        name.strip_prefix(application).is_some_and(|rest| match self {
            Resource::Keyspace | Resource::Cache | Resource::VirtualHost => rest.is_empty(),
            Resource::Bucket | Resource::Topic | Resource::Group | Resource::Transaction => {
                rest.is_empty() || rest.starts_with(SEPARATORS)
            }
        })
    }
}

/// What may be done with a resource. Each privilege includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Privilege {
    Read,
    Write,
    /// All that the owner may do.
    Admin,
}

impl Privilege {
    pub const ALL: [Privilege; 3] = [Privilege::Read, Privilege::Write, Privilege::Admin];

    pub fn name(self) -> &'static str {
        match self {
            Privilege::Read => "read",
            Privilege::Write => "write",
            Privilege::Admin => "admin",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub resource: Resource,
    /// A name, or a prefix with a final `*`.
    pub pattern: String,
    pub privilege: Privilege,
}

impl Grant {
    pub fn covers(&self, resource: Resource, name: &str) -> bool {
        self.resource == resource
            && self.pattern.strip_suffix('*').map_or(self.pattern == name, |prefix| name.starts_with(prefix))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credential {
    /// The user name in etcd, Kafka, Redis and AMQP, and the id of the access key in S3: `app.NAME.RANDOM`.
    /// It never gets another secret, so a session is valid for as long as its login exists.
    pub login: String,
    pub secret: Secret,
}

/// The limits of an application. 0 means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quota {
    /// The bytes in its keyspace, buckets, topics and virtual host together.
    pub bytes: u64,
    pub partitions: u32,
    pub buckets: u32,
    /// The connections to each member.
    pub connections: u32,
    /// The requests per second at each member.
    pub rate: u32,
}

/// Where an application stands. In all phases but `Ready` and `Trashed`, the services still have to follow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    #[default]
    Creating,
    Ready,
    /// Its credentials or grants have changed.
    Changing,
    /// Its credentials are refused, but its name is still taken.
    Deleting(Deletion),
    Trashed(Deletion),
    /// Its credentials are still refused, so that no producer creates a topic that is about to come back.
    Restoring,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Application {
    /// A random number other than 0.
    pub id: u64,
    pub name: String,
    /// One credential, or during a rotation the old and the new one. See also [`Self::is_reserved`].
    pub credentials: Vec<Credential>,
    pub grants: Vec<Grant>,
    /// The grants that were revoked since the services last followed.
    pub revoked: Vec<Grant>,
    pub quota: Quota,
    /// True while the application has more bytes than its quota allows.
    pub is_full: bool,
    pub phase: Phase,
    /// Counts the changes that the services must follow.
    pub generation: u64,
}

impl Application {
    pub fn owns(&self, resource: Resource, name: &str) -> bool {
        resource.is_owned_by(&self.name, name)
    }

    /// Returns what the application may do with a resource.
    pub fn privilege(&self, resource: Resource, name: &str) -> Option<Privilege> {
        let granted = self.grants.iter().filter(|it| it.covers(resource, name)).map(|it| it.privilege);
        granted.chain(self.owns(resource, name).then_some(Privilege::Admin)).max()
    }

    /// Returns the deletion with which the application went to the trash, or is going there.
    pub fn deletion(&self) -> Option<Deletion> {
        match self.phase {
            Phase::Deleting(deletion) | Phase::Trashed(deletion) => Some(deletion),
            Phase::Creating | Phase::Ready | Phase::Changing | Phase::Restoring => None,
        }
    }

    /// Returns true while its parts are being restored from a backup. It owns them, but has no login yet.
    pub fn is_reserved(&self) -> bool {
        self.credentials.is_empty()
    }

    fn can_log_in(&self) -> bool {
        matches!(self.phase, Phase::Creating | Phase::Ready | Phase::Changing)
    }
}

/// All applications of a cluster, including those in the trash.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Applications {
    by_id: BTreeMap<u64, Arc<Application>>,
    /// The applications that are not in the trash.
    by_name: BTreeMap<String, Arc<Application>>,
    /// The valid logins. Each counts as a user without roles, whose password is the secret.
    logins: BTreeMap<String, (User, Arc<Application>)>,
}

impl Applications {
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub fn all(&self) -> impl ExactSizeIterator<Item = &Arc<Application>> {
        self.by_id.values()
    }

    /// Returns the applications that are not in the trash, ordered by name.
    pub fn live(&self) -> impl Iterator<Item = &Arc<Application>> {
        self.by_name.values()
    }

    pub fn get(&self, id: u64) -> Option<&Arc<Application>> {
        self.by_id.get(&id)
    }

    pub fn named(&self, name: &str) -> Option<&Arc<Application>> {
        self.by_name.get(name)
    }

    /// Returns the application that has this valid login.
    pub fn by_login(&self, login: &str) -> Option<&Arc<Application>> {
        self.logins.get(login).map(|(_, application)| application)
    }

    /// Returns the secret of a valid login.
    pub fn secret(&self, login: &str) -> Option<&Secret> {
        self.user(login)?.password.as_ref()
    }

    pub fn owner(&self, resource: Resource, name: &str) -> Option<&Arc<Application>> {
        let prefixes = name.match_indices(SEPARATORS).map(|(at, _)| &name[..at]).chain([name]);
        prefixes.filter_map(|prefix| self.named(prefix)).find(|it| it.owns(resource, name))
    }

    /// Returns the id of the resource's owner, or 0 if it has none.
    pub fn owner_id(&self, resource: Resource, name: &str) -> u64 {
        self.owner(resource, name).map_or(0, |owner| owner.id)
    }

    /// Returns true if the resource's owner is above its quota of bytes.
    pub fn is_full(&self, resource: Resource, name: &str) -> bool {
        self.owner(resource, name).is_some_and(|owner| owner.is_full)
    }

    pub(crate) fn user(&self, login: &str) -> Option<&User> {
        self.logins.get(login).map(|(user, _)| user)
    }

    /// Adds an application that is not in the table.
    fn insert(&mut self, application: Application) {
        let application = Arc::new(application);
        if !matches!(application.phase, Phase::Trashed(_)) {
            self.by_name.insert(application.name.clone(), Arc::clone(&application));
        }
        for Credential { login, secret } in
            application.credentials.iter().filter(|_| application.can_log_in())
        {
            let user = User::new(Some(secret.clone()), 0, Default::default());
            self.logins.insert(login.clone(), (user, Arc::clone(&application)));
        }
        self.by_id.insert(application.id, application);
    }

    fn remove(&mut self, id: u64) -> Option<Application> {
        self.by_name.retain(|_, application| application.id != id);
        self.logins.retain(|_, (_, application)| application.id != id);
        self.by_id.remove(&id).map(Arc::unwrap_or_clone)
    }
}
