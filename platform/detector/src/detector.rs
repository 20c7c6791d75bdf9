//! The detector's inputs, and the actions that follow from them.

mod verdicts;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::mem;

use quorate_protocol::{Membership, NodeId};

use crate::GroupId;
use crate::condition::{Condition, Dropout, Handicap};
use crate::disk::{Disk, DiskSample};
use crate::peer::{Liveness, Peer};
use crate::timing::{Debounced, Timing};

/// What the host must do after a tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Wake the quiescent groups that this peer leads, since they have no election timer.
    Suspect(NodeId),
    /// Close the connections with this peer, and dial it again. TCP alone would take minutes to give up, and
    /// as long to notice that the peer is back.
    Reconnect(NodeId),
    /// Fail the calls and streams that are in progress with this peer.
    AbortCalls(NodeId),
    /// Messages between this peer and the local replica of a group, or of all groups, have begun or ceased to
    /// be dropped. Tell the replica as if the connection had been reset.
    ResetLink { peer: NodeId, group: Option<GroupId> },
    /// Send [`Detector::condition`] to all peers. The host also sends it on each new connection.
    Announce,
}

/// A replica on this member.
#[derive(Clone, Debug)]
pub struct LocalReplica {
    pub group: GroupId,
    pub membership: Membership,
    /// True if the group takes no new data while one of its replicas is low on space.
    pub needs_space: bool,
}

/// See the [crate].
#[derive(Clone, Debug)]
pub struct Detector {
    own: NodeId,
    timing: Timing,
    /// The detector's clock, which stands still while the member is paused.
    now_ms: u64,
    peers: BTreeMap<NodeId, Peer>,
    disk: Disk,
    broken_link: Debounced,
    lastingly_broken_link: Debounced,
    diverged: BTreeSet<GroupId>,
    failed: BTreeSet<GroupId>,
    is_starting: bool,
    hears_nobody: bool,
    condition: Condition,
    announced_ms: u64,
    /// The actions that the next tick returns.
    actions: Vec<Action>,
}

impl Detector {
    pub fn new(own: NodeId, timing: Timing) -> Detector {
        Detector {
            own,
            timing,
            now_ms: 0,
            peers: BTreeMap::new(),
            disk: Disk::default(),
            broken_link: Debounced::default(),
            lastingly_broken_link: Debounced::default(),
            diverged: BTreeSet::new(),
            failed: BTreeSet::new(),
            is_starting: false,
            hears_nobody: false,
            condition: Condition::default(),
            announced_ms: 0,
            actions: Vec::new(),
        }
    }

    pub fn set_timing(&mut self, timing: Timing) {
        self.timing = timing;
    }

    /// A member that is starting does not drop out, since it needs its peers to open its ports.
    pub fn set_starting(&mut self, is_starting: bool) {
        self.is_starting = is_starting;
    }

    /// Begins to watch a peer. Inputs about other members are ignored.
    pub fn add_peer(&mut self, id: NodeId) {
        self.peers.entry(id).or_default();
    }

    pub fn remove_peer(&mut self, id: NodeId) {
        self.peers.remove(&id);
    }

    /// Records that the connection on which this member sends to a peer has been made.
    pub fn on_connected(&mut self, id: NodeId) {
        self.observe(id, |peer, now_ms| {
            peer.connected_ms = Some(now_ms);
            if !peer.has_timed_out {
                peer.heard_ms = now_ms;
                peer.answered_ms = now_ms;
            }
        });
    }

    pub fn on_disconnected(&mut self, id: NodeId) {
        self.observe(id, |peer, _| peer.connected_ms = None);
    }

    /// Records that something has arrived from a peer.
    pub fn on_received(&mut self, id: NodeId) {
        self.observe(id, |peer, now_ms| peer.heard_ms = now_ms);
    }

    pub fn on_pong(&mut self, id: NodeId) {
        self.observe(id, |peer, now_ms| {
            peer.heard_ms = now_ms;
            peer.answered_ms = now_ms;
        });
    }

