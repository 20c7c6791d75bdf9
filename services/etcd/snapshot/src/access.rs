//! Users and roles in the buckets (tables) of etcd's database file.
//!
//! | bucket | content |
//! |---|---|
//! | `auth` | whether authentication is on, the auth revision, and the keyspace's [`Protection`] |
//! | `authRoles`, `authUsers` | name → `authpb.Role`, `authpb.User`, with the hash of the password |

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::sync::Arc;

use prost::Message;
use quorate_api::proto::authpb;
use quorate_kv::{Auth, KeyRange, Permission, PermissionKind, ROOT, Secret, User};

use crate::SnapshotError;
use crate::database::Database;
use crate::tree::{Pages, Tree};

const ENABLED: &[u8] = b"authEnabled";
const REVISION: &[u8] = b"authRevision";
/// A further key, which etcd and earlier releases skip.
const PROTECTION: &[u8] = b"quorateProtection";

/// Whom a keyspace admits unless it has users of its own. A snapshot names that, but cannot bring it along.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protection {
    Open = 0,
    /// The cluster's users.
    Closed = 1,
    /// An application, and those who have a right to its keyspace.
    Application = 2,
}

/// Checks that a keyspace with this protection would admit no client that the saved one refused.
///
/// # Errors
/// Returns [`SnapshotError::Exposed`] if it would. Also fails if the file cannot be read.
pub fn check_protection(database: &mut Database, target: Protection) -> Result<(), SnapshotError> {
    let mut has_users = false;
    let mut saved = Protection::Open;
    database.visit_named("auth", "its protection is malformed", &mut |key, value| {
        match (key, value) {
            (ENABLED, _) => has_users = value == [1],
            (PROTECTION, [1]) => saved = Protection::Closed,
            (PROTECTION, _) => saved = Protection::Application,
            _ => {}
        }
        Some(())
    })?;
    match saved {
        _ if has_users || saved <= target => Ok(()),
        Protection::Application => Err(SnapshotError::Exposed("belonged to an application")),
        _ => Err(SnapshotError::Exposed("required the cluster's users")),
    }
}

type Roles = BTreeMap<Arc<str>, Vec<Permission>>;

/// Further fields of an `authpb.User`, which etcd and earlier releases skip.
#[derive(Message)]
struct UserExtension {
    #[prost(bytes = "vec", tag = "1000")]
    verifiers: Vec<u8>,
}

pub fn write_state<W: Write>(
    auth: &Auth,
    protection: Protection,
    pages: &mut Pages<W>,
    bucket: &mut Tree,
) -> io::Result<()> {
    bucket.push(pages, ENABLED, &[auth.is_enabled().into()])?;
    bucket.push(pages, REVISION, &auth.revision().to_be_bytes())?;
    if protection == Protection::Open { Ok(()) } else { bucket.push(pages, PROTECTION, &[protection as u8]) }
}

pub fn write_roles<W: Write>(auth: &Auth, pages: &mut Pages<W>, bucket: &mut Tree) -> io::Result<()> {
    auth.roles().try_for_each(|(name, permissions)| {
        let key_permission = permissions.iter().map(Into::into).collect();
        let role = authpb::Role { name: name.to_owned().into(), key_permission };
        bucket.push(pages, name.as_bytes(), &role.encode_to_vec())
    })
}

pub fn write_users<W: Write>(auth: &Auth, pages: &mut Pages<W>, bucket: &mut Tree) -> io::Result<()> {
    auth.users().try_for_each(|(name, user)| {
        let password = user.password.clone().unwrap_or_default();
        let extension = UserExtension { verifiers: password.verifiers().to_vec() };
        let user = authpb::User {
            name: name.to_owned().into(),
            password: password.without_verifiers().0,
            roles: user.roles.iter().map(ToString::to_string).collect(),
            options: Some(authpb::UserAddOptions { no_password: user.password.is_none() }),
        };
        bucket.push(pages, name.as_bytes(), &[user.encode_to_vec(), extension.encode_to_vec()].concat())
    })
}

/// Returns a warning if users have passwords that etcd and earlier releases cannot check.
pub fn warning(auth: &Auth) -> Option<String> {
    const MAX_NAMED: usize = 10;
    let lacks_hash = |it: &Secret| !it.has_hash() && !it.verifiers().is_empty();
    let users = auth.users().filter(|(_, user)| user.password.as_ref().is_some_and(lacks_hash));
    let names = Vec::from_iter(users.map(|(name, _)| name).take(MAX_NAMED));
    (!names.is_empty()).then(|| {
        format!(
            "passwords from Kafka's tools, such as those of {names:?}, will not work if this snapshot is \
             restored into etcd or release 0.4; for that, set them with `quorate user passwd` and save again"
        )
    })
}

