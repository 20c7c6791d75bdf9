//! The versions reported to clients of etcd.
//!
//! These versions name the etcd release whose behaviour Quorate implements, and clients use them to decide
//! which features are available. Quorate's own version, that of the Cargo package, is reported separately.
//!
//! - Each version consists of exactly three plain integers. Patroni reads the fields `etcdserver` and
//!   `etcdcluster` from `/version`, splits them at the dots and parses each part as a number. A suffix after
//!   a number would crash Patroni.
//! - Kubernetes and Cilium parse `Status.version` to decide whether they can rely on a watch's progress
//!   requests, which work from etcd 3.4.31 and 3.5.13 on. The client etcd3gw reads `/version` to choose its
//!   URL prefix.
//! - Quorate follows the rules of etcd 3.7: unknown sort options are refused, a member that is not ready
//!   answers `FailedPrecondition`, and `KV.RangeStream` exists.

use crate::ApiError;

/// The etcd version that is reported in the gRPC field `Status.version`, in the field `etcdserver` of
/// `/version`, and in the first line of `--version`.
pub const VERSION: &str = "3.7.0";

/// The common version of all members, reported in the field `etcdcluster` of `/version`. Its patch number is
/// always 0, as in etcd.
pub const CLUSTER_VERSION: &str = "3.7.0";

/// The storage version, reported in `Status.storageVersion` and in the field `storage` of `/version`. It
/// equals the cluster's version, as in etcd, although Quorate's data files do not have etcd's format.
pub const STORAGE_VERSION: &str = "3.7.0";

/// The etcd version that is written into snapshot files. This version of etcd and all later ones can read the
/// files.
pub const SNAPSHOT_VERSION: &str = "3.5.0";

/// Returns the target version of a downgrade request, with its patch number set to 0.
///
/// # Errors
/// Fails if `version` does not have the form `major.minor` or `major.minor.patch`, or is not the minor
/// release just before `CLUSTER_VERSION`.
pub fn downgrade_target(version: &str) -> Result<String, ApiError> {
    let numbers: Result<Vec<u64>, _> = version.split('.').map(str::parse).collect();
    match numbers.as_deref() {
        Ok([major, minor] | [major, minor, _]) => {
            let target = format!("{major}.{minor}.0");
            let next = format!("{major}.{}.0", minor.saturating_add(1));
            if next == CLUSTER_VERSION { Ok(target) } else { Err(ApiError::WrongDowngradeVersion) }
        }
        _ => Err(ApiError::BadDowngradeVersion),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Patroni (a PostgreSQL manager that uses etcd) requires exactly three dot-separated parts, each an
    /// integer.
    #[test]
    fn three_plain_integers() {
        for version in [VERSION, CLUSTER_VERSION, STORAGE_VERSION] {
            let parts: Vec<u64> = version.split('.').map(|part| part.parse().expect(version)).collect();
            assert_eq!(parts.len(), 3, "{version}");
            assert_eq!(parts[..2], [3, 7], "{version}");
        }
    }

    #[test]
    fn a_downgrade_goes_one_minor_release_down() {
        for version in ["3.6", "3.6.0", "3.6.12"] {
            assert_eq!(downgrade_target(version).as_deref(), Ok("3.6.0"));
        }
        for version in ["3.5", "3.7.0", "3.8.0", "2.6.0", "3.18446744073709551615"] {
            assert_eq!(downgrade_target(version), Err(ApiError::WrongDowngradeVersion), "{version}");
        }
        for version in ["", "3", "3.x", "3.6.0.0", "v3.6", "3.-6"] {
            assert_eq!(downgrade_target(version), Err(ApiError::BadDowngradeVersion), "{version}");
        }
    }

    /// `CLUSTER_VERSION` equals `VERSION`, except that its patch number is always zero.
    #[test]
    fn the_cluster_has_no_patch_number() {
        let minor = |version: &'static str| version.rsplit_once('.').unwrap_or_default().0;
        assert_eq!(minor(VERSION), minor(CLUSTER_VERSION));
        assert!(CLUSTER_VERSION.ends_with(".0") && STORAGE_VERSION.ends_with(".0"));
    }
}
