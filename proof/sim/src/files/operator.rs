//! Changes of the cluster: the periodic work of its leaders, and the requests of an operator.
//!
//! These commands are committed at once. A cluster that begins with three members or more keeps three that
//! may have replicas.

use quorate_files::folder::Origin;
use quorate_group::FIRST_GROUP;
use quorate_group::cluster::placement;
use quorate_kv::{Command, GroupKind, KeyspaceChange, MemberChange, Move, NodeSettings, Placed, Publish};

use super::member::Member;
use super::world::{Sim, World, published};

/// The interval between two checks of the leaders and the placement.
const LOOK_MS: u64 = 250;

/// The maximum number of members in a run, beyond its founders.
const MAX_NEW_MEMBERS: u64 = 3;

/// Elects leaders, places replicas as the balancer does, ends the moves of buckets, and gives the store its
/// id.
pub async fn lead(sim: Sim) {
    let mut planned_for = None;
    loop {
        let (buckets, leader) = sim.with(|world| {
            let directory = world.view().directory.clone();
            let buckets = directory.of_kind(GroupKind::Bucket).map(|(_, bucket)| bucket);
            let moved = buckets.filter(|bucket| world.elect(bucket.id).is_some() && !bucket.is_settled());
            let moved: Vec<_> =
                moved.map(|bucket| Move { id: bucket.id, generation: bucket.generation }).collect();
            (moved, world.elect(FIRST_GROUP))
        });
        if let Some(leader) = leader {
            let id = sim.with(|world| {
                let is_due = world.volumes().next().is_some() && world.view().directory.store_id().is_none();
                is_due.then(|| world.random.next_u64())
            });
            id.inspect(|id| _ = sim.commit(&Command::Keyspace(KeyspaceChange::IdentifyStore { id: *id })));
            if !buckets.is_empty() {
                _ = sim.commit(&Command::Keyspace(KeyspaceChange::SettleMoves(buckets)));
            }
            let (view, inputs) =
                sim.with(|world| (world.view().clone(), (world.views.len(), world.dead(leader))));
            if planned_for.replace(inputs.clone()).as_ref() != Some(&inputs) {
                let plan = |kind| {
                    placement::plan(&view.members, &view.directory, kind, |member| inputs.1.contains(&member))
                };
                let moves = [GroupKind::Bucket, GroupKind::Volume].map(plan).concat();
                if !moves.is_empty() {
                    _ = sim.commit(&Command::Keyspace(KeyspaceChange::Place(moves)));
                }
            }
        }
        sim.runtime.sleep(LOOK_MS).await;
    }
}

impl World {
    fn dead(&self, leader: u64) -> Vec<u64> {
        let is_long_ago = |since: u64| self.runtime.now() >= since + self.settings.dead_ms;
        let silent = self
            .members
            .iter()
            .filter(|(id, member)| !self.can_reach(leader, **id) && is_long_ago(member.down_since));
        silent.map(|(id, _)| *id).collect()
    }

    /// Returns the voters that are not drained.
    pub fn usable(&self) -> Vec<u64> {
        let view = self.view();
        view.members
            .voters()
            .filter(|id| !view.directory.nodes().get(id).is_some_and(|node| node.is_drained))
            .collect()
    }

    fn has_spare_member(&self) -> bool {
        self.usable().len() > 3
    }

    /// Destroys a member permanently, unless the replicas could not tolerate the loss.
    fn destroy(&mut self, id: u64) -> Option<()> {
        let blocks = self.members.get(&id)?.block_ids();
        let is_needed =
            |group: &quorate_kv::Keyspace| group.replicas.contains(&id) && group.serving().count() < 3;
        if self.view().groups().any(is_needed) || !blocks.iter().all(|block| self.can_lose_copy(*block)) {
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
    pub fn grow(&self) -> Option<()> {
        let id = self.world().next_member()?;
        let add = MemberChange::Add {
            id,
            peer_urls: published(id).peer_urls,
            is_learner: true,
            max_learners: 9,
            strict: false,
        };
        self.commit(&Command::Member(add)).ok()?;
        self.join(id);
        Some(())
    }

    /// Starts a learner with an empty disk, and promotes it a little later.
    fn join(&self, id: u64) {
        self.with(|world| {
            world.members.insert(id, Member::new(world.views.len() - 1, Origin::Joined));
            world.last_member = id;
        });
        self.start(id);
        let (sim, quorate_kv::Member { name, client_urls, .. }) = (self.clone(), published(id));
        self.runtime.spawn(None, async move {
            sim.idle(500).await;
            _ = sim.commit(&Command::Publish(Publish { member: id, name, client_urls }));
            _ = sim.commit(&Command::Member(MemberChange::Promote { id, strict: false }));
        });
    }

    pub fn wipe(&self, old: u64) -> Option<()> {
        let (new, is_removed) = self.with(|world| {
            let (new, is_removed) =
                (world.next_member()?, world.has_spare_member() && world.random.percent(40));
            // One at a time: the member that replaces the last must have been promoted.
            let is_whole = world.view().members.learners().next().is_none() && world.settings.founders >= 3;
            is_whole.then(|| world.destroy(old))?.map(|()| (new, is_removed))
        })?;
        if is_removed {
            return self.commit(&Command::Member(MemberChange::Remove { id: old, strict: false })).ok();
        }
        self.commit(&Command::Member(MemberChange::Replace { old, new })).ok()?;
        self.join(new);
        Some(())
    }

    pub fn drain(&self, member: u64) -> Option<()> {
        let set = move |is_drained| {
            Command::Keyspace(KeyspaceChange::Node {
                member,
                settings: NodeSettings { is_drained, ..Default::default() },
            })
        };
        self.with(|world| world.has_spare_member() && world.usable().contains(&member)).then_some(())?;
        self.commit(&set(true)).ok()?;
        let sim = self.clone();
        self.runtime.spawn(None, async move {
            sim.idle(4_000).await;
            let is_gone = sim.with(|world| {
                let is_empty = !world.view().groups().any(|group| group.is_held_by(member));
                world.is_faulty && is_empty && world.usable().len() >= 3 && world.destroy(member).is_some()
            });
            if is_gone {
                _ = sim.commit(&Command::Member(MemberChange::Remove { id: member, strict: false }));
            } else if sim.with(|world| world.is_faulty && world.random.percent(50)) {
                _ = sim.commit(&set(false));
            }
        });
        Some(())
    }

    /// Places a group on any three members, and often back soon after.
    pub fn move_group(&self) -> Option<()> {
        let (group, replicas) = self.with(|world| {
            let (groups, mut replicas): (Vec<_>, _) =
                (world.view().groups().cloned().collect(), world.usable());
            while replicas.len() > 3 {
                replicas.remove(world.random.below(replicas.len() as u64) as usize);
            }
            world
                .pick(&groups)
                .filter(|group| group.replicas != replicas && replicas.len() == 3)
                .zip(Some(replicas))
        })?;
        let place =
            move |replicas| Command::Keyspace(KeyspaceChange::Place(vec![Placed { id: group.id, replicas }]));
        self.commit(&place(replicas)).ok()?;
        let sim = self.clone();
        self.runtime.spawn(None, async move {
            sim.idle(1_500).await;
            if group.replicas.len() == 3 && sim.with(|world| world.is_faulty && world.random.percent(50)) {
                _ = sim.commit(&place(group.replicas));
            }
        });
        Some(())
    }
}
