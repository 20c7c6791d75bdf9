//! The rights of a *principal*: the user or member on whose behalf a request is made.
//!
//! The rules and the order of the checks are etcd's (`server/auth/store.go`,
//! `server/etcdserver/apply/apply_auth.go`), with one difference: a put within a transaction needs the same
//! rights as a put outside a transaction.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::sync::Arc;

use bytes::Bytes;

use super::{Auth, User};
use crate::Error;
use crate::application::{Application, LOGIN_PREFIX, Privilege, Resource};
use crate::command::{Command, DeleteRange, KeyRange, Op, Put, Txn};
use crate::span::{End, Span};

/// With a keyspace's name after it, the role that admits a user to the keyspace of an application.
const KEYSPACE_ROLE: &str = "keyspace/";

/// The identity on whose behalf a command is executed, or the state is read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Principal {
    /// An unauthenticated client.
    #[default]
    Anonymous,
    /// A member of the cluster. It may do everything.
    Node,
    User {
        /// The user's name in UTF-8. The user need not exist: it may have been deleted, or never created.
        name: Bytes,
        /// The value of `Auth::revision` when the user was authenticated.
        revision: u64,
    },
    /// A user of the default keyspace who calls another keyspace. Only the host can check this user's rights,
    /// because they are stored in another group. This crate treats the user as `Anonymous`. So the user is
    /// never mistaken for the called keyspace's own user of the same name.
    ClusterUser { name: Bytes, revision: u64 },
    /// An application with this privilege in the keyspace that it calls: see [`Auth::in_keyspace`]. Only the
    /// host's checks use it; it never enters a log.
    Application(Privilege),
}

/// The rights of a principal.
#[derive(Clone, Copy, Debug)]
pub struct Access<'a> {
    /// The user whose permissions apply; `None` allows all keys.
    user: Option<&'a User>,
    can_write: bool,
}

impl Access<'_> {
    const ALL: Access<'static> = Access { user: None, can_write: true };

    /// Checks that the range may be read.
    ///
    /// # Errors
    /// Returns [`Error::PermissionDenied`] if the range may not be read. The other checks of `Access` fail in
    /// the same way.
    pub fn read(&self, range: &KeyRange) -> Result<(), Error> {
        allow(self.user.is_none_or(|user| user.read.covers(Span::from(range))))
    }

    fn read_key(&self, key: &[u8]) -> Result<(), Error> {
        allow(self.user.is_none_or(|user| user.read.covers(Span { start: key, end: End::Single })))
    }

    pub fn write(&self, range: &KeyRange) -> Result<(), Error> {
        allow(self.can_write && self.user.is_none_or(|user| user.write.covers(Span::from(range))))
    }

    fn write_key(&self, key: &[u8]) -> Result<(), Error> {
        allow(
            self.can_write
                && self.user.is_none_or(|user| user.write.covers(Span { start: key, end: End::Single })),
        )
    }

    /// Checks that all these keys may be read.
    pub(crate) fn read_all(&self, keys: &BTreeSet<Box<[u8]>>) -> Result<(), Error> {
        allow(self.user.is_none_or(|user| user.read.contains_all(keys)))
    }

    /// Checks that all these keys may be written.
    pub(crate) fn write_all(&self, keys: &BTreeSet<Box<[u8]>>) -> Result<(), Error> {
        allow(self.can_write && self.user.is_none_or(|user| user.write.contains_all(keys)))
    }

    fn put(&self, put: &Put) -> Result<(), Error> {
        self.write_key(&put.key)?;
        if put.prev_kv { self.read_key(&put.key) } else { Ok(()) }
    }

    fn delete_range(&self, delete: &DeleteRange) -> Result<(), Error> {
        self.write(&delete.range)?;
        if delete.prev_kv { self.read(&delete.range) } else { Ok(()) }
    }

    /// Checks the permissions for both branches of a transaction, regardless of which would run.
    pub fn txn(&self, txn: &Txn) -> Result<(), Error> {
        txn.compare.iter().try_for_each(|compare| self.read(&compare.range))?;
        txn.success.iter().chain(&txn.failure).try_for_each(|op| match op {
            Op::Range(range) => self.read(&range.range),
            Op::Put(put) => self.put(put),
            Op::DeleteRange(delete) => self.delete_range(delete),
            Op::Txn(nested) => self.txn(nested),
            Op::Empty => Ok(()),
        })
    }
}

