//! Moves replicas and leaderships to the members that [`placement`] chooses, a few at a time.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use quorate_kv::{Directory, DirectoryEntry, GroupKind, Members, Placement};
use quorate_protocol::NodeId;

use super::placement;
use crate::{FIRST_GROUP, GroupId};

/// The maximum number of directory entries of one kind that move at a time. The limit is per kind because
/// moving a volume can take hours, and must not hold up keyspaces.
const MAX_MOVING: usize = 16;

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
/// does not count: its move may never end, and must not hold up other moves.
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

    /// Returns the member that should lead each group.
    pub fn leaders(&self) -> BTreeMap<GroupId, NodeId> {
        placement::leaders(self.members, self.directory, |member| self.is_up(member))
    }

    /// Returns, for each group, the member that should campaign at once when the group starts. Normally this
    /// is the group's intended [leader](Self::leaders). If that member hangs or is stopping (`is_unfit`),
    /// another member is chosen, so that the group need not wait for an election timeout.
    pub fn first_leaders(&self, is_unfit: impl Fn(NodeId) -> bool) -> BTreeMap<GroupId, NodeId> {
        let mut leaders = self.leaders();
        let unfit: BTreeSet<u64> = self.members.voters().filter(|member| is_unfit(NodeId(*member))).collect();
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

#[derive(Debug)]
pub struct Moves {
    /// Replica moves to propose to the first group.
    pub replicas: Vec<Placement>,
    /// Leadership transfers for groups that this member leads.
    pub leaderships: Vec<(GroupId, NodeId)>,
    /// Ticks until the next check of the cluster's balance, unless the members or the directory change
    /// earlier.
    pub wait_ticks: u64,
}

#[derive(Debug, Default)]
pub struct Balancer {
    timing: Timing,
    /// For each unreachable member, the tick at which the first group's leader first failed to reach it.
    silent: BTreeMap<u64, u64>,
    transferred_at: u64,
}

impl Balancer {
    pub fn new(timing: Timing) -> Self {
        Balancer { timing, ..Balancer::default() }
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
        let replicas = self.place(cluster, now);
        let mut leaderships = Vec::new();
        let may_transfer = now >= self.transferred_at + self.timing.transfer_ticks;
        if may_transfer {
            self.transferred_at = now;
            let is_misplaced = |(group, leader): &(GroupId, NodeId)| {
                *leader != cluster.own
                    && (cluster.leads)(*group)
                    && !cluster.directory.cache_settings(*group).is_volatile
            };
            leaderships.extend(cluster.leaders().into_iter().filter(is_misplaced));
        }
        let wait_ticks = match moving + replicas.len() {
            0 if may_transfer && leaderships.is_empty() => self.timing.idle_ticks,
            0 => self.timing.transfer_ticks,
            _ => self.timing.busy_ticks,
        };
        leaderships.retain(|(group, leader)| can_lead(*group, *leader));
        leaderships.truncate(MAX_TRANSFERS);
        Moves { replicas, leaderships, wait_ticks }
    }

    fn place(&mut self, cluster: &Cluster<'_>, now: u64) -> Vec<Placement> {
        if !(cluster.leads)(FIRST_GROUP) {
            self.silent.clear();
            return Vec::new();
        }
        let down = cluster.members.voters().filter(|member| !cluster.is_up(*member));
        self.silent = down.map(|member| (member, *self.silent.get(&member).unwrap_or(&now))).collect();
        let is_dead =
            |member| self.silent.get(&member).is_some_and(|since| now - since >= self.timing.dead_ticks);
        let plan = |kind| {
            let moving = cluster.directory.of_kind(kind).filter(|(_, group)| is_moving(group)).count();
            let planned = placement::plan(cluster.members, cluster.directory, kind, is_dead);
            planned.into_iter().take(MAX_MOVING.saturating_sub(moving))
        };
        GroupKind::ALL.into_iter().flat_map(plan).collect()
    }
}
