//! An operator who removes members without draining them, and relies on the *guard*: `secure_blocks_of`,
//! which the server calls before it proposes a removal.
//!
//! If the member to be removed responds, the guard ensures that the remaining replicas have its blocks. There
//! is one exception: a block that the member could not read when it started. If a bucket's record refers to
//! such a block, the guard promises only that another copy of it exists.
//!
//! If the member does not respond, removing it amounts to losing its disk. The operator then goes on only if
//! the loss is one that a volume with three replicas must tolerate.

use quorate_files::BlockId;
use quorate_kv::GroupKind;

use super::member::Member;
use super::world::{Order, Sim, World, is_masked, note};
use crate::faults::Fault;

/// The moment at which a removal was requested: its logical timestamp, and the index in `World::views` of the
/// directory at that time.
#[derive(Clone, Copy)]
struct Asked {
    stamp: u64,
    view: usize,
}

impl Sim {
    /// Removes a member, and often another right afterwards.
    pub fn remove_members(&self, first: u64) {
        let sim = self.clone();
        self.runtime.spawn(None, async move {
            sim.remove(first).await;
            while sim.with(|world| world.is_faulty && world.is_changing) {
                sim.runtime.sleep(50).await;
            }
            let second = sim.with(|world| {
                let members: Vec<u64> = world.members.keys().copied().collect();
                world.pick(&members).filter(|_| world.random.percent(40))
            });
            if let Some(second) = second {
                sim.remove(second).await;
            }
        });
    }

    async fn remove(&self, id: u64) -> Option<()> {
        let (asked, files, began) = self.with(|world| {
            let asked = world.pick(&world.up()).filter(|_| world.can_shrink(id))?;
            note!(world, "the operator asks member {asked} to remove member {id}");
            Some((asked, world.files(asked)?, Asked { stamp: world.stamp(), view: world.views.len() - 1 }))
        })?;
        let sim = self.clone();
        let request = async move {
            let guard = files.secure_blocks_of(id).await;
            sim.with(|world| note!(world, "the guard for member {id} says {guard:?}"));
            let Ok(removal) = guard else { return sim.world().count("removals refused") };
            sim.delay(sim.settings.store.sync_ms).await;
            if sim.commit_removal(id, began).is_none() {
                files.cancel_removal(removal);
            }
        };
        self.runtime.run(Some(asked), request).await
    }

    fn commit_removal(&self, id: u64, began: Asked) -> Option<()> {
        let lost = self.with(|world| world.unsecured(id, began.stamp).filter(|_| world.can_shrink(id)))?;
        let mut world = self.world();
        let blocks = world.discard(id, &lost)?;
        world.change_members(Order::Remove(id));
        world.count("members removed");
        // The check before the removal (`secure_blocks_of`) may have seen any version of the directory since
        // the removal was requested. So for each volume, assume the version with the fewest remaining
        // replicas. The simulator then requires copies on only a majority of that number.
        let World { views, fewest_replicas, .. } = &mut *world;
        for view in &views[began.view..] {
            for (_, volume) in view.directory.of_kind(GroupKind::Volume) {
                let staying = volume.replicas.iter().filter(|member| **member != id).count();
                fewest_replicas.entry(volume.id).and_modify(|fewest| *fewest = staying.min(*fewest));
            }
        }
        world.check_copies("RemovalSafe", blocks);
        Some(())
    }
}

impl World {
    /// Returns true if this member may be removed. Every group must keep a quorum, another voting member of
    /// the cluster that is not drained must remain, and the members with wrong clocks must remain a minority.
    fn can_shrink(&self, id: u64) -> bool {
        let voters = self.view().members.full_members().filter(|voter| *voter != id).count();
        self.is_faulty
            && self.can_spare_node(id)
            && self.usable().iter().any(|other| *other != id)
            && 2 * self.wrong_clocks.len() < voters
    }

    /// Returns the member's blocks that may have no copies on other replicas, despite the check before its
    /// removal (`secure_blocks_of`). Returns `None` if the loss of these blocks cannot be tolerated.
    fn unsecured(&self, id: u64, began: u64) -> Option<Vec<BlockId>> {
        let member = self.members.get(&id)?;
        let has_answered = member.agreed_at > began.max(member.started_at)
            || self.faults_so_far().all(|fault| is_masked(fault) || fault == Fault::Remove);
        let mut blocks = member.block_ids();
        blocks.retain(|block| !has_answered || !member.lists(*block));
        // A replica confirms that it has a block without reading it, so the check before a removal
        // (`secure_blocks_of`) could count a damaged copy. Therefore remove no member while any copy is
        // damaged.
        let has_damage = |member: &Member| member.flipped.iter().any(|block| member.has_damaged(*block));
        let can_lose =
            blocks.iter().all(|block| (has_answered && self.is_named(*block)) || self.can_lose_copy(*block));
        (can_lose && !self.members.values().any(has_damage)).then_some(blocks)
    }
}
