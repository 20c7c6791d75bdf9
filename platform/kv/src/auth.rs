//! Users, roles and permissions (`docs/etcd/reference.md`, Users and roles).
//!
//! [`Auth`] is part of the replicated state. Commands change it ([`AuthChange`]), and the permissions of each
//! command's [`Principal`] are checked when the command is applied. So the revocation of a permission takes
//! effect at the same log entry on every member. The state stores password hashes but never compares them:
//! the host compares passwords and keeps the tokens.
//!
//! | file | subject |
//! |---|---|
//! | `auth/change.rs` | the commands |
//! | `auth/access.rs` | what a principal may do |
//! | `auth/acl.rs` | the permissions that count for Kafka alone |
//! | `auth/key_set.rs` | the keys that several permissions cover together |
//! | `auth/verifiers.rs` | the SCRAM verifiers of passwords |
//!
//! Invariants:
//! 1. While authentication is on, the user `root` exists and has the role `root`.
//! 2. Every role of a user exists. The exception is the role `root`, which allows everything and
//!    need not be created.
//! 3. A user's cached sets of readable and writable keys are exactly those that its roles grant.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use crate::application::Applications;
use crate::command::KeyRange;

mod access;
mod acl;
mod change;
mod key_set;
mod verifiers;

pub use access::{Access, Principal};
pub use change::AuthChange;

use key_set::KeySet;

/// The name of both a user and a role. The user must exist before authentication is turned on, and the role
/// allows everything.
pub const ROOT: &str = "root";

/// Bytes that must not appear in logs: a password's hash, or a token.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(pub Bytes);

/// Copies bytes for storing, because a slice would keep the whole buffer of its command alive.
fn copy(bytes: &Bytes) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

impl Secret {
    /// As in Unix, this is the hash of no password. Unlike a missing password, it can be replaced.
    pub const LOCKED: Secret = Secret(Bytes::from_static(b"!"));

    pub(crate) fn copy(&self) -> Secret {
        Secret(copy(&self.0))
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PermissionKind {
    #[default]
    Read,
    Write,
    ReadWrite,
}

impl PermissionKind {
    fn has_read(self) -> bool {
        self != PermissionKind::Write
    }

    fn has_write(self) -> bool {
        self != PermissionKind::Read
    }
}

/// The right to read or write a range of keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Permission {
    pub kind: PermissionKind,
    pub range: KeyRange,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    /// The hash of the password. `None` for a user without a password, who is identified by a certificate.
    pub password: Option<Secret>,
    /// The value of `Auth::revision` at which the password was set.
    pub password_revision: u64,
    pub roles: BTreeSet<Arc<str>>,
    read: KeySet,
    write: KeySet,
}

impl User {
    /// Creates a user. Its sets of readable and writable keys stay empty until [`Auth`] derives
    /// them from its roles.
    pub fn new(password: Option<Secret>, password_revision: u64, roles: BTreeSet<Arc<str>>) -> Self {
        User { password, password_revision, roles, ..User::default() }
    }

    /// Returns true if the user has the role `root`, which allows everything.
    pub fn is_root(&self) -> bool {
        self.roles.contains(ROOT)
    }
}

/// All users, roles and applications.
#[derive(Clone, PartialEq, Eq)]
pub struct Auth {
    enabled: bool,
    revision: u64,
    users: BTreeMap<Arc<str>, Arc<User>>,
    /// Each role's permissions, sorted by key range. No range occurs twice in a role.
    roles: BTreeMap<Arc<str>, Arc<Vec<Permission>>>,
    applications: Arc<Applications>,
}

/// Omits the field of level 7 while it is not in use, as [`Directory`](crate::Directory) does.
impl fmt::Debug for Auth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = f.debug_struct("Auth");
        out.field("enabled", &self.enabled).field("revision", &self.revision);
        out.field("users", &self.users).field("roles", &self.roles);
        if !self.applications.is_empty() {
            out.field("applications", &self.applications);
        }
        out.finish()
    }
}

impl Default for Auth {
    fn default() -> Self {
        Auth {
            enabled: false,
            revision: 1,
            users: BTreeMap::new(),
            roles: BTreeMap::new(),
            applications: Arc::default(),
        }
    }
}

