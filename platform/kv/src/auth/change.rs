//! The commands that change users and roles.
//!
//! The checks and their order are etcd's (`server/auth/store.go` of release 3.7). Each successful
//! change raises the auth revision, except for turning authentication on, for adding verifiers, and for
//! granting a role that the user has already.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Auth, Permission, ROOT, Secret, User, copy};
use crate::Error;
use crate::application::ApplicationChange;
use crate::command::KeyRange;
use crate::outcome::Outcome;
use crate::span::Span;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthChange {
    /// Turns authentication on, so that permissions are checked.
    Enable,
    Disable,
    UserAdd {
        name: String,
        /// The password's hash; `None` for a user who cannot authenticate by a password.
        password: Option<Secret>,
    },
    UserDelete {
        name: String,
    },
    UserChangePassword {
        name: String,
        /// The hash of the new password.
        password: Secret,
    },
    UserGrantRole {
        user: String,
        role: String,
    },
    UserRevokeRole {
        user: String,
        role: String,
    },
    RoleAdd {
        name: String,
    },
    RoleDelete {
        name: String,
    },
    /// Grants a permission to a role. It replaces any permission of that role on the same range.
    RoleGrantPermission {
        role: String,
        permission: Permission,
    },
    RoleRevokePermission {
        role: String,
        range: KeyRange,
    },
    /// Issues a token. The host has verified the password before it proposes this command. All members learn
    /// the token from this command.
    Authenticate {
        name: String,
        /// The random part of the token; the index of the log entry is appended to it.
        token: Secret,
        /// The auth revision at which the host verified the client's password.
        revision: u64,
    },
    /// Makes all members forget a token, or every token if it is empty. Requires level 8.
    LogOut {
        token: Secret,
    },
    /// Requires level 7.
    Application(ApplicationChange),
    /// Adds SCRAM verifiers to a password, provided that its hash is still the one in `password`. Logins and
    /// tokens stay valid. Requires level 7.
    UserAddVerifiers {
        name: String,
        password: Secret,
    },
    /// Makes all these changes of users and roles or none, provided that the auth revision is still
    /// `revision`. Batches cannot be nested. Below level 8, only a batch can grant an ACL. Requires level 7.
    Batch {
        revision: u64,
        changes: Vec<AuthChange>,
    },
}

impl AuthChange {
    pub(crate) fn needs_level_7(&self) -> bool {
        match self {
            AuthChange::Application(_) | AuthChange::UserAddVerifiers { .. } | AuthChange::Batch { .. } => {
                true
            }
            AuthChange::UserAdd { password: Some(password), .. }
            | AuthChange::UserChangePassword { password, .. } => !password.verifiers().is_empty(),
            _ => false,
        }
    }

    pub(crate) fn grants_acl(&self) -> bool {
        matches!(self, AuthChange::RoleGrantPermission { permission, .. } if permission.range.is_acl())
    }

    /// Returns true if anyone may send this command, without any permission.
    pub fn is_for_all(&self) -> bool {
        matches!(self, AuthChange::Authenticate { .. } | AuthChange::LogOut { .. })
    }
}

