//! ACLs: a role's rights to Kafka's topics, consumer groups and transactional ids.
//!
//! The key of an ACL's range is a name or a prefix below `kafka/`. Its end is a marker that tells which, and
//! that sorts before the key. So the range is empty and covers no key, even after a snapshot is restored into
//! etcd.
//!
//! Before level 8, permissions for keys were rights to topics, too. One that lies wholly below `kafka/` was
//! granted for that purpose, and is *convertible*: it counts as the equivalent ACLs, and is replaced by them
//! when the cluster reaches level 8, or when it is loaded later. Other permissions count only for keys.
//!
//! A role that is granted keys below `kafka/` at level 8 gets the ACL [`KEYS_ONLY`], which allows nothing and
//! makes none of its permissions convertible. Being an ACL, that mark is in every encoding of the role. So a
//! snapshot needs no version, and a cluster that is founded from one can pass through the levels again.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{Auth, Permission, PermissionKind, Principal};
use crate::Error;
use crate::command::KeyRange;
use crate::span::{End, Span};

const FOLDER: &[u8] = b"kafka/";
const RESOURCE_FOLDERS: [&[u8]; 4] =
    [b"kafka/admin/", b"kafka/group/", b"kafka/topic/", b"kafka/transaction/"];
const LITERAL: &[u8] = b"acl:literal";
const PREFIXED: &[u8] = b"acl:prefixed";

static KEYS_ONLY: KeyRange =
    KeyRange { key: Bytes::from_static(b"kafka/keys"), end: Bytes::from_static(LITERAL) };

/// No resource has a longer key.
const MAX_KEY_BYTES: usize = 1_100;

impl KeyRange {
    /// Returns the range of an ACL. `key` must begin with `kafka/`.
    pub fn acl(key: Bytes, is_prefixed: bool) -> KeyRange {
        KeyRange { key, end: Bytes::from_static(if is_prefixed { PREFIXED } else { LITERAL }) }
    }

    pub fn is_acl(&self) -> bool {
        self.key.starts_with(FOLDER) && (self.end == LITERAL || self.end == PREFIXED)
    }

    /// Returns true for the mark of a role, which is not a permission and is not shown.
    pub fn is_mark(&self) -> bool {
        *self == KEYS_ONLY
    }

    /// Returns true if the range lies wholly below `kafka/`, and has keys of Kafka's resources.
    pub fn is_convertible(&self) -> bool {
        let span = Span::from(self);
        let is_below = self.key.starts_with(FOLDER)
            && (span.end == End::Single || span.before().is_some_and(|end| end <= &b"kafka0"[..]));
        is_below && !span.is_empty() && RESOURCE_FOLDERS.iter().any(|folder| has_any(span, folder))
    }

    /// Returns the ACLs for the resources whose keys are in the range. Other ranges than prefixes are cut
    /// into prefixes. These leave out the names that first differ from a bound by a byte beyond printable
    /// ASCII.
    fn to_acls(&self) -> Vec<KeyRange> {
        let span = Span::from(self);
        let mut acls = Vec::new();
        let mut stems = Vec::from(RESOURCE_FOLDERS.map(<[u8]>::to_vec));
        while let Some(stem) = stems.pop() {
            if stem.len() > MAX_KEY_BYTES || !has_any(span, &stem) {
                continue;
            }
            let is_whole = has_all(span, &stem);
            if !is_whole {
                let is_in_bound =
                    |byte| [&self.key, &self.end].iter().any(|it| it.get(stem.len()) == Some(&byte));
                let bytes = (0..=u8::MAX).filter(|byte| (b' '..=b'~').contains(byte) || is_in_bound(*byte));
                stems.extend(bytes.map(|byte| [&stem[..], &[byte]].concat()));
            }
            if is_whole || span.contains(&stem) && !RESOURCE_FOLDERS.contains(&&stem[..]) {
                acls.push(KeyRange::acl(stem.into(), is_whole));
            }
        }
        acls
    }
}

