//! Moves replicas and leaderships to where they ought to be ([`placement`]), some at a time.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_kv::{Directory, GroupKind, Members, Placed};
use quorate_protocol::NodeId;

use super::placement;
use crate::{FIRST_GROUP, GroupId};

/// Entries of a kind that are being moved at a time, at most. Volumes can take hours, and must not hold up keyspaces.
const MAX_MOVING: usize = 16;

/// Leaderships that a node transfers at a time, at most: each group pauses for a moment.
const MAX_TRANSFERS: usize = 4;

/// A node's priority counts in the first group only. Elsewhere, the core and the balancer would pass the leadership back and forth.
pub fn election_priority(group: GroupId, configured: u8) -> u8 {
    if group == FIRST_GROUP { configured } else { 0 }
}

#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// Until the next look while something moves.
    pub busy_ticks: u64,
    /// The same while nothing does.
    pub idle_ticks: u64,
    /// Between two rounds of transfers.
    pub transfer_ticks: u64,
    /// After this long without a connection a member counts as dead, and its replicas are replaced.
    pub dead_ticks: u64,
}

impl Default for Timing {
    /// For ticks of 10 ms.
    fn default() -> Self {
        Timing { busy_ticks: 10, idle_ticks: 500, transfer_ticks: 100, dead_ticks: 30_000 }
    }
}

/// The cluster as one node sees it.
pub struct Cluster<'a> {
    pub own: NodeId,
    pub members: &'a Members,
    pub directory: &'a Directory,
    pub is_connected: &'a dyn Fn(NodeId) -> bool,
    /// Whether this node leads a group.
    pub leads: &'a dyn Fn(GroupId) -> bool,
}

impl Cluster<'_> {
    fn is_up(&self, member: u64) -> bool {
        member == self.own.0 || (self.is_connected)(NodeId(member))
    }

    /// Who should lead each group.
    pub fn leaders(&self) -> BTreeMap<GroupId, NodeId> {
        placement::leaders(self.members, self.directory, |member| self.is_up(member))
    }
}

#[derive(Debug)]
pub struct Moves {
    /// To be proposed to the first group.
    pub replicas: Vec<Placed>,
    /// Of groups that this node leads.
    pub leaderships: Vec<(GroupId, NodeId)>,
    /// When to look again, unless the members or the directory change before.
    pub wait_ticks: u64,
}

#[derive(Debug, Default)]
pub struct Balancer {
    timing: Timing,
    /// Since when a member cannot be reached, as the first group's leader sees it.
    silent: BTreeMap<u64, u64>,
    transferred_at: u64,
}

impl Balancer {
    pub fn new(timing: Timing) -> Self {
        Balancer { timing, ..Balancer::default() }
    }

    /// `now`: ticks since the node started.
    pub fn balance(&mut self, cluster: &Cluster<'_>, now: u64) -> Moves {
        let moving = cluster.directory.iter().filter(|(_, group)| !group.is_settled()).count();
        let replicas = self.place(cluster, now);
        let mut leaderships = Vec::new();
        let may_transfer = now >= self.transferred_at + self.timing.transfer_ticks;
        if may_transfer {
            self.transferred_at = now;
            let is_misplaced =
                |(group, leader): &(GroupId, NodeId)| *leader != cluster.own && (cluster.leads)(*group);
            leaderships.extend(cluster.leaders().into_iter().filter(is_misplaced).take(MAX_TRANSFERS));
        }
        let wait_ticks = match moving + replicas.len() {
            0 if may_transfer && leaderships.is_empty() => self.timing.idle_ticks,
            0 => self.timing.transfer_ticks,
            _ => self.timing.busy_ticks,
        };
        Moves { replicas, leaderships, wait_ticks }
    }

    fn place(&mut self, cluster: &Cluster<'_>, now: u64) -> Vec<Placed> {
        if !(cluster.leads)(FIRST_GROUP) {
            self.silent.clear();
            return Vec::new();
        }
        let down = cluster.members.voters().filter(|member| !cluster.is_up(*member));
        self.silent = down.map(|member| (member, *self.silent.get(&member).unwrap_or(&now))).collect();
        let is_dead =
            |member| self.silent.get(&member).is_some_and(|since| now - since >= self.timing.dead_ticks);
        let plan = |kind| {
            let moving = cluster.directory.of_kind(kind).filter(|(_, group)| !group.is_settled()).count();
            let planned = placement::plan(cluster.members, cluster.directory, kind, is_dead);
            planned.into_iter().take(MAX_MOVING.saturating_sub(moving))
        };
        GroupKind::ALL.into_iter().flat_map(plan).collect()
    }
}