impl Auth {
    /// Applies a change to the users or roles.
    ///
    /// # Errors
    /// Fails if the change is refused, in which case nothing has changed.
    pub(crate) fn change(&mut self, change: &AuthChange) -> Result<(), Error> {
        match change {
            AuthChange::Enable => return self.enable(),
            AuthChange::Disable if !self.enabled => return Ok(()),
            AuthChange::Disable => self.enabled = false,
            AuthChange::UserAdd { name, password } => self.add_user(name, password.as_ref())?,
            AuthChange::UserDelete { name } => self.delete_user(name)?,
            AuthChange::UserChangePassword { name, password } => self.change_password(name, password)?,
            AuthChange::UserGrantRole { user, role } => {
                if !self.grant_role(user, role)? {
                    return Ok(());
                }
            }
            AuthChange::UserRevokeRole { user, role } => self.revoke_role(user, role)?,
            AuthChange::RoleAdd { name } => self.add_role(name)?,
            AuthChange::RoleDelete { name } => self.delete_role(name)?,
            AuthChange::RoleGrantPermission { role, permission } => {
                self.grant_permission(role, permission)?
            }
            AuthChange::RoleRevokePermission { role, range } => self.revoke_permission(role, range)?,
            // `Auth::authenticate` handles this command. The command changes no state.
            AuthChange::Authenticate { .. } => return Ok(()),
            // Only the host knows tokens.
            AuthChange::LogOut { .. } => return Ok(()),
            // The state handles this command, which also changes the directory.
            AuthChange::Application(_) => return Ok(()),
            AuthChange::UserAddVerifiers { name, password } => return self.add_verifiers(name, password),
            AuthChange::Batch { revision, changes } => return self.change_all(*revision, changes),
        }
        self.revision += 1;
        Ok(())
    }

    /// Returns the token for a login. `index` is the log index of the login command.
    ///
    /// # Errors
    /// Returns [`Error::AuthRevisionOld`] if the password has changed since `revision`, the auth revision at
    /// which the host verified it. Also fails if authentication is off, or if the user cannot log in with a
    /// password.
    pub(crate) fn authenticate(
        &self,
        name: &str,
        token: &Secret,
        revision: u64,
        index: u64,
    ) -> Result<Outcome, Error> {
        if !self.enabled {
            return Err(Error::AuthNotEnabled);
        }
        let user = self.user(name).filter(|user| user.password.is_some()).ok_or(Error::AuthFailed)?;
        if revision < user.password_revision {
            return Err(Error::AuthRevisionOld);
        }
        let mut whole = token.0.to_vec();
        whole.extend_from_slice(format!(".{index}").as_bytes());
        Ok(Outcome::Authenticated { token: Secret(whole.into()) })
    }

    fn change_all(&mut self, revision: u64, changes: &[AuthChange]) -> Result<(), Error> {
        if revision != self.revision {
            return Err(Error::AuthRevisionOld);
        }
        let mut changed = self.clone();
        for change in changes {
            match change {
                // These concern more than users and roles.
                AuthChange::Disable
                | AuthChange::Authenticate { .. }
                | AuthChange::LogOut { .. }
                | AuthChange::Application(_) => {
                    return Err(Error::InvalidAuthManagement);
                }
                AuthChange::RoleGrantPermission { role, permission } if permission.range.is_acl() => {
                    changed.insert_permission(role, permission)?;
                    changed.revision += 1;
                }
                _ => changed.change(change)?,
            }
        }
        *self = changed;
        Ok(())
    }

    fn enable(&mut self) -> Result<(), Error> {
        if !self.enabled {
            let root = self.user(ROOT).ok_or(Error::RootUserMissing)?;
            if !root.is_root() {
                return Err(Error::RootRoleMissing);
            }
            self.enabled = true;
        }
        Ok(())
    }

    fn user_mut(&mut self, name: &str) -> Result<&mut User, Error> {
        self.users.get_mut(name).map(Arc::make_mut).ok_or(Error::UserNotFound)
    }

    pub(super) fn role_mut(&mut self, name: &str) -> Result<&mut Vec<Permission>, Error> {
        self.roles.get_mut(name).map(Arc::make_mut).ok_or(Error::RoleNotFound)
    }

    fn add_user(&mut self, name: &str, password: Option<&Secret>) -> Result<(), Error> {
        if name.is_empty() {
            return Err(Error::UserNameEmpty);
        }
        if self.user(name).is_some() {
            return Err(Error::UserExists);
        }
        let user = User::new(password.map(Secret::copy), self.revision + 1, BTreeSet::new());
        self.users.insert(name.into(), Arc::new(user));
        Ok(())
    }

