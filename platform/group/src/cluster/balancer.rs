//! Moves replicas and leaderships to the members that [`placement`] chooses, a few at a time.

mod history;
mod limits;
mod scheduler;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use quorate_kv::{
    BalancingChange, Directory, DirectoryChange, DirectoryEntry, GroupKind, Members, Move, Placement, levels,
};
use quorate_protocol::NodeId;

use super::decision::Decision;
use super::placement::{self, Leaders};
use super::space::Space;
use crate::{FIRST_GROUP, GroupId};
use scheduler::Scheduler;

/// The maximum number of leaderships that a member transfers at a time. Each transfer pauses its group
/// briefly.
const MAX_TRANSFERS: usize = 4;

/// Returns the member's election priority in a group. The configured priority applies only to the first
/// group. In the other groups the balancer chooses the leader, so a priority would make the core and the
/// balancer pass the leadership back and forth.
pub fn election_priority(group: GroupId, configured: u8) -> u8 {
    if group == FIRST_GROUP { configured } else { 0 }
}

/// Returns true if a move is in progress for this directory entry. An entry that has lost all its replicas
/// does not count: its move may never end.
fn is_moving(entry: &DirectoryEntry) -> bool {
    !entry.is_settled() && entry.serving().next().is_some()
}

#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// The interval between checks of the cluster's balance while a move is in progress.
    pub busy_ticks: u64,
    /// The interval between checks of the cluster's balance while no move is in progress.
    pub idle_ticks: u64,
    /// The interval between two batches of leadership transfers.
    pub transfer_ticks: u64,
    /// A member that is disconnected for this many ticks counts as dead, and its replicas are replaced.
    pub dead_ticks: u64,
}

impl Default for Timing {
    /// Returns the defaults for ticks of 10 ms.
    fn default() -> Self {
        Timing { busy_ticks: 10, idle_ticks: 500, transfer_ticks: 100, dead_ticks: 30_000 }
    }
}

impl Timing {
    /// How long a member keeps a leadership after it has ceased to be the preferred leader, and the longest
    /// pause within one withdrawal. A minute by default.
    fn hysteresis_ticks(self) -> u64 {
        self.idle_ticks.saturating_mul(12)
    }

    /// The interval between two samples of the groups' loads. Half a minute by default.
    fn sample_ticks(self) -> u64 {
        self.idle_ticks.saturating_mul(6)
    }

    /// The least time between two moves of a group for its load. Ten minutes by default.
    fn cooling_ticks(self) -> u64 {
        self.dead_ticks.saturating_mul(2)
    }

    /// How long a move counts against the limits, and how long a member that a move has filled gets no
    /// optional moves. An hour by default.
    fn overdue_ticks(self) -> u64 {
        self.dead_ticks.saturating_mul(12)
    }
}

/// The cluster as one member sees it.
pub struct Cluster<'a> {
    pub own: NodeId,
    pub members: &'a Members,
    pub directory: &'a Directory,
    pub is_connected: &'a dyn Fn(NodeId) -> bool,
    /// Returns true if this member leads the given group.
    pub leads: &'a dyn Fn(GroupId) -> bool,
}

impl Cluster<'_> {
    fn is_up(&self, member: u64) -> bool {
        member == self.own.0 || (self.is_connected)(NodeId(member))
    }

    /// Returns the member that should lead each group below cluster level 7. See [`Balancer::leaders`].
    pub fn leaders(&self) -> BTreeMap<GroupId, NodeId> {
        placement::leaders(self.members, self.directory, |member| self.is_up(member))
    }

    /// Returns, for each group, the member that should campaign at once when the group starts. Normally this
    /// is the group's intended [leader](Self::leaders). If that member hangs or is stopping (`is_unfit`),
    /// another member is chosen, so that the group need not wait for an election timeout.
    pub fn first_leaders(&self, is_unfit: impl Fn(NodeId) -> bool) -> BTreeMap<GroupId, NodeId> {
        let mut leaders = self.leaders();
        let unfit: BTreeSet<u64> =
            self.members.full_members().filter(|member| is_unfit(NodeId(*member))).collect();
        if leaders.values().any(|leader| unfit.contains(&leader.0)) {
            leaders.retain(|_, leader| !unfit.contains(&leader.0));
            let is_fit = |member| self.is_up(member) && !unfit.contains(&member);
            for (group, substitute) in placement::leaders(self.members, self.directory, is_fit) {
                leaders.entry(group).or_insert(substitute);
            }
        }
        leaders
    }
}

