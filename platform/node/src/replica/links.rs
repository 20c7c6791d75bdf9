//! Updates the parts of a replica that depend on its group's members:
//!
//! - the connections to peers: there is one to every member in the cluster's table of members, and one to
//!   every peer that the consensus core still needs;
//! - the orderer's [`Target`], which is the membership that the group should have;
//! - the shutdown of this member, which begins once the member has applied its own removal, or has learned of
//!   the removal from a peer.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_group::Target;
use quorate_kv::Members;
use quorate_protocol::{Caps, Index, Membership, NodeId, Status};
use quorate_wire::Roster;

use super::Replica;
use crate::node::ManagerInput;
use crate::node::peers::registry::PeerAddresses;

/// How long a removed member keeps running so that its last answers get out, as in etcd.
const REMOVAL_GRACE: Duration = Duration::from_secs(1);

/// The longest time that a removed member keeps running for the sake of its other groups. Each of those
/// groups may need the member's vote to commit its removal.
const KEYSPACES_GRACE: Duration = Duration::from_secs(5);

/// The delay between attempts in two loops. One loop retries a linearizable read of the directory, before a
/// group gets a new target membership. The other checks whether all groups have removed this member.
const CONFIRM_INTERVAL: Duration = Duration::from_millis(200);

impl Replica {
    pub(super) fn members_applied(&self, table: &Arc<Members>, membership: &Membership) {
        self.view.set_membership(membership);
        if !self.is_first() {
            return self.on_members_changed();
        }
        self.view.set_target(table, Target::of_members(table));
        self.on_members_changed();
        self.node.peers.broadcast_roster(self.roster());
        self.node.manager.send(ManagerInput::Members);
        self.all_others().iter().for_each(Replica::update_target);
        let own = NodeId(self.member());
        if table.is_removed(own.0) && !membership.is_joint() && !membership.contains(own) {
            self.end_removed();
        }
    }

    /// Gives the orderer its target, the membership that the group should have. For a group other than the
    /// first, the target comes from the directory, after a linearizable read has confirmed that the
    /// directory is current.
    pub fn update_target(self: &Arc<Self>) {
        let at = Index(self.applied.load(Ordering::SeqCst));
        let Some(first) = self.first.clone() else {
            return self.orderer().set_target(Target::of_members(&self.view.table()), at);
        };
        let replica = Arc::clone(self);
        self.node.runtime.spawn(async move {
            while first.confirm_read().await.is_err() {
                replica.pause(CONFIRM_INTERVAL, replica.deadline(None)).await.ok()?;
            }
            let meta = first.machine()?.read(|store| store.meta().clone());
            let target = Target::of_directory(&meta, replica.id)?;
            replica.view.set_target(&meta.members, target.clone());
            replica.on_members_changed();
            replica.orderer().set_target(target, at);
            Some(())
        });
    }

    /// Records the status that the consensus core reports.
    pub fn update_status(&self, status: &Status, caps: Caps, settled: Option<u64>) {
        if !self.view.set_status(status, caps, settled) {
            return;
        }
        let membership = &status.membership;
        let voters: Vec<String> =
            membership.voters().nodes().iter().map(|node| self.node.peers.name_of(*node)).collect();
        let (joint, write_quorum) = (membership.is_joint(), membership.write_quorum());
        tracing::info!(group = self.name(), ?voters, joint, write_quorum, "another membership is in force");
        self.on_members_changed();
    }

    fn on_members_changed(&self) {
        self.update_links();
        self.view.changed.send_replace(());
    }

    /// Keeps links to the peers that this group needs. A stopping replica needs no links, unless it belongs
    /// to the first group.
    pub fn update_links(&self) {
        let peers = &self.node.peers;
        peers.follow(self.id, |linked| {
            if !self.is_first() && self.is_stopping() {
                return PeerAddresses::new();
            }
            let (wanted, removed) = self.view.peers(linked);
            if self.is_first() {
                peers.ban(removed);
                let has_tls = self.node.config.initial_advertise_peer_urls.iter().any(|url| url.is_secure());
                self.node.descriptors.set_members(wanted.len(), has_tls);
            }
            wanted
        });
    }

    /// Stops this member after its removal from the cluster, once the last answers are sent.
    pub fn end_removed(&self) {
        if !self.view.set_removed() {
            return;
        }
        self.node.removal.record();
        self.view.changed.send_replace(());
        tracing::warn!("this member has been removed from the cluster; it stops serving");
        let (node, keyspaces, own) = (Arc::clone(&self.node), self.all_others(), NodeId(self.member()));
        self.node.runtime.spawn(async move {
            let deadline = tokio::time::Instant::now() + KEYSPACES_GRACE;
            tokio::time::sleep(REMOVAL_GRACE).await;
            while keyspaces.iter().any(|keyspace| keyspace.view.is_configured(own))
                && tokio::time::Instant::now() < deadline
            {
                tokio::time::sleep(CONFIRM_INTERVAL).await;
            }
            node.stop_signal.removed();
        });
    }

    pub fn is_learner(&self) -> bool {
        self.view.is_learner(self.member())
    }

    pub fn roster(&self) -> Roster {
        let table = self.view.table();
        Roster {
            cluster: self.node.identity.cluster,
            protocol: self.node.peers.protocol().to_owned(),
            leader: self.leadership.leader().unwrap_or(0),
            members: table.iter().cloned().collect(),
            removed: table.removed().iter().copied().collect(),
        }
    }

    /// Merges a peer's list of members, which may include members that are not known here yet.
    pub fn merge_roster(&self, roster: &Roster) {
        if roster.cluster == self.node.identity.cluster && self.view.add_unconfirmed(roster) {
            self.update_links();
        }
    }
}
