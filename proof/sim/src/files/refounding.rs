//! A member that is started with a new or restored data directory, while its folder still has the blocks of
//! the old one.
//!
//! The member then runs in a world of its own, without faults, which shares one disk with the first. It has
//! the same cluster id, and gives out the same ids of groups. Afterwards the member gets its old data
//! directory back, and must have all that it had.

use quorate_files::folder::{Label, Origin};
use quorate_protocol::Random;

use super::clients::BUCKETS;
use super::folder::Folder;
use super::settings::Settings;
use super::world::{Sim, note};

/// Returns the same folder, paired with a data directory that does not know its blocks.
fn beside(folder: Folder, random: &mut Random) -> Folder {
    let (origin, remembered) = match random.below(5) {
        0 => (Some(Origin::Founded), None),
        1 => (Some(Origin::Joined), None),
        // The data directory has been used, without a folder or with another one.
        2 => (None, None),
        3 => (None, folder.label.map(|label| Label { folder: random.next_u64(), ..label })),
        // The data directory is an older copy.
        _ => (None, folder.label.map(|label| Label { generation: label.generation - 1, ..label })),
    };
    Folder { origin, remembered, ..folder }
}

impl Sim {
    /// Runs a member with another data directory. Returns `None` if the member has no blocks.
    pub fn refound(&self, id: u64) -> Option<()> {
        let mut world = self.world();
        let held = Some(world.member(id).block_ids()).filter(|held| !held.is_empty())?;
        world.crash(id, false);
        note!(world, "member {id} gets a new data directory");
        let settings = Settings { founders: 1, faults: Vec::new(), ..world.settings.clone() };
        let other = Sim::found(self.runtime.clone(), settings, self.plant, world.random.fork(), id);
        let member = world.member(id);
        let held: Vec<_> = held.into_iter().filter(|block| member.has_sound(*block)).collect();
        member.is_away = true;
        let (disk, folder) = (member.disk.clone(), member.folder.clone());
        let folder = beside(folder, &mut world.random);
        other.with(|other| (other.member(id).disk, other.member(id).folder) = (disk, folder));
        let sim = self.clone();
        self.runtime.spawn(None, async move {
            let has_started = other.operate(id).await;
            let mut world = sim.world();
            world.count(if has_started { "folders taken" } else { "folders refused" });
            note!(world, "member {id} gets its data directory back");
            let Some(member) = world.members.get_mut(&id) else { return };
            member.is_away = false;
            member.survey(&held);
            if let Some(block) = held.iter().find(|block| !member.has_sound(**block)) {
                world.fail("ForeignKept", format!("another cluster has removed {block:?} at member {id}"));
            }
            drop(world);
            sim.start(id);
        });
        Some(())
    }

    /// If the only member of this world starts, creates a bucket and sweeps it until all garbage is gone.
    /// Returns false if it does not start.
    async fn operate(&self, id: u64) -> bool {
        self.start(id);
        let Some(files) = self.with(|world| world.files(id)) else { return false };
        let work = async move {
            _ = files.create_bucket(BUCKETS[0]).await;
            for _ in 0..4 {
                _ = files.sweep_all().await;
            }
        };
        self.runtime.run(Some(id), work).await;
        self.runtime.kill(id);
        self.world().members.clear();
        true
    }
}
