//! Processes that start and crash, and the connections between them.

use std::collections::BTreeMap;

use quorate_group::{Input, Limits, Replica, may_follow};
use quorate_protocol::{Config, Consensus, NodeId, Random, Recovered};
use quorate_wal::{Options, Wal};

use super::{ELECTION, Group, NODES, Packet, Planted, Sent, Store, World, pair};

impl<C: Consensus> World<C> {
    pub(super) fn start(&mut self, id: u64) {
        let seed = self.random.next_u64();
        let node = self.node(id);
        let applied = node.saved.iter().map(|(group, store)| (*group, store.applied)).collect();
        let options = Options { segment_bytes: 32 << 10, spares: 1 };
        let opened = Wal::open_at(node.disk.clone(), options, &node.identity(), &applied);
        let (wal, mut found) = opened.expect("the log can be read");
        node.wal = Some(wal);
        node.groups.clear();
        let mut random = Random::new(seed);
        for (group, store) in node.saved.clone() {
            let found = found.remove(&group).unwrap_or_default();
            let recovered =
                Recovered { applied: store.applied, membership: store.membership.clone(), ..found };
            node.groups.insert(group, begin(id, recovered, store, random.next_u64()));
        }
        self.reset_links(id);
    }

    pub(super) fn crash(&mut self, id: u64) {
        let node = self.node(id);
        node.wal = None;
        node.groups.clear();
        node.disk.crash(|_| 0);
        self.reset_links(id);
    }

    pub(super) fn reset_links(&mut self, id: u64) {
        (1..=NODES).filter(|peer| *peer != id).for_each(|peer| self.reset(id, peer));
    }

    /// The connection between two nodes begins or ends. What was on its way is lost.
    pub(super) fn reset(&mut self, a: u64, b: u64) {
        *self.sessions.entry(pair(a, b)).or_default() += 1;
        for (node, peer) in [(a, b), (b, a)] {
            let groups: Vec<u32> = self.node(node).groups.keys().copied().collect();
            for group in groups {
                if self.planted == Some(Planted::SleepsThroughResets) && self.node(node).group(group).rests {
                    continue;
                }
                self.wake(node, group);
                self.step(node, group, Input::LinkReset(NodeId(peer)));
            }
        }
    }

    pub(super) fn send(&mut self, from: u64, to: u64, group: u32, packet: Packet<C::Message>) {
        if !self.is_connected(from, to) {
            return;
        }
        self.sent += 1;
        // In order: the number decides among those of one moment, and a connection has the same delay throughout.
        let delay = 1 + (from * 3 + to) % 4;
        let session = self.sessions.get(&pair(from, to)).copied().unwrap_or(0);
        self.network.insert((self.now + delay, self.sent), Sent { from, to, group, session, packet });
    }

    pub(super) fn deliver(&mut self) {
        while let Some(due) = self.network.first_entry().filter(|first| first.key().0 <= self.now) {
            let Sent { from, to, group, session, packet } = due.remove();
            let is_current = self.sessions.get(&pair(from, to)).copied().unwrap_or(0) == session;
            let arrives =
                is_current && self.is_connected(from, to) && self.node(to).groups.contains_key(&group);
            match packet {
                Packet::Message(message, image) => {
                    let carries = image.is_some();
                    if arrives {
                        let (now, is_deaf) = (self.now, self.planted == Some(Planted::IgnoresCampaigns));
                        let receiver = self.node(to).group(group);
                        receiver.image = image;
                        if receiver.rests && now > receiver.rested_at + u64::from(ELECTION / 2) && !is_deaf {
                            self.wake(to, group);
                        }
                        self.step(to, group, Input::Receive { from: NodeId(from), message });
                    }
                    if carries && self.node(from).groups.contains_key(&group) {
                        self.step(from, group, Input::SnapshotSent { to: NodeId(to), ok: arrives });
                    }
                }
                Packet::Rest { last } if arrives => {
                    let now = self.now;
                    let group = self.node(to).group(group);
                    group.rested_at = now;
                    group.rests = group.idle > 0 && may_follow(&group.replica.status(), NodeId(from), last);
                }
                Packet::Rest { .. } => {}
            }
        }
    }
}

pub(super) fn begin<C: Consensus>(id: u64, recovered: Recovered, store: Store, seed: u64) -> Group<C> {
    let config = Config {
        election_ticks: ELECTION,
        heartbeat_ticks: 4,
        ..Config::new(NodeId(id), recovered.membership.voters().nodes().to_vec())
    };
    let limits = Limits { retain_entries: 5, single_voter_ticks: 4 * ELECTION, ..Limits::default() };
    Group {
        replica: Replica::new(C::recover(config, recovered, Random::new(seed)), limits),
        store,
        image: None,
        images: BTreeMap::new(),
        placed: None,
        idle: 0,
        rests: false,
        rested_at: 0,
    }
}