    fn delete_user(&mut self, name: &str) -> Result<(), Error> {
        if self.enabled && name == ROOT {
            return Err(Error::InvalidAuthManagement);
        }
        self.users.remove(name).map(drop).ok_or(Error::UserNotFound)
    }

    /// Changes a user's password. A user who was created without a password remains without one.
    fn change_password(&mut self, name: &str, password: &Secret) -> Result<(), Error> {
        let revision = self.revision + 1;
        let user = self.user_mut(name)?;
        if let Some(before) = &mut user.password {
            *before = password.copy();
        }
        user.password_revision = revision;
        Ok(())
    }

    /// Grants a role to a user. Returns false if the user has the role already.
    fn grant_role(&mut self, user: &str, role: &str) -> Result<bool, Error> {
        if !self.users.contains_key(user) {
            return Err(Error::UserNotFound);
        }
        if role != ROOT && !self.roles.contains_key(role) {
            return Err(Error::RoleNotFound);
        }
        let is_new = self.user_mut(user)?.roles.insert(role.into());
        if is_new {
            self.refresh_key_sets(|other, _| other == user);
        }
        Ok(is_new)
    }

    fn revoke_role(&mut self, name: &str, role: &str) -> Result<(), Error> {
        if self.enabled && name == ROOT && role == ROOT {
            return Err(Error::InvalidAuthManagement);
        }
        let user = self.users.get(name).ok_or(Error::UserNotFound)?;
        if !user.roles.contains(role) {
            return Err(Error::RoleNotGranted);
        }
        self.user_mut(name)?.roles.remove(role);
        self.refresh_key_sets(|other, _| other == name);
        Ok(())
    }

    fn add_role(&mut self, name: &str) -> Result<(), Error> {
        if name.is_empty() {
            return Err(Error::RoleNameEmpty);
        }
        if self.roles.contains_key(name) {
            return Err(Error::RoleExists);
        }
        self.roles.insert(name.into(), Arc::default());
        Ok(())
    }

    /// Deletes a role and revokes it from every user who has it. The role `root` can be deleted only while
    /// authentication is off, and is then revoked like any other.
    fn delete_role(&mut self, name: &str) -> Result<(), Error> {
        if self.enabled && name == ROOT {
            return Err(Error::InvalidAuthManagement);
        }
        self.roles.remove(name).ok_or(Error::RoleNotFound)?;
        for user in self.users.values_mut().filter(|user| user.roles.contains(name)) {
            Arc::make_mut(user).roles.remove(name);
        }
        self.refresh_key_sets(|_, _| true);
        Ok(())
    }

    pub(super) fn grant_permission(&mut self, role: &str, permission: &Permission) -> Result<(), Error> {
        let range = &permission.range;
        if range.key.is_empty() || Span::from(range).is_empty() {
            return Err(Error::InvalidAuthManagement);
        }
        self.insert_permission(role, permission)?;
        self.refresh_key_sets(|_, user| user.roles.contains(role));
        Ok(())
    }

    pub(super) fn insert_permission(&mut self, role: &str, permission: &Permission) -> Result<(), Error> {
        let range = &permission.range;
        let permissions = self.role_mut(role)?;
        match permissions.binary_search_by(|granted| granted.range.cmp(range)) {
            Ok(at) => permissions[at].kind = permission.kind,
            Err(at) => {
                let range = KeyRange { key: copy(&range.key), end: copy(&range.end) };
                permissions.insert(at, Permission { kind: permission.kind, range });
            }
        }
        Ok(())
    }

    fn revoke_permission(&mut self, role: &str, range: &KeyRange) -> Result<(), Error> {
        let permissions = self.roles.get(role).ok_or(Error::RoleNotFound)?;
        let at = permissions.binary_search_by(|granted| granted.range.cmp(range));
        let at = at.map_err(|_| Error::PermissionNotGranted)?;
        self.role_mut(role)?.remove(at);
        self.refresh_key_sets(|_, user| user.roles.contains(role));
        Ok(())
    }
}