/// Reads the users, the roles, and whether authentication is on.
///
/// # Errors
/// Fails if the file cannot be read, or is damaged.
pub fn read(database: &mut Database) -> Result<Auth, SnapshotError> {
    let (mut is_enabled, mut revision) = (false, 1);
    database.visit_named("auth", "its auth revision is malformed", &mut |key, value| {
        match key {
            ENABLED => is_enabled = value == [1],
            REVISION => revision = u64::from_be_bytes(*value.first_chunk()?).max(1),
            _ => {}
        }
        Some(())
    })?;
    let mut roles = Roles::new();
    database.visit_named("authRoles", "a role is malformed", &mut |name, value| {
        let role = authpb::Role::decode(value).ok()?;
        roles.insert(str::from_utf8(name).ok()?.into(), permissions(role));
        Some(())
    })?;
    let mut users = BTreeMap::new();
    database.visit_named("authUsers", "a user is malformed", &mut |name, value| {
        let mut user = authpb::User::decode(value).ok()?;
        user.password =
            [user.password.to_vec(), UserExtension::decode(value).ok()?.verifiers].concat().into();
        users.insert(str::from_utf8(name).ok()?.into(), self::user(user, revision, &roles));
        Some(())
    })?;
    let mut auth = Auth::from_parts(is_enabled, revision, users, roles)
        .ok_or_else(|| database.damaged("authentication is on, but the user root lacks the role root"))?;
    // Only etcd lists its members, and none of its permissions was meant for topics.
    database.visit_named("members", "a member is malformed", &mut |_, _| {
        auth.mark_as_keys_only();
        Some(())
    })?;
    Ok(auth)
}

/// Converts a user. etcd does not store the auth revision at which the password was set. So the latest auth
/// revision, `revision`, is used in its place.
fn user(user: authpb::User, revision: u64, roles: &Roles) -> User {
    let has_password = !user.options.is_some_and(|options| options.no_password);
    let exists = |role: &String| role == ROOT || roles.contains_key(role.as_str());
    let held: BTreeSet<Arc<str>> = user.roles.into_iter().filter(exists).map(Into::into).collect();
    User::new(has_password.then_some(Secret(user.password)), revision, held)
}

/// Converts a role's permissions. Up to release 3.5, etcd also stores permissions that cover no key or have
/// an unknown type. They permit nothing, and are dropped. It may also store two permissions for the same
/// range, which are merged. Kafka's ACLs cover no key either, but are kept.
fn permissions(role: authpb::Role) -> Vec<Permission> {
    let mut granted: BTreeMap<KeyRange, PermissionKind> = BTreeMap::new();
    let known =
        role.key_permission.into_iter().filter_map(|permission| Permission::try_from(permission).ok());
    for Permission { kind, range } in known.filter(|it| !it.range.is_empty() || it.range.is_acl()) {
        let both = |before: &mut PermissionKind| {
            if *before != kind {
                *before = PermissionKind::ReadWrite;
            }
        };
        granted.entry(range).and_modify(both).or_insert(kind);
    }
    granted.into_iter().map(|(range, kind)| Permission { kind, range }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permissions_of_older_releases_permit_the_same() {
        let stored = |(perm_type, key, end): &(i32, &'static str, &'static str)| authpb::Permission {
            perm_type: *perm_type,
            key: (*key).into(),
            range_end: (*end).into(),
        };
        let all = [(0, "k", "b"), (0, "k", "z"), (7, "l", ""), (0, "k", "m"), (1, "k", "z"), (1, "a", "\0")];
        let role = authpb::Role { name: "r".into(), key_permission: all.iter().map(stored).collect() };
        let read =
            permissions(role).into_iter().map(|Permission { kind, range }| (kind, range.key, range.end));
        let due = [
            (PermissionKind::Write, "a", "\0"),
            (PermissionKind::Read, "k", "m"),
            (PermissionKind::ReadWrite, "k", "z"),
        ];
        assert!(read.eq(due.map(|(kind, key, end)| (kind, key.into(), end.into()))));
    }

    #[test]
    fn acls_are_kept() {
        let acl =
            Permission { kind: PermissionKind::Write, range: KeyRange::acl("kafka/group/g".into(), false) };
        let role = authpb::Role { name: "r".into(), key_permission: vec![(&acl).into()] };
        assert_eq!(permissions(role), [acl]);
    }

    #[test]
    fn roles_that_do_not_exist_are_left_out() {
        let roles = Roles::from([("r".into(), Vec::new())]);
        let stored = authpb::User { roles: ["gone", "r", ROOT].map(Into::into).into(), ..Default::default() };
        assert_eq!(user(stored, 3, &roles).roles, BTreeSet::from(["r".into(), ROOT.into()]));
    }
}
