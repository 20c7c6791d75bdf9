//! The worst loss that a volume must survive, while the bucket cannot say which blocks there are.
//!
//! A bucket's only replica and one holder of a block go down, and two other holders lose their blocks. The
//! stopped holder then has a piece without which the block cannot be read, and the balancer replaces it. The
//! cluster must not conclude from what the others lack that it can do without that member.

use quorate_files::BlockId;
use quorate_kv::{Code, DirectoryChange, ErasureChange, Placement};
use quorate_wal::MemoryDisk;

use super::world::{Order, Sim, World, note};

/// How long the two members are down. A new replica waits 20 seconds for the bucket's list.
const OUTAGE_MS: u64 = 45_000;

/// The time before the end of the outage at which the operator tries the removal.
const REMOVAL_MS: u64 = 10_000;

const STEP_MS: u64 = 500;
const MAX_STEPS: usize = 120;

/// The members that the scenario affects.
struct Cast {
    owner: u64,
    stopped: u64,
    wiped: [u64; 2],
}

/// Must begin with a cluster that has recovered. Does nothing if the run has left no block, or too few
/// members.
pub async fn run(sim: &Sim) -> Option<()> {
    if sim.settings.store.has_erasure {
        let code: Code = "2+2".parse().ok()?;
        sim.commit(DirectoryChange::Erasure(ErasureChange::Code(Some(code)))).await.then_some(())?;
    }
    let block = sim.with(|world| world.named().map(|(block, _)| block).next())?;
    await_rest(sim).await?;
    let owner = sim.with(|world| world.outsider_of(block))?;
    let pin = DirectoryChange::Pin(Placement { id: block.bucket, replicas: vec![owner] });
    sim.commit(DirectoryChange::SetReplicas { id: block.bucket, replicas: 1 }).await.then_some(())?;
    sim.commit(pin).await.then_some(())?;
    await_rest(sim).await?;
    let Cast { owner, stopped, wiped } = sim.with(|world| world.cast(block, owner))?;

    sim.world().orders.extend([owner, stopped].map(|member| Order::Stop { member, for_ms: OUTAGE_MS }));
    sim.world().orders.extend(wiped.map(|member| Order::Stop { member, for_ms: 2 * STEP_MS }));
    sim.runtime.sleep(STEP_MS).await;
    wiped.into_iter().for_each(|member| sim.world().lose_folder(member));
    sim.runtime.sleep(OUTAGE_MS - REMOVAL_MS).await;

    let files = sim.with(|world| world.files(wiped[0]))?;
    let guard = sim.runtime.run(Some(wiped[0]), async move { files.secure_blocks_of(stopped).await }).await?;
    let is_removable = guard.is_ok_and(|removal| removal.blocks_without_copy == Some(0));
    sim.with(|world| world.check_holder_kept(block, stopped, is_removable));
    sim.runtime.sleep(REMOVAL_MS).await;
    Some(())
}

/// Waits until nothing moves, and every block is complete in the cluster's form and has no other.
async fn await_rest(sim: &Sim) -> Option<()> {
    for _ in 0..MAX_STEPS {
        sim.runtime.sleep(STEP_MS).await;
        let is_at_rest = sim.with(|world| {
            world.view().groups().all(|group| group.is_settled())
                && world.check_replicas().and(world.check_handed_over()).is_ok()
        });
        if is_at_rest {
            return Some(());
        }
    }
    None
}

impl World {
    fn target_holders(&self, block: BlockId) -> Option<Vec<u64>> {
        let directory = &self.view().directory;
        Some(directory.volume(directory.target_volume(block.volume)?)?.replicas.clone())
    }

    fn outsider_of(&self, block: BlockId) -> Option<u64> {
        let holders = self.target_holders(block)?;
        self.up().into_iter().find(|member| !holders.contains(member))
    }

    fn cast(&self, block: BlockId, owner: u64) -> Option<Cast> {
        let holders = self.target_holders(block).filter(|holders| !holders.contains(&owner))?;
        let [stopped, first, second, ..] = holders[..] else { return None };
        let is_alone = self.view().group(block.bucket)?.replicas == [owner];
        (is_alone && self.is_named(block) && self.up().len() >= 6).then_some(Cast {
            owner,
            stopped,
            wiped: [first, second],
        })
    }

    /// Empties the folder of a member that is down.
    fn lose_folder(&mut self, id: u64) {
        note!(self, "member {id} loses its folder of blocks");
        let member = self.member(id);
        let lost = member.block_ids();
        member.disk = MemoryDisk::new();
        member.index_disk = MemoryDisk::new();
        member.survey(&[]);
        self.record_losses(&lost);
    }

    fn check_holder_kept(&mut self, block: BlockId, stopped: u64, is_removable: bool) {
        let view = self.view();
        let volumes = Vec::from_iter(self.forms(block).filter_map(|volume| view.group(volume)));
        let is_leaving = volumes.iter().any(|volume| volume.leaving.contains(&stopped));
        let is_forgotten = !volumes.iter().any(|volume| volume.is_held_by(stopped));
        if is_leaving {
            self.count("needed holders that were leaving");
        }
        if is_forgotten || is_removable {
            let fate = if is_removable { "may be removed" } else { "has left the directory" };
            let pieces = self.whereabouts(block);
            self.fail("HolderKept", format!("member {stopped} {fate}, but {block:?} is at {pieces}"));
        }
    }
}