#[derive(Debug, Default)]
pub struct Moves {
    /// Replica moves to propose to the first group.
    pub replicas: Vec<Placement>,
    /// The pinned entries that must move, because one of their members must be replaced.
    pub unpins: Vec<Move>,
    /// All chosen leaders, if they are to change.
    pub leaders: Option<BTreeMap<GroupId, u64>>,
    /// The earlier decisions that have now taken effect, for the host's log.
    pub confirmed: Vec<Decision>,
    /// The members whose disks the host should measure now, for [`Balancer::set_space`].
    pub to_measure: Vec<u64>,
    /// Leadership transfers for groups that this member leads.
    pub leaderships: Vec<(GroupId, NodeId)>,
    /// Ticks until the next check of the cluster's balance, unless the members or the directory change
    /// earlier.
    pub wait_ticks: u64,
}

impl Moves {
    /// Returns the change to propose to the first group.
    pub fn change(&self) -> Option<DirectoryChange> {
        let placed = self.replicas.clone();
        match self.leaders.clone() {
            _ if !self.unpins.is_empty() => Some(DirectoryChange::Unpin(self.unpins.clone())),
            Some(leaders) => Some(DirectoryChange::Balancing(BalancingChange::Leaders { leaders, placed })),
            None => (!placed.is_empty()).then_some(DirectoryChange::Place(placed)),
        }
    }
}

#[derive(Debug, Default)]
pub struct Balancer {
    timing: Timing,
    level: u32,
    is_measuring: bool,
    scheduler: Scheduler,
    /// The groups of which this member has recently been the preferred leader, and the last tick of that.
    preferred_at: BTreeMap<GroupId, u64>,
    transferred_at: u64,
}

impl Balancer {
    /// Returns a balancer that assumes that all disks have room.
    pub fn new(timing: Timing) -> Self {
        Balancer { timing, ..Balancer::default() }
    }

    /// Returns a balancer that moves replicas only to disks with room, and from level 7 on weighs sizes and
    /// loads. Its host must answer [`Moves::to_measure`].
    pub fn measuring(timing: Timing) -> Self {
        Balancer { is_measuring: true, ..Balancer::new(timing) }
    }

    /// Sets the cluster's level.
    pub fn set_level(&mut self, level: u32) {
        self.level = level;
    }

    /// Takes a measurement, which must have an entry for each member of [`Moves::to_measure`].
    pub fn set_space(&mut self, space: Space, now: u64) {
        self.scheduler.set_space(space, self.timing, now);
    }

    /// Takes all replicas, by member and id, that are now withdrawn for lack of space. One that stays so
    /// for [`Timing::dead_ticks`] is replaced.
    pub fn set_withdrawn(&mut self, replicas: impl IntoIterator<Item = (u64, GroupId)>, now: u64) {
        self.scheduler.set_withdrawn(replicas.into_iter(), self.timing, now);
    }

    /// Returns the member that should lead each group at the cluster's level.
    pub fn leaders(&self, cluster: &Cluster<'_>) -> BTreeMap<GroupId, NodeId> {
        self.first_leaders(cluster, |_| false)
    }

