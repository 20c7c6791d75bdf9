//! Decides whether a keyspace checks its callers against its own users, the cluster's users, or none.
//!
//! | keyspace's authentication | cluster's authentication | the keyspace | callers are checked |
//! |---|---|---|---|
//! | on | | has its own users | against the keyspace's own state, when a command is applied |
//! | off | on, unless an operator has opened the keyspaces | is *closed* | by this member, against the default keyspace's state |
//! | off | otherwise | is *open* | not at all |
//!
//! A keyspace and the default keyspace have separate logs, so the replicas of a closed keyspace could not
//! agree on the cluster's users at the moment that they apply a command. The member that receives a request
//! therefore checks it against the users in its local replica of the default keyspace. It does not confirm
//! that this replica is current, because a keyspace must keep serving while the default keyspace has no
//! majority.
//!
//! Rights are checked at every use, not just when a call begins, since a keyspace can become closed while the
//! call is running.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_api::ApiError;
use quorate_kv::{Auth, Error, Principal};
use quorate_node::replica::ticks;
use quorate_snapshot::Protection;

use super::KeyspaceReplica;
use super::authenticator::{Credentials, Moment};

/// The users against which a keyspace currently checks its callers: none, its own, or the cluster's.
pub enum Users<'k> {
    None,
    Own(Arc<Auth>),
    Cluster(ClusterUsers<'k>),
}

/// The users and applications of the cluster, as callers of a closed keyspace.
pub struct ClusterUsers<'k> {
    pub auth: Arc<Auth>,
    keyspace: &'k str,
}

impl std::ops::Deref for ClusterUsers<'_> {
    type Target = Arc<Auth>;

    fn deref(&self) -> &Arc<Auth> {
        &self.auth
    }
}

impl ClusterUsers<'_> {
    /// Returns the principal whose rights in `auth` are those of a caller in the keyspace.
    pub fn resolve(&self, principal: &Principal) -> Result<Principal, ApiError> {
        Ok(self.auth.in_keyspace(in_default_keyspace(principal)?, self.keyspace)?)
    }
}

impl Users<'_> {
    /// Runs a check of a principal's rights against these users.
    ///
    /// # Errors
    /// Fails if the principal does not pass the check.
    pub fn check(
        &self,
        principal: &Principal,
        check: impl FnOnce(&Auth, &Principal) -> Result<(), Error>,
    ) -> Result<(), ApiError> {
        match self {
            Users::None => Ok(()),
            Users::Own(auth) => Ok(check(auth, principal)?),
            Users::Cluster(users) => Ok(check(&users.auth, &users.resolve(principal)?)?),
        }
    }
}

/// Converts the principal of a caller in a closed keyspace to the same user's principal in the default
/// keyspace.
///
/// # Errors
/// Fails if the caller was identified as one of the keyspace's own users. Such an identity is outdated: the
/// keyspace is now closed, so its own authentication has been turned off.
pub fn in_default_keyspace(principal: &Principal) -> Result<Principal, ApiError> {
    match principal.clone() {
        Principal::ClusterUser { name, revision } => Ok(Principal::User { name, revision }),
        Principal::User { .. } => Err(ApiError::InvalidAuthToken),
        other => Ok(other),
    }
}

/// Reads the clock by which tokens expire. It goes on while the machine is suspended.
pub fn token_clock_ms() -> u64 {
    ticks::now().as_millis() as u64
}

impl KeyspaceReplica {
    /// Reads the clocks for tokens. Their date is the cluster's time, if this member knows it.
    pub fn moment(&self) -> Moment {
        let time = self.cluster.volumes().and_then(|access| access.volumes.time());
        let unix_ms = time.map_or_else(ticks::wall_us, |time| time.stamp_us) / 1000;
        Moment { now_ms: token_clock_ms(), unix_ms, has_caught_up: self.replica.has_caught_up() }
    }

    /// Returns true if, as far as this member knows, keyspaces without users of their own are closed: they
    /// require the cluster's users.
    pub fn is_cluster_closed(&self) -> bool {
        self.default_keyspace().map_or(self, |default| default).is_closing.load(Ordering::SeqCst)
    }

    /// If this keyspace is closed, returns the default keyspace, against whose users it checks its callers.
    pub fn closed_by(&self) -> Option<&Arc<KeyspaceReplica>> {
        self.default_keyspace().filter(|_| self.is_cluster_closed() && !self.authenticator.is_enabled())
    }

    pub fn protection(&self) -> Protection {
        match self.default_keyspace().filter(|_| self.is_cluster_closed()).zip(self.name()) {
            Some((by, name)) if by.authenticator.auth().applications().named(name).is_some() => {
                Protection::Application
            }
            Some(_) => Protection::Closed,
            None => Protection::Open,
        }
    }

    /// Returns the keyspace that issues the tokens for this one: the default one if this one is closed.
    pub fn issuer(&self) -> &KeyspaceReplica {
        self.closed_by().map_or(self, |default| default)
    }

    fn users_of(&self, default: &KeyspaceReplica) -> Users<'_> {
        Users::Cluster(ClusterUsers {
            auth: default.authenticator.auth(),
            keyspace: self.name().unwrap_or_default(),
        })
    }

    pub fn users(&self) -> Users<'_> {
        let own = self.authenticator.is_enabled().then(|| self.authenticator.auth());
        match (own.filter(|auth| auth.is_enabled()), self.default_keyspace()) {
            (Some(auth), _) => Users::Own(auth),
            (None, Some(default)) if self.is_cluster_closed() => self.users_of(default),
            (None, _) => Users::None,
        }
    }

    /// Like [`Users::check`], but only in a closed keyspace. In the trash it always fails.
    ///
    /// # Errors
    /// Fails if the keyspace is closed and the principal does not pass the check.
    pub fn check_if_closed(
        &self,
        principal: &Principal,
        check: impl FnOnce(&Auth, &Principal) -> Result<(), Error>,
    ) -> Result<(), ApiError> {
        match self.closed_by() {
            _ if self.is_trashed() => Err(ApiError::KeyspaceNotFound),
            Some(default) => self.users_of(default).check(principal, check),
            None => Ok(()),
        }
    }

    /// Admits a read that no leader confirms. A member that is cut off may have missed the withdrawal
    /// of the caller's right, even if that is the role `root`.
    pub fn check_stale_read(&self) -> Result<(), ApiError> {
        let issuer = self.issuer();
        let is_cut_off = || !self.replica.is_in_contact() && !issuer.replica.is_in_contact();
        if issuer.authenticator.is_enabled() && is_cut_off() { Err(ApiError::NoLeader) } else { Ok(()) }
    }

    /// Identifies a caller. `credentials` is not called if the keyspace requires no authentication.
    ///
    /// # Errors
    /// Returns [`ApiError::InvalidAuthToken`] if the caller's token is not valid.
    pub fn identify<'c>(&self, credentials: impl FnOnce() -> Credentials<'c>) -> Result<Principal, ApiError> {
        match self.closed_by() {
            _ if self.is_trashed() => Err(ApiError::KeyspaceNotFound),
            Some(default) => {
                Ok(match default.authenticator.identify(credentials(), None, token_clock_ms())? {
                    Principal::User { name, revision } => Principal::ClusterUser { name, revision },
                    other => other,
                })
            }
            None if self.authenticator.is_enabled() => {
                self.authenticator.identify(credentials(), self.name(), token_clock_ms())
            }
            None => Ok(Principal::Anonymous),
        }
    }
}
