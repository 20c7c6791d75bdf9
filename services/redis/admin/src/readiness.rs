//! `/readyz?include=caches` waits for the member's replicas of caches.

use quorate_admin::ReadinessCheck;
use quorate_group::cluster::assessment::Health;
use quorate_kv::GroupKind;

pub const CACHES: ReadinessCheck = ReadinessCheck {
    name: "caches",
    kind: GroupKind::Cache,
    is_waiting: |groups, member| groups.iter().any(|group| is_behind_another(group, member)),
    failure: "a replica of a cache is not up to date",
};

/// Returns true if `group` is a cache whose replica on `member` is behind while another replica is current.
/// The readiness check then fails, which holds up a rolling restart. While no replica has loaded the cache,
/// the check passes, so that clients can still reach their keyspaces.
fn is_behind_another(group: &Health, member: u64) -> bool {
    group.kind == GroupKind::Cache && group.absent.contains(&member) && !group.current.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn health(kind: GroupKind, current: &[u64], absent: &[u64]) -> Health {
        Health {
            id: 2,
            kind,
            name: String::new(),
            state: quorate_group::cluster::assessment::State::UnderReplicated,
            wanted: 3,
            current: current.into(),
            absent: absent.into(),
            tolerance: None,
        }
    }

    #[test]
    fn a_member_awaits_only_a_cache_that_another_replica_has_loaded() {
        let awaits =
            |kind, current: &[u64], absent: &[u64]| is_behind_another(&health(kind, current, absent), 1);
        assert!(awaits(GroupKind::Cache, &[2], &[1, 3]));
        assert!(!awaits(GroupKind::Cache, &[], &[1, 2, 3]));
        assert!(!awaits(GroupKind::Cache, &[2], &[3, 4]));
        assert!(!awaits(GroupKind::Keyspace, &[2], &[1, 3]));
    }
}