impl Auth {
    /// Builds the users and roles from their stored form. Returns `None` if they violate an invariant.
    pub fn from_parts(
        enabled: bool,
        revision: u64,
        users: BTreeMap<Arc<str>, User>,
        roles: BTreeMap<Arc<str>, Vec<Permission>>,
    ) -> Option<Self> {
        let ascend = |role: &Vec<Permission>| role.windows(2).all(|pair| pair[0].range < pair[1].range);
        let exists = |role: &Arc<str>| **role == *ROOT || roles.contains_key(role);
        let is_sound = roles.values().all(ascend)
            && users.values().flat_map(|user| &user.roles).all(exists)
            && (!enabled || users.get(ROOT).is_some_and(User::is_root));
        if !is_sound {
            return None;
        }
        let roles = roles.into_iter().map(|(name, role)| (name, Arc::new(role))).collect();
        let users = users.into_iter().map(|(name, user)| (name, Arc::new(user))).collect();
        let mut auth = Auth { enabled, revision, users, roles, applications: Arc::default() };
        auth.refresh_key_sets(|_, _| true);
        Some(auth)
    }

    /// Returns true if permissions are checked.
    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Returns the auth revision. It starts at 1 and grows with every change of users, roles and permissions.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns all users, ordered by name.
    pub fn users(&self) -> impl ExactSizeIterator<Item = (&str, &User)> {
        self.users.iter().map(|(name, user)| (&**name, &**user))
    }

    /// Returns a user, or the login of an application.
    pub fn user(&self, name: &str) -> Option<&User> {
        self.applications.user(name).or_else(|| self.users.get(name).map(|user| &**user))
    }

    pub fn applications(&self) -> &Arc<Applications> {
        &self.applications
    }

    /// Replaces the applications. The auth revision stays, so that no other client's token becomes invalid.
    pub fn set_applications(&mut self, applications: Applications) {
        self.applications = Arc::new(applications);
    }

    /// Returns true if there are no roles, and no users but `root`, as after `quorate init`.
    pub(crate) fn has_only_root(&self) -> bool {
        self.enabled && self.users.len() == 1 && self.roles.is_empty()
    }

    /// Returns the users and roles after those of a snapshot have been loaded. If `keeps_root`,
    /// authentication stays as it is, and so does `root`: a restore must neither open the cluster nor lock
    /// its operator out.
    pub(crate) fn after_load(&self, loaded: &Auth, keeps_root: bool) -> Auth {
        let mut auth = Auth { applications: Arc::clone(&self.applications), ..loaded.clone() };
        if let Some(root) = self.users.get(ROOT).filter(|_| keeps_root && self.enabled) {
            auth.users.insert(ROOT.into(), Arc::clone(root));
            auth.enabled = true;
            auth.revision = auth.revision.max(self.revision);
            auth.refresh_key_sets(|name, _| name == ROOT);
        }
        auth
    }

    /// Returns all roles with their permissions, ordered by name.
    pub fn roles(&self) -> impl ExactSizeIterator<Item = (&str, &[Permission])> {
        self.roles.iter().map(|(name, role)| (&**name, &role[..]))
    }

    /// Returns a role's permissions.
    pub fn role(&self, name: &str) -> Option<&[Permission]> {
        self.roles.get(name).map(|role| &role[..])
    }

    /// Recomputes the keys that the affected users may read and write.
    fn refresh_key_sets(&mut self, is_affected: impl Fn(&str, &User) -> bool) {
        for (_, user) in self.users.iter_mut().filter(|(name, user)| is_affected(name, user)) {
            let granted = || {
                let roles = user.roles.iter().filter_map(|role| self.roles.get(role));
                roles.flat_map(|role| role.iter()).filter(|it| !it.range.is_acl())
            };
            let read = KeySet::of(granted().filter(|granted| granted.kind.has_read()));
            let write = KeySet::of(granted().filter(|granted| granted.kind.has_write()));
            let user = Arc::make_mut(user);
            (user.read, user.write) = (read, write);
        }
    }
}