fn allow(is_allowed: bool) -> Result<(), Error> {
    if is_allowed { Ok(()) } else { Err(Error::PermissionDenied) }
}

impl Auth {
    /// Returns which keys a principal (the caller) may read and write.
    ///
    /// # Errors
    /// * Returns [`Error::UserNameEmpty`] if the client is not authenticated.
    /// * Returns [`Error::AuthRevisionOld`] if users or roles have changed since the user was authenticated.
    /// * Returns [`Error::PermissionDenied`] if the user does not exist.
    pub fn access(&self, principal: &Principal) -> Result<Access<'_>, Error> {
        match principal {
            _ if !self.enabled => Ok(Access::ALL),
            Principal::Node => Ok(Access::ALL),
            Principal::Application(privilege) => {
                Ok(Access { user: None, can_write: *privilege >= Privilege::Write })
            }
            Principal::Anonymous | Principal::ClusterUser { .. } => Err(Error::UserNameEmpty),
            Principal::User { revision, .. } if *revision < self.revision => Err(Error::AuthRevisionOld),
            Principal::User { name, .. } => {
                let user = self.user_named(name).ok_or(Error::PermissionDenied)?;
                Ok(Access { user: (!user.is_root()).then_some(user), can_write: true })
            }
        }
    }

    /// Checks that a principal is not anonymous while authentication is on.
    ///
    /// # Errors
    /// Returns [`Error::UserNameEmpty`] if authentication is on and the principal is anonymous or a
    /// `ClusterUser` (a user of the default keyspace, whom this keyspace does not know). Returns
    /// [`Error::PermissionDenied`] for the login of an application, which has no rights in the default
    /// keyspace.
    pub fn check_known(&self, principal: &Principal) -> Result<(), Error> {
        match principal {
            Principal::Anonymous | Principal::ClusterUser { .. } if self.enabled => Err(Error::UserNameEmpty),
            _ => allow(!self.is_application(principal)),
        }
    }

    /// Checks that a principal may administer the cluster. Unlike [`Auth::access`], it accepts a user even if
    /// users or roles have changed since that user was authenticated.
    ///
    /// # Errors
    /// * Returns [`Error::UserNameEmpty`] if the client is not authenticated.
    /// * Returns [`Error::UserNotFound`] if the user does not exist.
    /// * Returns [`Error::AuthRevisionOld`] if the user's password has changed since the user was
    ///   authenticated.
    /// * Returns [`Error::PermissionDenied`] if the user does not have the role `root`.
    pub fn check_root(&self, principal: &Principal) -> Result<(), Error> {
        match principal {
            _ if !self.enabled => Ok(()),
            Principal::Node => Ok(()),
            Principal::Application(_) => Err(Error::PermissionDenied),
            Principal::Anonymous | Principal::ClusterUser { .. } => Err(Error::UserNameEmpty),
            Principal::User { name, revision } => {
                let user = self.user_named(name).ok_or(Error::UserNotFound)?;
                if *revision < user.password_revision {
                    return Err(Error::AuthRevisionOld);
                }
                allow(user.is_root())
            }
        }
    }

    /// Checks the permissions that a command needs. Permissions for the keys attached to a lease are not
    /// checked here, because `Auth` does not know these keys.
    ///
    /// # Errors
    /// Fails if a permission is missing, or if [`Auth::access`] or [`Auth::check_root`] fails.
    pub fn check_command(&self, principal: &Principal, command: &Command) -> Result<(), Error> {
        if !self.enabled {
            return Ok(());
        }
        match command {
            Command::Put(put) => self.access(principal)?.put(put),
            Command::DeleteRange(delete) => self.access(principal)?.delete_range(delete),
            Command::Txn(txn) => self.access(principal)?.txn(txn),
            Command::LeaseGrant { .. } | Command::LeaseRevoke { .. } => self.check_writer(principal),
            Command::Compact { .. } => self.check_owner(principal),
            Command::SkipRevisions { .. } => self.check_root(principal),
            Command::Member(_)
            | Command::Alarm(_)
            | Command::Downgrade(_)
            | Command::Keyspace(_)
            | Command::Load(_) => self.check_root(principal),
            Command::Auth(change) if change.is_for_all() => Ok(()),
            Command::Auth(_) => self.check_root(principal),
            // No client can send these commands.
            Command::Publish(_) | Command::Level(_) | Command::Events(_) => Ok(()),
        }
    }

    /// Like [`check_known`](Self::check_known), and refuses an application that may only read.
    pub(crate) fn check_writer(&self, principal: &Principal) -> Result<(), Error> {
        self.check_known(principal)?;
        allow(*principal != Principal::Application(Privilege::Read))
    }

    /// Checks that a principal may compact the keyspace.
    ///
    /// # Errors
    /// Fails as [`check_root`](Self::check_root) does, except for an application that administers the
    /// keyspace.
    pub fn check_owner(&self, principal: &Principal) -> Result<(), Error> {
        if *principal == Principal::Application(Privilege::Admin) {
            Ok(())
        } else {
            self.check_root(principal)
        }
    }

    /// Returns the application whose login the principal is.
    pub fn application_of(&self, principal: &Principal) -> Option<&Arc<Application>> {
        let Principal::User { name, .. } = principal else { return None };
        self.applications.by_login(str::from_utf8(name).ok()?)
    }

    /// Returns the principal as whom a user of the cluster acts in a keyspace other than the default one.
    ///
    /// # Errors
    /// Returns [`Error::PermissionDenied`] for an application without a right to the keyspace. A login that
    /// has been revoked gets the same error, although its token may still be well signed. So does a user in
    /// the keyspace of an application, without the role `root` or `keyspace/NAME`.
    pub fn in_keyspace(&self, principal: Principal, keyspace: &str) -> Result<Principal, Error> {
        let Some(application) = self.application_of(&principal) else {
            return allow(!self.is_application(&principal) && self.is_admitted(&principal, keyspace))
                .map(|()| principal);
        };
        let privilege = application.privilege(Resource::Keyspace, keyspace);
        privilege.map(Principal::Application).ok_or(Error::PermissionDenied)
    }

    /// A role's keys were not granted for the keyspace of an application, which may not have existed then.
    fn is_admitted(&self, principal: &Principal, keyspace: &str) -> bool {
        let Principal::User { name, .. } = principal else { return true };
        let names_it = |role: &Arc<str>| role.strip_prefix(KEYSPACE_ROLE) == Some(keyspace);
        self.applications.named(keyspace).is_none()
            || self.user_named(name).is_some_and(|user| user.is_root() || user.roles.iter().any(names_it))
    }

    /// Returns the principal with the rights that it has now. That is for a stream, which outlives its token.
    ///
    /// # Errors
    /// Fails if the user has been deleted, or has got another password, since it was authenticated.
    pub fn renew(&self, principal: &Principal) -> Result<Principal, Error> {
        let Principal::User { name, revision } = principal else { return Ok(principal.clone()) };
        if *revision < self.user_named(name).ok_or(Error::PermissionDenied)?.password_revision {
            return Err(Error::AuthRevisionOld);
        }
        Ok(Principal::User { name: name.clone(), revision: self.revision })
    }

    /// Returns true if the principal is the login of an application, or may have been one.
    fn is_application(&self, principal: &Principal) -> bool {
        let Principal::User { name, .. } = principal else { return false };
        let is_revoked = || name.starts_with(LOGIN_PREFIX.as_bytes()) && self.user_named(name).is_none();
        !self.applications.is_empty() && (self.application_of(principal).is_some() || is_revoked())
    }

    pub(super) fn user_named(&self, name: &[u8]) -> Option<&User> {
        self.user(str::from_utf8(name).ok()?)
    }
}