    pub fn on_condition(&mut self, id: NodeId, condition: Condition) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        let before = peer.condition.take().unwrap_or_default();
        follow_withdrawals(id, &before, peer.condition.insert(condition), &mut self.actions);
        self.on_received(id);
    }

    /// Records whether the local replica of a group is known to differ from the majority's.
    pub fn set_diverged(&mut self, group: GroupId, is_diverged: bool) {
        match is_diverged {
            true => self.diverged.insert(group),
            false => self.diverged.remove(&group),
        };
    }

    /// Records whether the state machine of a local replica has failed. Such a replica is withdrawn even if
    /// its group needs it.
    pub fn set_failed(&mut self, group: GroupId, has_failed: bool) {
        match has_failed {
            true => self.failed.insert(group),
            false => self.failed.remove(&group),
        };
    }

    /// Returns true if the next [`tick`](Self::tick) needs the list of replicas, which can be long.
    pub fn needs_replicas(&self) -> bool {
        self.disk.slow.is_set || self.disk.low.is_set
    }

    /// Advances the time. Without `replicas`, none is withdrawn.
    pub fn tick(&mut self, elapsed_ms: u64, disk: DiskSample, replicas: &[LocalReplica]) -> Vec<Action> {
        self.now_ms += elapsed_ms.min(self.timing.suspicion_ms.div_ceil(4));
        self.disk.observe(disk, self.now_ms, self.timing);
        self.judge_peers();
        self.judge_reception();
        let condition = self.assess(replicas);
        // An unchanged condition is repeated, since a congested link may have dropped it.
        if condition != self.condition || self.now_ms >= self.announced_ms + self.timing.recovery_ms() {
            self.announced_ms = self.now_ms;
            self.actions.push(Action::Announce);
            for id in self.peers.keys() {
                follow_withdrawals(*id, &self.condition, &condition, &mut self.actions);
            }
            self.condition = condition;
        }
        mem::take(&mut self.actions)
    }

    /// Applies an observation to a peer, and judges the peer again.
    fn observe(&mut self, id: NodeId, update: impl FnOnce(&mut Peer, u64)) {
        let Some(peer) = self.peers.get_mut(&id) else { return };
        update(peer, self.now_ms);
        let before = peer.liveness;
        peer.liveness = peer.judge(self.own, self.now_ms, self.timing);
        if peer.liveness == Liveness::Alive {
            // The peer may have missed entries of groups that have become quiescent since.
            if peer.has_timed_out && before == Liveness::Down {
                self.actions.push(Action::ResetLink { peer: id, group: None });
            }
            // Until it has been dialled again, the peer must not look like one that has ended.
            peer.has_timed_out &= peer.connected_ms.is_none();
        } else if peer.connected_ms.is_some() && !mem::replace(&mut peer.has_timed_out, true) {
            self.actions.push(Action::Suspect(id));
        }
        if peer.liveness == Liveness::Down {
            let is_new = before != Liveness::Down;
            self.actions.extend(is_new.then_some(Action::AbortCalls(id)));
            let is_due = |since_ms| is_new || self.now_ms >= since_ms + 2 * self.timing.recovery_ms();
            if peer.connected_ms.is_some_and(is_due) {
                peer.connected_ms = Some(self.now_ms);
                self.actions.push(Action::Reconnect(id));
            }
        }
    }

    fn judge_peers(&mut self) {
        let mut has_broken_link = false;
        for id in Vec::from_iter(self.peers.keys().copied()) {
            let is_direct = self.is_reachable(id);
            let is_seen =
                if is_direct { self.dropout_of(id).is_none() } else { self.is_reached_by_others(id) };
            has_broken_link |= is_seen && !is_direct;
            self.observe(id, |peer, now_ms| peer.seen_ms = if is_seen { now_ms } else { peer.seen_ms });
        }
        // Members notice a peer's death or return at different moments, which briefly looks the same.
        self.broken_link.observe(has_broken_link, self.now_ms, self.timing.timeout_ms, self.timing);
        self.lastingly_broken_link.observe(
            has_broken_link,
            self.now_ms,
            self.timing.lasting_ms(),
            self.timing,
        );
    }

    fn judge_reception(&mut self) {
        let hears_nobody = self.peers.values().any(|peer| peer.has_timed_out)
            && self.peers.values().all(|peer| self.now_ms - peer.heard_ms > self.timing.timeout_ms);
        if mem::replace(&mut self.hears_nobody, hears_nobody) && !hears_nobody {
            self.actions.extend(self.peers.keys().map(|id| Action::ResetLink { peer: *id, group: None }));
        }
    }

    fn assess(&self, replicas: &[LocalReplica]) -> Condition {
        let peers = |is_included: &dyn Fn(&Peer) -> bool| {
            self.peers.iter().filter(|(_, peer)| is_included(peer)).map(|(id, _)| *id).collect()
        };
        // A replica without a membership is still joining, so its group does not need it.
        let joined = || replicas.iter().filter(|replica| !replica.membership.is_empty());
        let may_drop_out = |cause: &Dropout| {
            let is_dispensable = |replica| self.is_dispensable(replica, *cause == Dropout::DiskFull);
            // By then, the durable writes of a group that needs this member have timed out in any case.
            let is_lasting = self.disk.waited_ms(self.now_ms) >= self.timing.lasting_ms();
            !self.is_starting && joined().any(is_dispensable) && (is_lasting || joined().all(is_dispensable))
        };
        let must_withdraw = |replica: &&LocalReplica| {
            replica.needs_space && self.disk.lastingly_low.is_set && self.is_dispensable(replica, true)
        };
        Condition {
            heard: peers(&|peer| self.now_ms - peer.heard_ms <= self.timing.suspicion_ms),
            reached: peers(&|peer| peer.is_reachable() && !peer.has_dropped_out()),
            handicap: Handicap {
                has_slow_disk: self.disk.slow.is_set,
                has_broken_link: self.broken_link.is_set,
                is_low_on_space: self.disk.low.is_set,
            },
            dropout: self.disk.failure().filter(may_drop_out),
            withdrawn: replicas
                .iter()
                .filter(must_withdraw)
                .map(|replica| replica.group)
                .chain(self.failed.iter().copied())
                .collect(),
            diverged: &self.diverged | &self.failed,
        }
    }

    /// Returns true if a group can elect a leader and commit entries without this member: one of its healthy
    /// voters reaches a quorum of them.
    fn is_dispensable(&self, replica: &LocalReplica, needs_space: bool) -> bool {
        let is_healthy = |it: Handicap| !(it.has_slow_disk || needs_space && it.is_low_on_space);
        let has_failed = |id| self.condition_of(id).is_some_and(|it| it.has_failed(replica.group));
        let counts = |id| id != self.own && !has_failed(id) && self.handicap_of(id).is_some_and(is_healthy);
        let could_lead = |leader: NodeId, condition: &Condition| {
            let follows = |id| id == leader || counts(id) && condition.reached.contains(&id);
            !condition.diverged.contains(&replica.group) && replica.membership.tolerance(follows).is_some()
        };
        let mut voters = replica.membership.voters().nodes().iter().copied().filter(|id| counts(*id));
        voters.any(|id| self.condition_of(id).is_some_and(|condition| could_lead(id, condition)))
    }
}

/// Adds the actions that follow when the member at either end of the link to `peer` changes its condition.
fn follow_withdrawals(peer: NodeId, before: &Condition, after: &Condition, actions: &mut Vec<Action>) {
    if before.dropout.is_some() != after.dropout.is_some() {
        actions.extend(after.dropout.map(|_| Action::AbortCalls(peer)));
        actions.push(Action::ResetLink { peer, group: None });
    } else {
        let changed = before.withdrawn.symmetric_difference(&after.withdrawn);
        actions.extend(changed.map(|group| Action::ResetLink { peer, group: Some(*group) }));
    }
}