    /// Like [`Cluster::first_leaders`], at the cluster's level.
    pub fn first_leaders(
        &self,
        cluster: &Cluster<'_>,
        is_unfit: impl Fn(NodeId) -> bool,
    ) -> BTreeMap<GroupId, NodeId> {
        if self.level < levels::LEADERS_BY_KIND {
            return cluster.first_leaders(is_unfit);
        }
        let fit = BTreeSet::from_iter(
            cluster.members.full_members().filter(|id| cluster.is_up(*id) && !is_unfit(NodeId(*id))),
        );
        Leaders::new(cluster.members, cluster.directory, |member| fit.contains(&member)).intended
    }

    /// Returns the moves to start now. `now` is in ticks since the member started.
    pub fn balance(&mut self, cluster: &Cluster<'_>, now: u64) -> Moves {
        self.balance_among(cluster, now, |_, _| true)
    }

    /// Like [`balance`](Self::balance), but postpones a leadership transfer while `can_lead` is false for the
    /// group and its intended leader.
    pub fn balance_among(
        &mut self,
        cluster: &Cluster<'_>,
        now: u64,
        can_lead: impl Fn(GroupId, NodeId) -> bool,
    ) -> Moves {
        let moving = cluster.directory.iter().filter(|(_, group)| is_moving(group)).count();
        let mut moves = Moves::default();
        match (cluster.leads)(FIRST_GROUP) {
            true => moves = self.scheduler.schedule(cluster, self.timing, self.level, self.is_measuring, now),
            false => self.scheduler = Scheduler::default(),
        }
        let mut leaderships = Vec::new();
        let may_transfer = now >= self.transferred_at + self.timing.transfer_ticks;
        if may_transfer {
            self.transferred_at = now;
            let is_misplaced = |(group, leader): &(GroupId, NodeId)| {
                *leader != cluster.own
                    && (cluster.leads)(*group)
                    && !cluster.directory.cache_settings(*group).is_volatile
            };
            leaderships.extend(self.due_leaders(cluster, now).into_iter().filter(is_misplaced));
        }
        let wait_ticks = match moving + moves.replicas.len() + moves.unpins.len() {
            0 if may_transfer && leaderships.is_empty() => self.timing.idle_ticks,
            0 => self.timing.transfer_ticks,
            _ => self.timing.busy_ticks,
        };
        leaderships.retain(|(group, leader)| can_lead(*group, *leader));
        leaderships.truncate(MAX_TRANSFERS);
        Moves { leaderships, wait_ticks, ..moves }
    }

    /// Returns the intended leaders, except for the groups that this member keeps for now. It keeps a group
    /// while the imbalance is recent and small: it has lately been the preferred leader, and it leads at most
    /// one group of that kind more than the bound.
    fn due_leaders(&mut self, cluster: &Cluster<'_>, now: u64) -> BTreeMap<GroupId, NodeId> {
        if self.level < levels::LEADERS_BY_KIND {
            return cluster.leaders();
        }
        let Cluster { own, members, directory, .. } = *cluster;
        let up = BTreeSet::from_iter(members.full_members().filter(|member| cluster.is_up(*member)));
        let Leaders { preferred, mut intended } = Leaders::new(members, directory, |id| up.contains(&id));
        self.preferred_at.retain(|_, at| now < at.saturating_add(self.timing.hysteresis_ticks()));
        self.preferred_at
            .extend(preferred.iter().filter(|(_, to)| **to == own).map(|(group, _)| (*group, now)));
        for kind in GroupKind::ALL {
            let is_kept = |group: &&DirectoryEntry| {
                self.preferred_at.contains_key(&group.id)
                    && !directory.balancing().leaders.contains_key(&group.id)
                    && group.serving().any(|id| id == own.0)
                    && (cluster.leads)(group.id)
            };
            let mut kept = Vec::from_iter(directory.of_kind(kind).map(|(_, group)| group).filter(is_kept));
            kept.sort_by_key(|group| (intended.get(&group.id) != Some(&own), group.id));
            for group in kept.into_iter().take(Leaders::bound(members, directory, kind) + 1) {
                intended.remove(&group.id);
            }
        }
        intended
    }
}
