//! Checks Kafka's clients against the users of the cluster.
//!
//! A right is a permission for a key of the default keyspace. The keys need not exist. Rights are looked up
//! for each request, so a change holds on open connections as soon as this member has applied it.

use std::sync::Arc;

use bytes::Bytes;
use quorate_kv::{Auth, KeyRange, Principal};
use quorate_streams::Task;

/// The users of the cluster, as this member knows them.
pub trait Users: Send + Sync {
    /// Returns the users and their rights, or `None` if they are unavailable, such as during shutdown.
    fn auth(&self) -> Option<Arc<Auth>>;

    /// Compares a password with that of a user in `auth`. Returns `None` if too many comparisons are waiting.
    fn is_password<'a>(&'a self, auth: &'a Auth, name: &'a str, password: &'a str) -> Task<'a, Option<bool>>;
}

/// What a caller wants to do with a topic, a consumer group or a transactional id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// Consume a topic. Requires read permission on the key `kafka/topic/NAME`.
    Consume,
    /// Produce to a topic, or create it. Requires write permission on the key `kafka/topic/NAME`.
    Produce,
    /// Change, trim or delete a topic. Requires write permission on the key `kafka/admin/NAME`.
    Manage,
    /// See that a topic exists, with its offsets and settings. Requires `Consume`, `Produce` or `Manage`.
    Describe,
    /// Do anything with a consumer group. Requires write permission on the key `kafka/group/NAME`.
    Group,
    /// Do anything with a transactional id. Requires write permission on the key `kafka/transaction/NAME`.
    Transaction,
}

impl Right {
    /// Returns true if the principal has this right for the topic, consumer group or transactional id `name`.
    pub fn is_granted(self, auth: &Auth, principal: &Principal, name: &str) -> bool {
        let Ok(access) = auth.access(principal) else { return false };
        let key = |folder: &str| KeyRange::single(format!("kafka/{folder}/{name}"));
        match self {
            _ if !auth.is_enabled() => true,
            Right::Consume => access.read(&key("topic")).is_ok(),
            Right::Produce => access.write(&key("topic")).is_ok(),
            Right::Manage => access.write(&key("admin")).is_ok(),
            Right::Group => access.write(&key("group")).is_ok(),
            Right::Transaction => access.write(&key("transaction")).is_ok(),
            Right::Describe => [Right::Consume, Right::Produce, Right::Manage]
                .into_iter()
                .any(|right| right.is_granted(auth, principal, name)),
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

    pub fn is_root(&self) -> bool {
        self.auth.as_ref().is_some_and(|auth| auth.check_root(&self.principal).is_ok())
    }

    pub fn has(&self, right: Right, name: &str) -> bool {
        self.auth.as_ref().is_some_and(|auth| right.is_granted(auth, &self.principal, name))
    }
}
