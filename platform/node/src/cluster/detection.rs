//! Runs the [failure detector](quorate_detector), and hands over the leaderships of a sick member.
//!
//! The detector has a thread of its own, which touches no disk, locks no state and runs no consensus core. So
//! it goes on while all other threads of the member wait for a disk that hangs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_detector::{Action, Condition, Dropout, Timing};
use quorate_pool::next_period;
use quorate_protocol::NodeId;

use super::Cluster;
use crate::node::groups::GroupId;
use crate::replica::Replica;

const TICK_INTERVAL: Duration = Duration::from_millis(100);
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// The election timeouts between two attempts to hand over a leadership. A failed attempt pauses the group
/// for one of them.
const RETRY_TIMEOUTS: u64 = 3;

impl Cluster {
    /// Runs the failure detector on the calling thread, until the member stops.
    pub fn detect_failures(&self) {
        let peers = &self.node.peers;
        peers.detector.write().set_timing(Timing::new(self.node.config.election_timeout_ms));
        let mut ticked_ms = self.node.now_ms();
        while !peers.is_stopping() {
            std::thread::sleep(TICK_INTERVAL);
            let before_ms = std::mem::replace(&mut ticked_ms, self.node.now_ms());
            self.tick_detector(ticked_ms - before_ms);
        }
    }

    fn tick_detector(&self, elapsed_ms: u64) {
        let peers = &self.node.peers;
        peers.report_arrivals();
        let before = peers.detector().condition().clone();
        // A member that has no room for the first group's snapshot will not become ready.
        let is_starting = !self.node.readiness.is_set() && !peers.lacks_room_for_snapshot(self.first.id);
        peers.detector.write().set_starting(is_starting);
        let is_sick = peers.detector().needs_replicas();
        let was_withdrawn = before.dropout.is_some() || !before.withdrawn.is_empty();
        let replicas = if is_sick || was_withdrawn { self.replicas() } else { Vec::new() };
        let described = Vec::from_iter(replicas.iter().map(|replica| replica.for_detector()));
        let disk = self.node.disk_watch.sample();
        let actions = peers.detector.write().tick(elapsed_ms, disk, &described);
        let after = peers.detector().condition().clone();
        peers.hears_nobody.store(peers.detector().hears_nobody(), Ordering::Relaxed);
        replicas.iter().for_each(|replica| replica.set_withdrawn(after.has_withdrawn(replica.id)));
        if before.dropout.is_none() && after.dropout.is_some() {
            peers.dropouts.send_replace(());
        }
        actions.iter().for_each(|action| peers.carry_out(*action));
        if actions.iter().any(|action| matches!(action, Action::Announce | Action::ResetLink { .. })) {
            self.node.groups.connected.notify_waiters();
            self.condition_changed.notify_one();
            log_changes(&self.node.events, &before, &after);
        }
    }

    /// Returns true if the leadership of a group may be transferred to a peer, which then keeps it.
    pub fn can_lead(&self, peer: NodeId, group: GroupId) -> bool {
        !self.is_peer_stopping(peer) && self.node.peers.detector().can_lead(peer, group)
    }

    /// Begins to transfer a leadership if a follower is fitter than this member. Returns true if it has.
    fn hand_over(&self, replica: &Replica) -> bool {
        // A volatile cache loses its keys with its leader, and one with a single table must load another.
        let cache = self.directory().cache_settings(replica.id);
        let is_costly = cache.is_volatile || cache.copies == 1;
        if is_costly && !self.node.peers.detector().has_lastingly_broken_link() {
            return false;
        }
        let mut followers = replica.view.current_followers();
        followers.retain(|peer| !self.is_peer_stopping(*peer));
        let successor = self.node.peers.detector().successor(replica.id, followers.into_iter());
        let Some(successor) = successor else { return false };
        let name = self.node.peers.name_of(successor);
        tracing::info!(group = replica.name(), "member {name} is healthier, and takes the leadership");
        self.transfer_leadership(replica, successor);
        true
    }
}

/// Hands over this member's leaderships whenever others are fitter for them.
pub async fn run_handovers(cluster: Arc<Cluster>) {
    let config = &cluster.node.config;
    let retry_interval = Duration::from_millis(RETRY_TIMEOUTS * config.election_timeout_ms);
    let mut attempts: BTreeMap<GroupId, Instant> = BTreeMap::new();
    let mut had_priority = true;
    loop {
        let condition = cluster.node.peers.detector().condition().clone();
        // A priority would make the next leader give the leadership back.
        let has_priority = condition.is_fit_to_lead(cluster.first.id);
        if std::mem::replace(&mut had_priority, has_priority) != has_priority {
            cluster.first.orderer().set_priority(if has_priority { config.election_priority } else { 0 });
        }
        if condition.handicap.is_none() && condition.diverged.is_empty() {
            cluster.condition_changed.notified().await;
            continue;
        }
        attempts.retain(|_, at| at.elapsed() < retry_interval);
        for replica in cluster.replicas().iter().filter(|replica| replica.leadership.is_leader()) {
            if !attempts.contains_key(&replica.id) && cluster.hand_over(replica) {
                attempts.insert(replica.id, Instant::now());
            }
        }
        tokio::time::sleep(TICK_INTERVAL).await;
    }
}

/// Probes the disks periodically. A disk that hangs blocks only one probe.
pub async fn run_probes(cluster: Arc<Cluster>) {
    loop {
        let node = Arc::clone(&cluster.node);
        let is_slow = node.peers.detector().condition().handicap.has_slow_disk;
        _ = tokio::task::spawn_blocking(move || node.disk_watch.probe(&node.config, is_slow)).await;
        next_period(PROBE_INTERVAL).await;
    }
}

fn log_changes(events: &crate::node::events::Events, before: &Condition, after: &Condition) {
    let [before, after] = [before, after].map(faults);
    for ((name, text, was_present), (.., is_present)) in before.into_iter().zip(after) {
        match (was_present, is_present) {
            (false, true) => {
                tracing::warn!("{text}");
                events.note("fault began", name);
            }
            (true, false) => {
                tracing::info!("this is over: {text}");
                events.note("fault ended", name);
            }
            _ => {}
        }
    }
}

/// Returns each fault that a member can have: its name in metrics, its text, and whether it is present.
pub(crate) fn faults(condition: &Condition) -> [(&'static str, &'static str, bool); 6] {
    let Condition { handicap, dropout, withdrawn, .. } = condition;
    [
        ("broken_link", "this member does not reach a peer that others reach", handicap.has_broken_link),
        ("slow_disk", "a write to the disk takes longer than the election timeout", handicap.has_slow_disk),
        ("low_space", "the disk is low on space", handicap.is_low_on_space),
        (
            "withdrawn",
            "replicas of topics, caches and virtual hosts have dropped out for lack of space",
            withdrawn.iter().any(|group| !condition.has_failed(*group)),
        ),
        (
            "stalled_disk",
            "this member has dropped out: its disk hangs",
            *dropout == Some(Dropout::DiskStalled),
        ),
        ("full_disk", "this member has dropped out: its disk is full", *dropout == Some(Dropout::DiskFull)),
    ]
}
