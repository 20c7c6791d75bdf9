//! Converts permissions to and from etcd's messages.

use quorate_kv::{Error, KeyRange, Permission, PermissionKind};

use crate::proto::authpb;
use authpb::permission::Type;

impl TryFrom<authpb::Permission> for Permission {
    type Error = Error;

    /// Converts a permission, and refuses an unknown type. This differs from etcd, which stores such a
    /// permission, although it permits nothing.
    fn try_from(permission: authpb::Permission) -> Result<Permission, Error> {
        let kind = match Type::try_from(permission.perm_type) {
            Ok(Type::Read) => PermissionKind::Read,
            Ok(Type::Write) => PermissionKind::Write,
            Ok(Type::Readwrite) => PermissionKind::ReadWrite,
            Err(_) => return Err(Error::InvalidAuthManagement),
        };
        Ok(Permission { kind, range: KeyRange { key: permission.key, end: permission.range_end } })
    }
}

impl From<&Permission> for authpb::Permission {
    fn from(permission: &Permission) -> authpb::Permission {
        let kind = match permission.kind {
            PermissionKind::Read => Type::Read,
            PermissionKind::Write => Type::Write,
            PermissionKind::ReadWrite => Type::Readwrite,
        };
        authpb::Permission {
            perm_type: kind as i32,
            key: permission.range.key.clone(),
            range_end: permission.range.end.clone(),
        }
    }
}

/// Returns the permission that etcd reports for the role `root`, regardless of what the role was granted.
pub fn root_permission() -> authpb::Permission {
    authpb::Permission {
        perm_type: Type::Readwrite as i32,
        key: bytes::Bytes::new(),
        range_end: bytes::Bytes::from_static(&[0]),
    }
}
