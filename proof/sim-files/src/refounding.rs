//! Simulates an operator's mistake: a member is started with a new or restored data directory, while its
//! folder of blocks still has the blocks that belong to the old data directory.
//!
//! The original world is suspended, and the member runs in a separate world without faults. The cluster in
//! the separate world has the same cluster id and assigns the same group ids, so it could mistake the old
//! blocks for its own garbage. Afterwards the member gets its old data directory back, and must still have
//! all its blocks.

use quorate_files::BlockId;
use quorate_files::folder::{Label, Origin};
use quorate_protocol::Random;

use super::clients::BUCKETS;
use super::folder::Folder;
use super::world::{Sim, World};

/// Returns the same folder of blocks, paired with a data directory that has no record of these blocks.
pub fn beside(folder: Folder, random: &mut Random) -> Folder {
    let (origin, remembered) = match random.below(5) {
        0 => (Some(Origin::Founded), None),
        1 => (Some(Origin::Joined), None),
        // The data directory has been used before, either without a folder of blocks or with a different one.
        2 => (None, None),
        3 => (None, folder.label.map(|label| Label { folder: random.next_u64(), ..label })),
        // The data directory is an outdated copy: its label is one generation behind the folder's.
        _ => (None, folder.label.map(|label| Label { generation: label.generation - 1, ..label })),
    };
    Folder { origin, remembered, ..folder }
}

/// Runs a separate world, with a single member that has its old blocks but a different data directory. The
/// member creates a bucket, and sweeps until it has removed everything that it considers garbage.
pub async fn direct(sim: Sim) {
    if let Some((id, files)) =
        sim.with(|world| world.up().first().and_then(|id| Some((*id, world.files(*id)?))))
    {
        let work = async move {
            _ = files.create_bucket(BUCKETS[0]).await;
            for _ in 0..4 {
                _ = files.sweep_all().await;
            }
        };
        sim.runtime.run(Some(id), work).await;
        sim.world().has_recovered = true;
    }
}

impl World {
    /// Checks that a member still has all blocks in `held`. The member had them before it ran with a
    /// different data directory.
    pub fn check_foreign(&mut self, id: u64, held: &[BlockId]) {
        let member = self.member(id);
        member.survey(held);
        if let Some(block) = held.iter().find(|block| !member.has_sound(**block)) {
            self.fail("ForeignKept", format!("another cluster has removed {block:?} at member {id}"));
        }
    }
}
