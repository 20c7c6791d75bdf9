//! Identifies callers.
//!
//! Users, roles and permissions are part of the replicated state (`quorate_kv::Auth`), which also checks a
//! caller's permissions. This crate has the parts that cannot be in the replicated state: password
//! comparison, tokens, and the user names in client certificates.
//!
//! | a caller with | is identified as |
//! |---|---|
//! | a token (metadata `token` or `authorization`) | the user who obtained it with a password |
//! | a verified client certificate | the user that its common name has in this keyspace, if any |
//! | neither | [`Principal::Anonymous`] |
//!
//! All keyspaces trust the same authorities, but each has its own names of users. So a common name is that of
//! a user of the cluster, unless it has the form `keyspace:KEYSPACE:USER`. Only the cluster's `root` is also
//! the `root` of every keyspace, whose data it can save and delete anyway.
//!
//! While authentication is off, identifying a caller costs one atomic load. A token takes precedence over a
//! certificate. This rule and the errors are the same as in etcd (`AuthInfoFromCtx`).
#![forbid(unsafe_code)]

mod admin_token;
mod passwords;
mod tokens;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use parking_lot::RwLock;
use quorate_api::ApiError;
use quorate_kv::{Auth, AuthChange, Outcome, Principal, ROOT};

pub use admin_token::AdminToken;
pub use passwords::Passwords;
use quorate_config::Config;
use quorate_group::GroupId;
use quorate_jwt::Jwt;
pub use tokens::{Moment, Tokens, new_token};

/// The credentials that a call carries.
#[derive(Clone, Copy, Debug, Default)]
pub struct Credentials<'a> {
    pub token: Option<&'a [u8]>,
    pub certificate_name: Option<&'a str>,
}

/// Returns the user that a certificate names among the own users of `keyspace`, or else among the cluster's.
fn certified_user<'a>(common_name: &'a str, keyspace: Option<&str>) -> Option<&'a str> {
    match common_name.strip_prefix("keyspace:") {
        Some(rest) => rest.strip_prefix(keyspace?)?.strip_prefix(':').filter(|user| !user.is_empty()),
        None => (keyspace.is_none() || common_name == ROOT).then_some(common_name),
    }
}

pub struct Authenticator {
    /// A copy of [`Auth::is_enabled`] that can be read without a lock.
    is_enabled: AtomicBool,
    /// Users and roles as last applied.
    auth: RwLock<Arc<Auth>>,
    pub tokens: Tokens,
    pub passwords: Passwords,
}

impl Authenticator {
    pub fn new(config: &Config, signer: Option<&Arc<Jwt>>, group: GroupId, auth: Arc<Auth>) -> Self {
        let tokens = match signer {
            Some(signer) => Tokens::signed(Arc::clone(signer), group, config.auth_token_ttl),
            None => Tokens::simple(config.auth_token_ttl),
        };
        let passwords = Passwords::new(config.bcrypt_cost);
        Authenticator { is_enabled: auth.is_enabled().into(), auth: RwLock::new(auth), tokens, passwords }
    }

    /// Returns true if callers must authenticate.
    pub fn is_enabled(&self) -> bool {
        self.is_enabled.load(Ordering::SeqCst)
    }

    /// Returns the users and roles as last applied here.
    pub fn auth(&self) -> Arc<Auth> {
        Arc::clone(&self.auth.read())
    }

    /// Identifies a caller by its token, or else by its certificate. The caller is anonymous if it has
    /// neither, or if authentication is off. `keyspace` is the name of this authenticator's keyspace, or
    /// `None` for the default one.
    ///
    /// # Errors
    /// Returns [`ApiError::InvalidAuthToken`] if the token is not valid.
    pub fn identify(
        &self,
        credentials: Credentials<'_>,
        keyspace: Option<&str>,
        now_ms: u64,
    ) -> Result<Principal, ApiError> {
        if !self.is_enabled() {
            return Ok(Principal::Anonymous);
        }
        let auth = self.auth();
        match (
            credentials.token,
            credentials.certificate_name.and_then(|name| certified_user(name, keyspace)),
        ) {
            (Some(token), _) => self.tokens.identify(token, &auth, now_ms).ok_or(ApiError::InvalidAuthToken),
            (None, Some(name)) => {
                let name = Bytes::copy_from_slice(name.as_bytes());
                Ok(Principal::User { name, revision: auth.revision() })
            }
            (None, None) => Ok(Principal::Anonymous),
        }
    }

    /// Returns the principal for the member's own requests. While authentication is off, this is the
    /// anonymous principal, so that members that run an earlier release can decode the requests.
    pub fn own_principal(&self) -> Principal {
        if self.is_enabled() { Principal::Node } else { Principal::Anonymous }
    }

    /// Updates the authenticator after `change` was applied. Returns true if a caller may have lost a right.
    pub fn follow(&self, change: &AuthChange, outcome: &Outcome, auth: &Arc<Auth>, at: Moment) -> bool {
        match (change, outcome) {
            (AuthChange::Authenticate { name, .. }, Outcome::Authenticated { token }) => {
                self.tokens.remember(token, name, auth.revision(), at);
                return false;
            }
            (AuthChange::LogOut { token }, _) if token.0.is_empty() => self.tokens.forget_all(),
            (AuthChange::LogOut { token }, _) => self.tokens.end(&token.0, at.now_ms),
            _ => self.replace(auth),
        }
        true
    }

    /// Replaces the cached users and roles with `auth`. Forgets all tokens if authentication is now off.
    pub fn replace(&self, auth: &Arc<Auth>) {
        *self.auth.write() = Arc::clone(auth);
        self.is_enabled.store(auth.is_enabled(), Ordering::SeqCst);
        if !auth.is_enabled() {
            self.tokens.forget_all();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_names_a_user_in_one_place() {
        for (name, users) in [
            ("app", [Some("app"), None, None]),
            ("root", [Some("root"); 3]),
            ("keyspace:t:root", [None, Some("root"), None]),
            ("keyspace:t2:a:b", [None, None, Some("a:b")]),
            ("keyspace:default:root", [None; 3]),
            ("keyspace:t:", [None; 3]),
        ] {
            assert_eq!([None, Some("t"), Some("t2")].map(|it| certified_user(name, it)), users, "{name}");
        }
    }
}
