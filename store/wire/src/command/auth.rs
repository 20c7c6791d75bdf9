//! The encoding of principals, and of changes of users and roles. Passwords are in it as hashes only.

use quorate_kv::{AuthChange, Permission, PermissionKind, Principal, Secret};
use quorate_protocol::codec::{Malformed, Reader, Writer};

use super::{put_keys, take_keys, take_string};

pub(super) fn put_principal(out: &mut Writer, principal: &Principal) {
    match principal {
        Principal::Anonymous => {}
        Principal::Node => out.u8(1),
        Principal::User { name, revision } => {
            out.u8(2);
            out.u64(*revision);
            out.bytes(name);
        }
    }
}

pub(super) fn take_principal(input: &mut Reader) -> Result<Principal, Malformed> {
    Ok(match input.u8()? {
        1 => Principal::Node,
        2 => Principal::User { revision: input.u64()?, name: input.bytes()? },
        _ => return Err(Malformed("principal: unknown kind")),
    })
}

pub(super) fn put_change(out: &mut Writer, change: &AuthChange) {
    match change {
        AuthChange::Enable => out.u8(1),
        AuthChange::Disable => out.u8(2),
        AuthChange::UserAdd { name, password } => {
            put_names(out, 3, [name]);
            out.bool(password.is_some());
            if let Some(password) = password {
                out.bytes(&password.0);
            }
        }
        AuthChange::UserDelete { name } => put_names(out, 4, [name]),
        AuthChange::UserChangePassword { name, password } => {
            put_names(out, 5, [name]);
            out.bytes(&password.0);
        }
        AuthChange::UserGrantRole { user, role } => put_names(out, 6, [user, role]),
        AuthChange::UserRevokeRole { user, role } => put_names(out, 7, [user, role]),
        AuthChange::RoleAdd { name } => put_names(out, 8, [name]),
        AuthChange::RoleDelete { name } => put_names(out, 9, [name]),
        AuthChange::RoleGrantPermission { role, permission } => {
            put_names(out, 10, [role]);
            put_kind(out, permission.kind);
            put_keys(out, &permission.range);
        }
        AuthChange::RoleRevokePermission { role, range } => {
            put_names(out, 11, [role]);
            put_keys(out, range);
        }
        AuthChange::Authenticate { name, token, revision } => {
            put_names(out, 12, [name]);
            out.bytes(&token.0);
            out.u64(*revision);
        }
    }
}

pub(super) fn take_change(input: &mut Reader) -> Result<AuthChange, Malformed> {
    Ok(match input.u8()? {
        1 => AuthChange::Enable,
        2 => AuthChange::Disable,
        3 => {
            let (name, has_password) = (take_string(input)?, input.bool()?);
            let password = has_password.then(|| take_secret(input)).transpose()?;
            AuthChange::UserAdd { name, password }
        }
        4 => AuthChange::UserDelete { name: take_string(input)? },
        5 => AuthChange::UserChangePassword { name: take_string(input)?, password: take_secret(input)? },
        6 => AuthChange::UserGrantRole { user: take_string(input)?, role: take_string(input)? },
        7 => AuthChange::UserRevokeRole { user: take_string(input)?, role: take_string(input)? },
        8 => AuthChange::RoleAdd { name: take_string(input)? },
        9 => AuthChange::RoleDelete { name: take_string(input)? },
        10 => {
            let (role, kind) = (take_string(input)?, take_kind(input)?);
            let permission = Permission { kind, range: take_keys(input)? };
            AuthChange::RoleGrantPermission { role, permission }
        }
        11 => AuthChange::RoleRevokePermission { role: take_string(input)?, range: take_keys(input)? },
        12 => AuthChange::Authenticate {
            name: take_string(input)?,
            token: take_secret(input)?,
            revision: input.u64()?,
        },
        _ => return Err(Malformed("users and roles: unknown change")),
    })
}

/// A change's tag, and the names that follow it.
fn put_names<const N: usize>(out: &mut Writer, tag: u8, names: [&String; N]) {
    out.u8(tag);
    names.iter().for_each(|name| out.slice(name.as_bytes()));
}

fn take_secret(input: &mut Reader) -> Result<Secret, Malformed> {
    Ok(Secret(input.bytes()?))
}

pub(super) fn put_kind(out: &mut Writer, kind: PermissionKind) {
    out.u8(match kind {
        PermissionKind::Read => 0,
        PermissionKind::Write => 1,
        PermissionKind::ReadWrite => 2,
    });
}

pub(super) fn take_kind(input: &mut Reader) -> Result<PermissionKind, Malformed> {
    Ok(match input.u8()? {
        0 => PermissionKind::Read,
        1 => PermissionKind::Write,
        2 => PermissionKind::ReadWrite,
        _ => return Err(Malformed("permission: unknown kind")),
    })
}
