//! Whether a replica may take part in its group, lead it, and serve its clients.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_detector::LocalReplica;
use quorate_protocol::NodeId;

use super::Replica;
use crate::node::ManagerInput;
use crate::node::panics::{self, Panicked};

/// The interval at which a waiting request asks whether its replica is cut off.
const CUT_OFF_INTERVAL: Duration = Duration::from_millis(100);

/// Copies of what the [failure detector](quorate_detector) knows, so that requests need not lock it.
#[derive(Debug, Default)]
pub(super) struct Fitness {
    needs_space: AtomicBool,
    is_withdrawn: AtomicBool,
    is_diverged: AtomicBool,
    has_failed: AtomicBool,
}

impl Replica {
    /// Has this replica withdrawn as soon as the disk is low on space. Its service must then relay the
    /// group's requests to other replicas.
    pub fn withdraw_when_low_on_space(&self) {
        self.fitness.needs_space.store(true, Ordering::Relaxed);
    }

    /// Returns true while the replica exchanges no messages with its group, because of this member's disk
    /// or because it [has failed](Self::has_failed).
    pub fn is_withdrawn(&self) -> bool {
        self.fitness.is_withdrawn.load(Ordering::Relaxed) || self.has_failed()
    }

    pub(crate) fn set_withdrawn(&self, is_withdrawn: bool) {
        self.fitness.is_withdrawn.store(is_withdrawn, Ordering::Relaxed);
    }

    /// Returns true while the messages that this replica sends must be dropped.
    pub(super) fn is_muted(&self) -> bool {
        self.is_withdrawn()
            || self.node.peers.hears_nobody.load(Ordering::Relaxed) && self.leadership.is_leader()
    }

    /// See [`Detector::is_cut_off`](quorate_detector::Detector::is_cut_off).
    pub fn is_cut_off(&self) -> bool {
        let leader = self.leadership.leader().map(NodeId);
        self.view.with_membership(|membership| self.node.peers.detector().is_cut_off(membership, leader))
    }

    /// Returns true if the leader or a quorum answers. Unlike [`is_cut_off`](Self::is_cut_off), this notices
    /// a partition before a command that bars this member has returned.
    pub fn is_in_contact(&self) -> bool {
        let peers = &self.node.peers;
        let holds = |id: NodeId| id.0 == self.member() || peers.is_responsive(id);
        self.leadership.leader().is_some_and(|leader| peers.is_responsive(NodeId(leader)))
            || self.view.with_membership(|membership| membership.has_write_quorum(holds))
    }

    /// Waits for a request, or returns `None` once this replica is cut off from its group. That suits clients
    /// which try another member only after an error.
    pub async fn unless_cut_off<T>(&self, request: impl Future<Output = T>) -> Option<T> {
        let mut request = std::pin::pin!(request);
        loop {
            match tokio::time::timeout(CUT_OFF_INTERVAL, &mut request).await {
                Ok(outcome) => return Some(outcome),
                Err(_) if self.is_cut_off() => return None,
                Err(_) => {}
            }
        }
    }

    pub fn is_diverged(&self) -> bool {
        self.fitness.is_diverged.load(Ordering::Relaxed) || self.has_failed()
    }

    /// Records whether the replica's state is known to differ from the majority's. Its log is intact, so it
    /// still votes. But it gives up the leadership and sends no snapshots, and its service must not read it.
    pub fn set_diverged(&self, is_diverged: bool) {
        if self.is_diverged() != is_diverged {
            let mut detector = self.node.peers.detector.write();
            self.fitness.is_diverged.store(is_diverged, Ordering::Relaxed);
            detector.set_diverged(self.id, is_diverged && !self.is_stopping());
        }
    }

    /// Returns true if the state machine has panicked. The state in memory may then be half changed, so it
    /// must be neither served nor saved. A reader asks this after it has locked the state.
    pub fn has_failed(&self) -> bool {
        self.fitness.has_failed.load(Ordering::Relaxed)
    }

    /// Runs work of the state machine. If the work changes the state, the caller holds its lock.
    ///
    /// # Errors
    /// After a panic, the replica is out of service until the member restarts. Its log and its checkpoint
    /// stay as they are. A member cannot work without the first group, so there a panic is not caught.
    pub fn contain<T>(&self, work: impl FnOnce() -> T) -> Result<T, Panicked> {
        if self.is_first() {
            return Ok(work());
        }
        if self.has_failed() {
            return Err(Panicked);
        }
        panics::contain(work).inspect_err(|_| {
            self.fitness.has_failed.store(true, Ordering::Relaxed);
            tracing::error!(group = self.name(), "this replica stops, because its state machine has failed");
            self.node.manager.send(ManagerInput::Directory);
        })
    }

    /// Sets whether the peers are told that this replica has failed.
    pub fn announce_failure(&self, has_failed: bool) {
        self.node.peers.detector.write().set_failed(self.id, has_failed);
    }

    pub(crate) fn for_detector(&self) -> LocalReplica {
        let needs_space = self.fitness.needs_space.load(Ordering::Relaxed);
        LocalReplica { group: self.id, membership: self.view.membership(), needs_space }
    }
}
