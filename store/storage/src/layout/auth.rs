//! The encoding of users and roles in the metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_kv::{Auth, KeyRange, Permission, PermissionKind, Secret, User};
use quorate_protocol::codec::{Malformed, Reader, Writer};

use super::{copied, put_count, take_text};

pub(super) fn put_auth(out: &mut Writer, auth: &Auth) {
    out.bool(auth.is_enabled());
    out.u64(auth.revision());
    put_count(out, auth.users().len());
    for (name, user) in auth.users() {
        out.slice(name.as_bytes());
        out.bool(user.password.is_some());
        out.slice(user.password.as_ref().map_or(&[], |password| &password.0));
        out.u64(user.password_revision);
        put_count(out, user.roles.len());
        user.roles.iter().for_each(|role| out.slice(role.as_bytes()));
    }
    put_count(out, auth.roles().len());
    for (name, permissions) in auth.roles() {
        out.slice(name.as_bytes());
        put_count(out, permissions.len());
        for permission in permissions {
            out.u8(match permission.kind {
                PermissionKind::Read => 0,
                PermissionKind::Write => 1,
                PermissionKind::ReadWrite => 2,
            });
            out.slice(&permission.range.key);
            out.slice(&permission.range.end);
        }
    }
}

pub(super) fn take_auth(input: &mut Reader) -> Result<Auth, Malformed> {
    let (enabled, revision) = (input.bool()?, input.u64()?);
    let mut users = BTreeMap::new();
    for _ in 0..input.u32()? {
        let (name, user) = (take_text(input)?, take_user(input)?);
        users.insert(name.into(), user);
    }
    let mut roles = BTreeMap::new();
    for _ in 0..input.u32()? {
        let (name, permissions) = (take_text(input)?, take_permissions(input)?);
        roles.insert(name.into(), permissions);
    }
    Auth::from_parts(enabled, revision, users, roles).ok_or(Malformed("facts: users and roles do not fit"))
}

fn take_user(input: &mut Reader) -> Result<User, Malformed> {
    let (has_password, password) = (input.bool()?, Secret(copied(input)?));
    let password_revision = input.u64()?;
    let mut roles = BTreeSet::new();
    for _ in 0..input.u32()? {
        roles.insert(Arc::from(take_text(input)?));
    }
    Ok(User::new(has_password.then_some(password), password_revision, roles))
}

fn take_permissions(input: &mut Reader) -> Result<Vec<Permission>, Malformed> {
    let mut permissions = Vec::new();
    for _ in 0..input.u32()? {
        let kind = match input.u8()? {
            0 => PermissionKind::Read,
            1 => PermissionKind::Write,
            2 => PermissionKind::ReadWrite,
            _ => return Err(Malformed("facts: unknown kind of permission")),
        };
        permissions.push(Permission { kind, range: KeyRange { key: copied(input)?, end: copied(input)? } });
    }
    Ok(permissions)
}
