//! ACLs: permissions that count for Kafka alone, from level 7 on.
//!
//! The key of an ACL's range is a name or a prefix below `kafka/`. Its end is a marker that tells which, and
//! that sorts before the key. So the range is empty and covers no key, even after a snapshot is restored into
//! etcd. Only an [`AuthChange::Batch`](super::AuthChange::Batch) can grant such a range, so no permission of
//! an earlier release changes its meaning.

use alloc::sync::Arc;

use bytes::Bytes;

use super::{Auth, Permission, PermissionKind, Principal};
use crate::command::KeyRange;

const FOLDER: &[u8] = b"kafka/";
const LITERAL: &[u8] = b"acl:literal";
const PREFIXED: &[u8] = b"acl:prefixed";

impl KeyRange {
    /// Returns the range of an ACL. `key` must begin with `kafka/`.
    pub fn acl(key: Bytes, is_prefixed: bool) -> KeyRange {
        KeyRange { key, end: Bytes::from_static(if is_prefixed { PREFIXED } else { LITERAL }) }
    }

    pub fn is_acl(&self) -> bool {
        self.key.starts_with(FOLDER) && (self.end == LITERAL || self.end == PREFIXED)
    }
}

/// Searches a role's sorted permissions backwards, and skips those whose keys cannot be prefixes of `key`.
fn allows(mut permissions: &[Permission], wanted: PermissionKind, key: &[u8]) -> bool {
    let mut stem = key;
    loop {
        let candidates = &permissions[..permissions.partition_point(|it| it.range.key[..] <= *stem)];
        let Some((Permission { kind, range }, before)) = candidates.split_last() else { return false };
        let is_match = if range.end == PREFIXED { key.starts_with(&range.key) } else { range.key == key };
        if is_match && range.is_acl() && [wanted, PermissionKind::ReadWrite].contains(kind) {
            return true;
        }
        stem = &stem[..stem.iter().zip(&range.key[..]).take_while(|(a, b)| a == b).count()];
        permissions = before;
    }
}

impl Auth {
    /// Returns true if one of a user's roles has an ACL of this kind for `key`. The caller must have checked
    /// the principal with [`Auth::access`].
    pub fn has_acl(&self, principal: &Principal, kind: PermissionKind, key: &[u8]) -> bool {
        let Principal::User { name, .. } = principal else { return false };
        let roles = self.user_named(name).into_iter().flat_map(|user| &user.roles);
        roles.filter_map(|role| self.role(role)).any(|permissions| allows(permissions, kind, key))
    }

    pub fn remove_acls(&mut self) {
        for permissions in self.roles.values_mut().map(Arc::make_mut) {
            permissions.retain(|it| !it.range.is_acl());
        }
    }
}
