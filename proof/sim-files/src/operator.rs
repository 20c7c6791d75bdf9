//! The actions of the simulated operator of the object store. This module also simulates the one change of
//! the directory that the server makes by itself: giving the object store its random id.
//!
//! A cluster that begins with three members or more always keeps at least three members that can hold
//! replicas. A member loses its blocks as soon as the operator decides to remove it, so that the checks can
//! tell at that moment whether the loss is tolerable. The member goes on voting until the removal is
//! committed.

use quorate_group::FIRST_GROUP;
use quorate_kv::{DirectoryChange, GroupKind, NodeSettings, Placement};

use super::world::{Order, Sim, World};

/// How often `identify` checks whether the object store has an id yet.
const CHECK_MS: u64 = 250;

/// The maximum number of members that are added in a run, besides the founding members.
const MAX_NEW_MEMBERS: u64 = 3;

/// Gives the object store a random id once there are volumes. In the server, the leader of the first group
/// does this.
pub async fn identify(sim: Sim) {
    while sim.with(|world| world.view().directory.store_id().is_none()) {
        let due = sim.with(|world| {
            let leader = world.up().into_iter().find(|id| world.members[id].leads.contains(&FIRST_GROUP));
            leader.filter(|_| world.volumes().next().is_some()).zip(Some(world.random.next_u64()))
        });
        if let Some((leader, id)) = due {
            _ = sim.change_directory(leader, DirectoryChange::IdentifyStore { id }).await;
        }
        sim.runtime.sleep(CHECK_MS).await;
    }
}

impl World {
    /// Returns the cluster's voting members that can hold replicas: they have not lost their disks and are
    /// not being drained.
    pub fn usable(&self) -> Vec<u64> {
        self.view()
            .members
            .full_members()
            .filter(|id| !self.gone.contains(id) && !self.draining.contains(id))
            .collect()
    }

    /// Returns true if every group keeps a quorum without this member's node.
    pub fn can_spare_node(&self, id: u64) -> bool {
        let view = self.view();
        let kinds = [GroupKind::Bucket, GroupKind::Shard];
        let mut groups = kinds.into_iter().flat_map(|kind| view.directory.of_kind(kind));
        !self.is_changing
            && view.members.full_members().filter(|voter| *voter != id).count() >= 2
            && groups
                .all(|(_, group)| !group.is_held_by(id) || group.is_settled() && group.replicas.len() >= 3)
    }

    /// Begins to add, replace or remove a member of the cluster.
    pub fn change_members(&mut self, order: Order) {
        self.is_changing = true;
        self.orders.push(order);
    }

    fn has_spare_member(&self) -> bool {
        self.usable().len() > 3
    }

    /// Destroys a member permanently, unless its groups and volumes could not tolerate the loss.
    fn destroy(&mut self, id: u64) -> Option<()> {
        let blocks = self.members.get(&id)?.block_ids();
        let is_needed =
            |group: &quorate_kv::DirectoryEntry| group.replicas.contains(&id) && group.serving().count() < 3;
        if !self.can_spare_node(id)
            || self.view().groups().any(is_needed)
            || !blocks.iter().all(|block| self.can_lose_copy(*block))
        {
            return None;
        }
        self.discard(id, &blocks).map(drop)
    }

    fn next_member(&self) -> Option<u64> {
        (self.last_member < self.settings.founders + MAX_NEW_MEMBERS).then_some(self.last_member + 1)
    }
}

/// The operator's actions. Each returns `None` if it cannot be done now.
impl Sim {
    /// Proposes a change of the directory at a random member. Returns true if the change is known to be
    /// committed.
    pub async fn commit(&self, change: DirectoryChange) -> bool {
        let Some(member) = self.with(|world| world.pick(&world.up())) else { return false };
        let sim = self.clone();
        let result =
            self.runtime.run(Some(member), async move { sim.change_directory(member, change).await });
        result.await == Some(Ok(()))
    }

    pub fn grow(&self) -> Option<()> {
        let mut world = self.world();
        world.last_member = world.next_member()?;
        world.change_members(Order::Add);
        Some(())
    }

    pub fn wipe(&self, old: u64) -> Option<()> {
        let mut world = self.world();
        let new = world.next_member().filter(|_| world.settings.founders >= 3)?;
        let is_removed = world.has_spare_member() && world.random.percent(40);
        world.destroy(old)?;
        if is_removed {
            world.change_members(Order::Remove(old));
        } else {
            world.last_member = new;
            world.change_members(Order::Destroy(old));
        }
        Some(())
    }

    pub fn drain(&self, member: u64) -> Option<()> {
        let set = move |is_drained| DirectoryChange::Node {
            member,
            settings: NodeSettings { is_drained, ..Default::default() },
        };
        self.with(|world| world.has_spare_member() && world.usable().contains(&member)).then_some(())?;
        self.world().draining.insert(member);
        let sim = self.clone();
        self.runtime.spawn(None, async move {
            if !sim.commit(set(true)).await {
                return;
            }
            sim.idle(4_000).await;
            let is_gone = sim.with(|world| {
                let is_empty = !world.view().groups().any(|group| group.is_held_by(member));
                world.is_faulty && is_empty && world.usable().len() >= 3 && world.destroy(member).is_some()
            });
            if is_gone {
                sim.world().change_members(Order::Remove(member));
            } else if sim.with(|world| world.is_faulty && world.random.percent(50))
                && sim.commit(set(false)).await
            {
                sim.world().draining.remove(&member);
            }
        });
        Some(())
    }

    /// Moves a group or a volume to random members, and often moves it back soon after.
    pub fn move_group(&self) -> Option<()> {
        let (group, replicas) = self.with(|world| {
            let (groups, mut replicas): (Vec<_>, _) =
                (world.view().groups().cloned().collect(), world.usable());
            while replicas.len() > 3 {
                replicas.remove(world.random.below(replicas.len() as u64) as usize);
            }
            let group = world.pick(&groups)?;
            let count = world.view().directory.coded_volume(group.id).map_or(3, |it| it.code.width().into());
            while (3..count).contains(&replicas.len()) {
                let others = Vec::from_iter(world.usable().into_iter().filter(|id| !replicas.contains(id)));
                replicas.push(world.pick(&others)?);
            }
            replicas.sort_unstable();
            (group.replicas != replicas && replicas.len() == count).then_some((group, replicas))
        })?;
        let count = replicas.len();
        let place = move |replicas| DirectoryChange::Place(vec![Placement { id: group.id, replicas }]);
        let sim = self.clone();
        self.runtime.spawn(None, async move {
            sim.commit(place(replicas)).await;
            sim.idle(1_500).await;
            if group.replicas.len() == count && sim.with(|world| world.is_faulty && world.random.percent(50))
            {
                sim.commit(place(group.replicas)).await;
            }
        });
        Some(())
    }
}
