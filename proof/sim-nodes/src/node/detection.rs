//! Runs the [failure detector](quorate_detector) on a simulated node, in runs with `--set sickness=N`.
//!
//! It learns of broken links only from its pings. In other runs the simulator tells each node which peers it
//! reaches, which takes far fewer events.

use quorate_detector::{Action, Detector, DiskSample, LocalReplica};
use quorate_group::FIRST_GROUP;
use quorate_group::cluster::report::ReplicaReport;
use quorate_protocol::codec::Writer;
use quorate_protocol::{Event, Membership, Role};
use quorate_wire::{Packet, PeerRequest};

use super::config::priority;
use super::host::Host;
use super::ids::{node_id, place_of};
use super::process::Process;
use crate::base::env::Env;
use crate::base::event::NodeEvent;
use crate::base::network::PacketState;
use crate::plant::Plant;

/// The election timeouts between two attempts to hand over the leaderships.
const HANDOVER_TIMEOUTS: u64 = 2;

impl Process {
    pub(super) fn send_packet(&self, to: usize, packet: &Packet, env: &mut Env) {
        let frame = packet.encode().expect("a small packet").concat();
        env.transmit(self.place, to, frame.into(), PacketState::Intact);
    }

    /// Gives the failure detector an input, if the node has one.
    pub(super) fn detect(&mut self, input: impl FnOnce(&mut Detector)) {
        if let Some(detector) = &mut self.detector {
            input(detector);
        }
    }

    /// Returns the failure detector's answer to a question, if the node has one.
    pub fn ask(&self, question: impl FnOnce(&Detector) -> bool) -> Option<bool> {
        self.detector.as_ref().map(question)
    }

    fn announce(&self, to: usize, env: &mut Env) {
        if let Some(detector) = &self.detector {
            let condition = Writer::whole(detector.condition());
            self.notify(node_id(to), FIRST_GROUP, PeerRequest::Condition { condition }, env);
        }
    }

    /// Tells the detector that the connection to a peer has begun or ended.
    pub(super) fn on_connection_changed(&mut self, peer: usize, env: &mut Env) {
        let id = node_id(peer);
        self.detect(|detector| detector.add_peer(id));
        self.detect(|detector| detector.on_disconnected(id));
        if env.lives.contains_key(&peer) {
            self.detect(|detector| detector.on_connected(id));
            self.announce(peer, env);
        }
    }
}

impl Host {
    pub(super) fn tick_detector(&mut self, env: &mut Env) {
        let process = &mut self.process;
        let pending_write = if process.is_disk_stalled { Some(0) } else { process.frame_in_flight() };
        let disk = DiskSample { pending_write, space: process.space };
        let peers = Vec::from_iter(process.peers().map(node_id));
        let Some(detector) = &mut process.detector else { return };
        let listed = self.replicas.iter().filter(|_| detector.needs_replicas());
        let replicas = Vec::from_iter(listed.map(|(&group, replica)| LocalReplica {
            group,
            membership: match env.plant {
                Some(Plant::NeededReplicaWithdraws) => Membership::new(peers.iter().copied(), []),
                _ => replica.status().membership,
            },
            // The keyspaces stand in for shards and caches.
            needs_space: group != FIRST_GROUP,
        }));
        let actions = detector.tick(env.swarm.tick_us / 1000, disk, &replicas);
        let has_priority = detector.condition().is_fit_to_lead(FIRST_GROUP);
        let priority = if has_priority { priority(process.id(), FIRST_GROUP, env) } else { 0 };
        self.with(FIRST_GROUP, env, |replica, _| replica.orderer.set_priority(priority));
        actions.into_iter().for_each(|action| self.carry_out(action, env));
        let election_ticks = u64::from(env.swarm.election_ticks);
        if self.process.ticks.is_multiple_of(election_ticks / 2) {
            let ping = Packet::Ping { token: 0 };
            self.process.peers().for_each(|peer| self.process.send_packet(peer, &ping, env));
        }
        if self.process.ticks.is_multiple_of(HANDOVER_TIMEOUTS * election_ticks) {
            self.hand_over(env);
        }
    }

    fn carry_out(&mut self, action: Action, env: &mut Env) {
        let reset = |peer| NodeEvent::LinkReset { peer: place_of(peer) };
        match action {
            Action::Suspect(peer) => self.each(env, |replica, cx| {
                if replica.orderer.rests_under(peer) {
                    replica.handle(reset(peer), cx);
                }
            }),
            Action::Reconnect(peer) | Action::ResetLink { peer, group: None } => {
                self.each(env, |replica, cx| replica.handle(reset(peer), cx));
            }
            Action::ResetLink { peer, group: Some(group) } => {
                self.with(group, env, |replica, cx| replica.handle(reset(peer), cx));
            }
            Action::Announce => self.process.peers().for_each(|peer| self.process.announce(peer, env)),
            // Simulated clients call the replicas directly.
            Action::AbortCalls(_) => {}
        }
    }

    fn hand_over(&mut self, env: &mut Env) {
        self.each(env, |replica, cx| {
            let Some(detector) = &cx.process.detector else { return };
            if replica.role != Role::Leader || cx.env.plant == Some(Plant::SickLeaderStays) {
                return;
            }
            let status = replica.status();
            let lagging = ReplicaReport::lagging(&status.peers, status.base.index, status.last.index);
            let followers = status.peers.iter().map(|peer| peer.node);
            let current = followers.filter(|it| status.membership.is_voter(*it) && !lagging.contains(it));
            if let Some(successor) = detector.successor(cx.group, current) {
                replica.step(Event::Transfer(successor).into(), cx);
            }
        });
    }
}
