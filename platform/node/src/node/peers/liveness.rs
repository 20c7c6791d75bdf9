//! Connects the links to the [failure detector](quorate_detector): reports what arrives on them, and carries
//! out the detector's actions.

use std::collections::BTreeSet;
use std::future::pending;
use std::net::Shutdown;
use std::sync::Arc;

use parking_lot::RwLockReadGuard;
use quorate_detector::{Action, Detector};
use quorate_kv::levels;
use quorate_protocol::NodeId;
use quorate_protocol::codec::Writer;
use quorate_wire::PeerRequest;

use super::link::Link;
use super::registry::Peers;
use crate::node::groups::{FIRST_GROUP, GroupId};

impl Peers {
    /// Locks the failure detector for a question. Take no other lock while holding this one.
    pub fn detector(&self) -> RwLockReadGuard<'_, Detector> {
        self.detector.read()
    }

    /// See [`Detector::is_connected`].
    pub fn is_connected(&self, peer: NodeId) -> bool {
        self.detector().is_connected(peer)
    }

    /// See [`Detector::is_reachable`].
    pub fn is_reachable(&self, peer: NodeId) -> bool {
        self.detector().is_reachable(peer)
    }

    /// See [`Detector::is_silent`].
    pub fn is_silent(&self, peer: NodeId) -> bool {
        self.detector().is_silent(peer)
    }

    /// See [`Detector::is_up`].
    pub fn is_up(&self, peer: NodeId) -> bool {
        self.detector().is_up(peer)
    }

    /// See [`Detector::is_responsive`].
    pub fn is_responsive(&self, peer: NodeId) -> bool {
        self.detector().is_responsive(peer)
    }

    /// Returns true while this member takes no part in its groups, because of its disk.
    pub fn has_dropped_out(&self) -> bool {
        self.detector().condition().dropout.is_some()
    }

    /// Returns true if the local replica of a group needs a snapshot for which the disk has no room.
    pub(crate) fn lacks_room_for_snapshot(&self, group: GroupId) -> bool {
        let was_refused = self.refused_snapshots.lock().contains(&group);
        was_refused && self.detector().is_disk_full()
    }

    /// Removes and returns the one of `replicas` to try next. See [`Detector::choose_replica`].
    pub fn take_replica(&self, group: GroupId, replicas: &mut Vec<NodeId>) -> Option<NodeId> {
        let chosen = self.detector().choose_replica(group, replicas.iter().copied())?;
        replicas.retain(|replica| *replica != chosen);
        Some(chosen)
    }

    /// Returns a future that completes when calls to a peer must be aborted, because the peer goes down or
    /// either member drops out. Create it before checking the peer's state, so that no failure is missed.
    pub fn failure_of(&self, peer: NodeId) -> impl Future<Output = ()> + Send + use<> {
        let failures = self.link(peer).map(|link| link.failures.subscribe());
        async move {
            // A peer without a link has been removed from the cluster. It may still finish its calls.
            let Some(mut failures) = failures else { return pending().await };
            if failures.changed().await.is_err() {
                pending::<()>().await;
            }
        }
    }

    /// Gives the detector an input about a link, unless that is closed: its peer may have a new one by now.
    pub(super) fn report_on(&self, link: &Link, report: impl FnOnce(&mut Detector)) {
        let mut detector = self.detector.write();
        if !link.is_closed() {
            report(&mut detector);
        }
    }

    /// Tells the detector from which peers something has arrived since the last call.
    pub(crate) fn report_arrivals(&self) {
        let mut links = self.links();
        links.retain(|(_, link)| link.traffic.take_activity());
        let mut detector = self.detector.write();
        links.iter().for_each(|(peer, _)| detector.on_received(*peer));
    }

    /// Carries out an action of the detector, without waiting for a disk or a peer.
    pub(crate) fn carry_out(&self, action: Action) {
        match action {
            Action::Suspect(peer) => {
                tracing::warn!("member {} is connected but does not answer", self.name_of(peer));
                self.groups.all().iter().for_each(|group| group.peer_silent(peer));
            }
            Action::Reconnect(peer) => {
                self.link(peer).inspect(|link| link.hang_up("it does not answer"));
                for (_, socket) in self.sockets.lock().values().filter(|(with, _)| *with == peer) {
                    _ = socket.shutdown(Shutdown::Both);
                }
            }
            Action::AbortCalls(peer) => _ = self.link(peer).inspect(|link| link.failures.send_replace(())),
            Action::ResetLink { peer, group } => {
                let groups =
                    group.map_or_else(|| self.groups.all(), |id| Vec::from_iter(self.groups.get(id)));
                groups.iter().for_each(|group| group.defer_link_reset(peer));
            }
            Action::Announce => self.links().iter().for_each(|(peer, link)| self.announce(*peer, link)),
        }
    }

    /// Bars exactly these peers from now on.
    pub(crate) fn set_barred(&self, peers: &BTreeSet<NodeId>) {
        let before = self.barred.replace(peers);
        for &peer in peers.difference(&before) {
            let name = self.name_of(peer);
            tracing::warn!("member {name} has missed a change, and is left out until it has caught up");
            // A member drops its tunnels when it loses its connection.
            self.carry_out(Action::Reconnect(peer));
        }
        for &peer in before.difference(peers) {
            self.carry_out(Action::ResetLink { peer, group: None });
        }
    }

    /// Sends this member's condition to a peer.
    pub(super) fn announce(&self, peer: NodeId, link: &Arc<Link>) {
        if self.local.level.get() >= levels::CONDITIONS && link.connected().is_some() {
            // Two threads announce. The lock keeps an older condition from overtaking a newer one.
            let _announcing = link.announcing.lock();
            let condition = Writer::whole(self.detector().condition());
            self.notify(FIRST_GROUP, peer, &PeerRequest::Condition { condition });
        }
    }
}
