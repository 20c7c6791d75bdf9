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
/// at least one plain volume, because during a move every member may be joining some volume. A coded volume
/// is judged by itself, and does not list such members.
fn lacks_blocks(groups: &[Health], member: u64) -> bool {
    let volumes = || groups.iter().filter(|group| group.kind == GroupKind::Volume && !group.is_coded());
    let lacks_copies = volumes().all(|volume| !volume.current.contains(&member))
        && volumes().any(|volume| volume.absent.contains(&member) && !volume.current.is_empty());
    let can_be_rebuilt =
        |it: &&Health| it.is_coded() && it.current.len() < it.wanted && it.tolerance.is_some();
    lacks_copies || groups.iter().filter(can_be_rebuilt).any(|volume| volume.absent.contains(&member))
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

    #[test]
    fn copies_and_fragments_do_not_stand_in_for_each_other() {
        let plain = |current: &[u64], absent: &[u64]| health(GroupKind::Volume, current, absent);
        let coded = |current: &[u64], absent: &[u64]| Health {
            name: "0/2+1".into(),
            tolerance: current.len().checked_sub(2),
            ..plain(current, absent)
        };
        assert!(lacks_blocks(&[plain(&[1, 2, 3], &[]), coded(&[2, 3], &[1])], 1));
        assert!(lacks_blocks(&[plain(&[2, 3], &[1]), coded(&[1, 2, 3], &[])], 1));
        assert!(!lacks_blocks(&[plain(&[1, 2, 3], &[]), coded(&[2], &[1, 3])], 1));
    }
}