/// Returns true if a span that is not empty has a key with this prefix.
fn has_any(span: Span<'_>, prefix: &[u8]) -> bool {
    span.start.starts_with(prefix) || span.contains(prefix)
}

/// Returns true if a bounded span has all keys with this prefix.
fn has_all(span: Span<'_>, prefix: &[u8]) -> bool {
    span.contains(prefix) && span.before().is_some_and(|end| !end.starts_with(prefix))
}

fn convertible(permissions: &[Permission]) -> impl Iterator<Item = &Permission> {
    let is_marked = permissions.binary_search_by(|it| it.range.cmp(&KEYS_ONLY)).is_ok();
    permissions.iter().take_while(move |_| !is_marked).filter(|it| it.range.is_convertible())
}

/// Returns a role's permissions after their conversion, or `None` if none is convertible.
fn converted(permissions: &[Permission]) -> Option<Vec<Permission>> {
    convertible(permissions).next()?;
    let mut kinds = BTreeMap::new();
    for Permission { kind, range } in permissions {
        for range in if range.is_convertible() { range.to_acls() } else { [range.clone()].into() } {
            let merged = kinds.entry(range).or_insert(*kind);
            if merged != kind {
                *merged = PermissionKind::ReadWrite;
            }
        }
    }
    Some(kinds.into_iter().map(|(range, kind)| Permission { kind, range }).collect())
}

fn mark(permissions: &mut Vec<Permission>) {
    if let Err(at) = permissions.binary_search_by(|it| it.range.cmp(&KEYS_ONLY)) {
        permissions.insert(at, Permission { kind: PermissionKind::Read, range: KEYS_ONLY.clone() });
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
        let Some(user) = self.user_named(name) else { return false };
        let roles = || user.roles.iter().filter_map(|role| self.role(role));
        let keys = if kind == PermissionKind::Read { &user.read } else { &user.write };
        let is_match =
            |it: &Permission| [kind, PermissionKind::ReadWrite].contains(&it.kind) && it.range.contains(key);
        roles().any(|permissions| allows(permissions, kind, key))
            // The set of keys spares most users the search.
            || keys.covers(Span { start: key, end: End::Single }) && roles().flat_map(convertible).any(is_match)
    }

    /// Returns the ACLs that a role's convertible permissions count as.
    pub fn implied_acls(&self, role: &str) -> Vec<Permission> {
        let acls = |it: &Permission| {
            let kind = it.kind;
            it.range.to_acls().into_iter().map(move |range| Permission { kind, range })
        };
        convertible(self.role(role).unwrap_or_default()).flat_map(acls).collect()
    }

    /// Replaces all convertible permissions by ACLs.
    pub(crate) fn convert_to_acls(&mut self) {
        let mut is_changed = false;
        for permissions in self.roles.values_mut() {
            if let Some(new) = converted(permissions) {
                *permissions = Arc::new(new);
                is_changed = true;
            }
        }
        if is_changed {
            self.revision += 1;
            self.refresh_key_sets(|_, _| true);
        }
    }

    /// Makes all permissions count only for keys.
    pub fn mark_as_keys_only(&mut self) {
        for permissions in self.roles.values_mut().filter(|it| convertible(it).next().is_some()) {
            mark(Arc::make_mut(permissions));
        }
    }

    /// Grants an ACL, or a permission that counts only for keys. No role may have a convertible permission.
    pub(crate) fn grant_separately(&mut self, role: &str, permission: &Permission) -> Result<(), Error> {
        if permission.range.is_acl() {
            self.insert_permission(role, permission)?;
        } else {
            self.grant_permission(role, permission)?;
        }
        if permission.range.is_convertible() {
            mark(self.role_mut(role)?);
        }
        self.revision += 1;
        Ok(())
    }

    pub fn remove_acls(&mut self) {
        for permissions in self.roles.values_mut().map(Arc::make_mut) {
            permissions.retain(|it| !it.range.is_acl());
        }
    }
}
