//! `/readyz?include=blocks` waits until the member has the blocks of its volumes.

use quorate_admin::ReadinessCheck;
use quorate_group::cluster::assessment::Health;
use quorate_kv::GroupKind;

pub const BLOCKS: ReadinessCheck = ReadinessCheck {
    name: "blocks",
    kind: GroupKind::Volume,
    is_waiting: lacks_blocks,
    failure: "blocks are missing, or not counted yet",
};

/// Returns true if `member` may lack blocks that another member has. Returns false if `member` is current in
/// at least one volume, because during a move every member may be joining some volume.
fn lacks_blocks(groups: &[Health], member: u64) -> bool {
    let volumes = || groups.iter().filter(|group| group.kind == GroupKind::Volume);
    volumes().all(|volume| !volume.current.contains(&member))
        && volumes().any(|volume| volume.absent.contains(&member) && !volume.current.is_empty())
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
    fn a_member_awaits_only_blocks_that_another_member_has() {
        let volume = |current: &[u64], absent: &[u64]| health(GroupKind::Volume, current, absent);
        assert!(lacks_blocks(&[volume(&[2], &[1, 3]), health(GroupKind::Bucket, &[1], &[])], 1));
        assert!(!lacks_blocks(&[volume(&[], &[1, 2, 3])], 1));
        assert!(!lacks_blocks(&[volume(&[2], &[1]), volume(&[1], &[2])], 1));
    }
}
