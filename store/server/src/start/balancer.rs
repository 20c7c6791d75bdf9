//! Moves replicas and leaderships of keyspaces to where they ought to be ([`placement`]).
//!
//! The leader of the first group says in the directory where replicas go, some at a time. The leader of each keyspace's group changes
//! the membership accordingly, and its node reports here when that is done. A leadership that another member should have is
//! transferred to it.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorate_api::ApiError;
use quorate_keyspace::placement;
use quorate_kv::{Command, Directory, KeyspaceChange, Placed};
use quorate_protocol::NodeId;

use crate::group::Group;
use crate::node::groups::GroupId;

/// Keyspaces that are being moved at a time, at most.
const MAX_MOVING: usize = 16;

/// Leaderships that a node transfers at a time, at most: each keyspace pauses for a moment.
const MAX_TRANSFERS: usize = 4;

/// Until the next look while something moves, and otherwise.
const BUSY_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_INTERVAL: Duration = Duration::from_secs(5);

/// Between two rounds of transfers.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(1);

/// After this long without a connection a member counts as dead, and its replicas are replaced.
const DEAD_AFTER: Duration = Duration::from_secs(300);

pub struct Balancer {
    cluster: Arc<Group>,
    /// Since when a member cannot be reached, as the leader sees it.
    silent: HashMap<u64, Instant>,
    transferred_at: Instant,
    /// A change of the directory is on its way.
    is_proposing: Arc<AtomicBool>,
}

impl Balancer {
    pub fn new(cluster: &Arc<Group>) -> Self {
        Balancer {
            cluster: Arc::clone(cluster),
            silent: HashMap::new(),
            transferred_at: Instant::now(),
            is_proposing: Arc::default(),
        }
    }

    /// Do what is to be done now. Returns when to look again.
    pub fn balance(&mut self, directory: &Directory) -> Duration {
        let moving = directory.iter().filter(|(_, keyspace)| !keyspace.is_settled()).count();
        let settled = self.settled(directory);
        let has_settled = !settled.is_empty();
        if has_settled {
            self.propose(KeyspaceChange::Settle(settled));
        }
        let placed = self.place(directory, moving);
        let has_transfers = self.transfer(directory);
        match moving > 0 || has_settled || placed {
            true => BUSY_INTERVAL,
            false if has_transfers => TRANSFER_INTERVAL,
            false => IDLE_INTERVAL,
        }
    }

    /// Who should lead each keyspace.
    pub fn leaders(&self, directory: &Directory) -> BTreeMap<GroupId, NodeId> {
        let (own, peers) = (self.cluster.member(), &self.cluster.node.peers);
        let is_up = |id: u64| id == own || peers.is_connected(NodeId(id));
        placement::leaders(&self.cluster.view.table(), directory, is_up)
    }

    /// The keyspaces that this node leads and that have moved.
    fn settled(&self, directory: &Directory) -> Vec<Placed> {
        let moving = directory.iter().filter(|(_, keyspace)| !keyspace.is_settled());
        let settled = moving.filter_map(|(name, keyspace)| {
            let group = self.cluster.keyspaces.get(name).filter(|group| group.id == keyspace.id)?;
            let has_moved = group.leadership.is_leader() && group.view.has_settled(&keyspace.replicas);
            has_moved.then(|| Placed { id: keyspace.id, replicas: keyspace.replicas.clone() })
        });
        settled.collect()
    }

    /// Returns true if replicas begin to move.
    fn place(&mut self, directory: &Directory, moving: usize) -> bool {
        if !self.cluster.leadership.is_leader() {
            self.silent.clear();
            return false;
        }
        let table = self.cluster.view.table();
        let (own, peers) = (self.cluster.member(), &self.cluster.node.peers);
        for id in table.voters() {
            match id == own || peers.is_connected(NodeId(id)) {
                true => _ = self.silent.remove(&id),
                false => _ = self.silent.entry(id).or_insert_with(Instant::now),
            }
        }
        let is_dead = |id: u64| self.silent.get(&id).is_some_and(|since| since.elapsed() >= DEAD_AFTER);
        let mut planned = placement::plan(&table, directory, is_dead);
        planned.truncate(MAX_MOVING.saturating_sub(moving));
        let has_planned = !planned.is_empty();
        if has_planned {
            tracing::info!(keyspaces = planned.len(), "replicas of keyspaces are moved");
            self.propose(KeyspaceChange::Place(planned));
        }
        has_planned
    }

    /// One at a time: what it changes comes back with the next directory.
    fn propose(&self, change: KeyspaceChange) {
        if self.is_proposing.swap(true, Ordering::SeqCst) {
            return;
        }
        let (cluster, is_proposing) = (Arc::clone(&self.cluster), Arc::clone(&self.is_proposing));
        self.cluster.node.runtime.spawn(async move {
            let proposed = cluster.propose_as_node(&Command::Keyspace(change)).await;
            if let Err(error) = proposed.and_then(|applied| applied.outcome.map_err(ApiError::from)) {
                tracing::warn!("replicas of keyspaces are moved later: {}", error.text());
            }
            is_proposing.store(false, Ordering::SeqCst);
        });
    }

    /// Transfer leaderships that other members should have. Returns true if there are any.
    fn transfer(&mut self, directory: &Directory) -> bool {
        if self.transferred_at.elapsed() < TRANSFER_INTERVAL {
            return true;
        }
        self.transferred_at = Instant::now();
        let (leaders, own) = (self.leaders(directory), NodeId(self.cluster.member()));
        let mut transfers = 0;
        for (name, keyspace) in directory.iter() {
            let Some(owner) = leaders.get(&keyspace.id).filter(|owner| **owner != own) else { continue };
            let group = self.cluster.keyspaces.get(name).filter(|group| group.leadership.is_leader());
            if let Some(group) = group {
                group.consensus().transfer_leadership(*owner);
                transfers += 1;
                if transfers == MAX_TRANSFERS {
                    break;
                }
            }
        }
        transfers > 0
    }
}
