//! Checks Kafka's clients against the users of the cluster.
//!
//! A user's right is an ACL of one of its roles. An application's right is its
//! [privilege](quorate_kv::application) on the topic, group or transactional id.
//!
//! Rights are looked up for each request, so a change holds on open connections as soon as this member has
//! applied it.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use quorate_budget::Tenants;
use quorate_kv::application::{Application, Privilege, Resource};
use quorate_kv::{Auth, AuthChange, PermissionKind, Principal};
use quorate_streams::Task;

/// The users of the cluster, as this member knows them.
pub trait Users: Send + Sync {
    /// Returns the users and their rights, or `None` if they are unavailable, such as during shutdown.
    fn auth(&self) -> Option<Arc<Auth>>;

    /// Compares a password with that of a user in `auth`. Returns `None` if too many comparisons are waiting.
    fn is_password<'a>(&'a self, auth: &'a Auth, name: &'a str, password: &'a str) -> Task<'a, Option<bool>>;

    /// Returns what counts the connections and requests of applications, if anything does.
    fn tenants(&self) -> Option<Arc<Tenants>> {
        None
    }

    /// Waits until [`auth`](Self::auth) has all committed changes. Returns false if no majority answers.
    fn confirm_read(&self) -> Task<'_, bool> {
        Box::pin(async { true })
    }

    /// Returns true if the cluster's level allows [`change`](Self::change).
    fn can_change(&self) -> bool {
        false
    }

    /// Makes a change with the member's own rights. Returns `None` if its outcome is unknown.
    fn change(&self, _change: AuthChange) -> Task<'_, Option<Result<(), quorate_kv::Error>>> {
        Box::pin(async { Some(Err(quorate_kv::Error::PermissionDenied)) })
    }

    /// Records an administrative change, which a user has made from an address.
    fn record(&self, _by: (Option<&str>, Option<IpAddr>), _action: &str, _detail: &str, _is_uncertain: bool) {
    }
}

/// What a caller wants to do with a topic, a consumer group or a transactional id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// Consume a topic. Requires the ACL to read `topic/NAME`.
    Consume,
    /// Produce to a topic. Requires the ACL to write `topic/NAME`.
    Produce,
    /// Change, trim or delete a topic. Requires the ACL to write `admin/NAME`.
    Manage,
    /// See that a topic exists, with its offsets and settings. Requires any ACL for one of these two.
    Describe,
    /// Do anything with a consumer group. Requires the ACL to write `group/NAME`. Changing or deleting its
    /// offsets also needs `Consume` for their topics.
    Group,
    /// Do anything with a transactional id. Requires the ACL to write `transaction/NAME`.
    Transaction,
    /// Create a topic. A user requires `Produce` or `Manage`, and an application `Manage`.
    Create,
    /// See a consumer group, with its members, offsets and settings. Requires any ACL for it.
    DescribeGroup,
    /// See a transactional id. Requires any ACL for it.
    DescribeTransaction,
}

impl Right {
    /// Returns what an application needs for this right.
    fn privilege(self) -> (Resource, Privilege) {
        match self {
            Right::Consume | Right::Describe => (Resource::Topic, Privilege::Read),
            Right::Produce => (Resource::Topic, Privilege::Write),
            Right::Manage | Right::Create => (Resource::Topic, Privilege::Admin),
            Right::DescribeGroup => (Resource::Group, Privilege::Read),
            Right::DescribeTransaction => (Resource::Transaction, Privilege::Read),
            Right::Group => (Resource::Group, Privilege::Write),
            Right::Transaction => (Resource::Transaction, Privilege::Write),
        }
    }

    /// Returns true if the principal has this right for the topic, consumer group or transactional id `name`.
    pub fn is_granted(self, auth: &Auth, principal: &Principal, name: &str) -> bool {
        if auth.access(principal).is_err() {
            return false;
        }
        if let Some(application) = auth.application_of(principal) {
            let (resource, least) = self.privilege();
            return application.privilege(resource, name) >= Some(least);
        }
        let has_acl =
            |kind, folder: &str| auth.has_acl(principal, kind, format!("kafka/{folder}/{name}").as_bytes());
        let writes = |folder| has_acl(PermissionKind::Write, folder);
        let has_any = |folder| has_acl(PermissionKind::Read, folder) || writes(folder);
        match self {
            _ if auth.check_root(principal).is_ok() => true,
            Right::Consume => has_acl(PermissionKind::Read, "topic"),
            Right::Produce => writes("topic"),
            Right::Manage => writes("admin"),
            Right::Group => writes("group"),
            Right::Transaction => writes("transaction"),
            Right::Create => writes("topic") || writes("admin"),
            Right::Describe => has_any("topic") || has_any("admin"),
            Right::DescribeGroup => has_any("group"),
            Right::DescribeTransaction => has_any("transaction"),
        }
    }
}

/// The user as whom a connection has authenticated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Login {
    pub name: String,
    /// The revision of the password that was given, or `None` for a certificate. The login ends when the user
    /// gets another password.
    pub password_revision: Option<u64>,
}

/// The rights of a caller during one request.
#[derive(Clone)]
pub(crate) struct Rights {
    auth: Option<Arc<Auth>>,
    principal: Principal,
    has_given_password: bool,
}

impl Rights {
    pub fn new(users: &dyn Users, login: Option<&Login>) -> Self {
        let auth = users.auth();
        let principal = auth.as_ref().zip(login).and_then(|(auth, login)| {
            let user = auth.user(&login.name)?;
            let name = Bytes::copy_from_slice(login.name.as_bytes());
            let is_current = login.password_revision.is_none_or(|given| given == user.password_revision);
            is_current.then(|| Principal::User { name, revision: auth.revision() })
        });
        let has_given_password = login.is_some_and(|login| login.password_revision.is_some());
        Rights { auth, principal: principal.unwrap_or_default(), has_given_password }
    }

    /// Returns true if the connection should be closed, so that the client reconnects and logs in again. That
    /// is the case if its password was never checked or has changed, or if the users are unavailable. An
    /// authorization error would not do, because clients treat it as fatal.
    pub fn needs_new_login(&self) -> bool {
        self.auth.is_none() || self.has_given_password && !self.is_known()
    }

    /// Returns true if the caller is authenticated, or if authentication is off.
    pub fn is_known(&self) -> bool {
        self.auth.as_ref().is_some_and(|auth| auth.access(&self.principal).is_ok())
    }

    pub fn auth(&self) -> Option<&Arc<Auth>> {
        self.auth.as_ref()
    }

    pub fn application(&self) -> Option<&Arc<Application>> {
        self.auth.as_ref()?.application_of(&self.principal)
    }

    pub fn user(&self) -> Option<&str> {
        let Principal::User { name, .. } = &self.principal else { return None };
        str::from_utf8(name).ok()
    }

    /// Returns true if the application that owns a topic is above its quota of bytes.
    pub fn is_full(&self, topic: &str) -> bool {
        self.auth.as_ref().is_some_and(|auth| auth.applications().is_full(Resource::Topic, topic))
    }

    pub fn is_root(&self) -> bool {
        self.auth.as_ref().is_some_and(|auth| auth.check_root(&self.principal).is_ok())
    }

    pub fn has(&self, right: Right, name: &str) -> bool {
        self.auth.as_ref().is_some_and(|auth| right.is_granted(auth, &self.principal, name))
    }
}
