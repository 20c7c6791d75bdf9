//! What happens in a run, and what must hold at its end.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_group::Input;
use quorate_keyspace::placement;
use quorate_kv::{Keyspace, KeyspaceChange, NodeSettings, Placed};
use quorate_protocol::{Consensus, NodeId};

use super::{Group, NODES, PATIENCE, TROUBLE, World, founding, pair};

impl<C: Consensus> World<C> {
    pub(super) fn tick(&mut self) {
        self.now += 1;
        self.deliver();
        for id in 1..=NODES {
            if !self.is_up(id) {
                continue;
            }
            if self.below(3) == 0 {
                self.follow(id);
            }
            let groups: Vec<u32> = self.node(id).groups.keys().copied().collect();
            for group in groups {
                if self.below(4) == 0 && self.node(id).groups.contains_key(&group) {
                    self.confirm(id, group);
                }
                if self.node(id).groups.contains_key(&group) {
                    self.tick_group(id, group);
                }
            }
        }
        if self.now.is_multiple_of(40) {
            self.balance();
        }
    }

    pub(super) fn propose(&mut self, id: u64, group: u32) {
        self.next += 1;
        let command = Bytes::copy_from_slice(&self.next.to_le_bytes());
        self.wake(id, group);
        self.step(id, group, Input::Propose(vec![command]));
    }

    pub(super) fn create(&mut self, name: usize) {
        let latest = self.latest();
        let replicas = placement::choose(founding().members(), &latest, 3);
        let (name, settings) = (format!("k{name}"), Default::default());
        self.change(KeyspaceChange::Create { name, settings, write_quorum: 0, replicas });
    }

    /// Something that operators, clients or the world do.
    pub(super) fn disturb(&mut self) {
        let (id, peer) = (1 + self.below(NODES), 1 + self.below(NODES));
        match self.below(120) {
            0 if self.is_up(id) => self.crash(id),
            1..=4 if !self.is_up(id) => self.start(id),
            5 if id != peer => {
                self.broken.insert(pair(id, peer));
                self.reset(id, peer);
            }
            6..=8 if self.broken.remove(&pair(id, peer)) => self.reset(id, peer),
            9 => {
                let settings = NodeSettings { is_drained: self.below(3) == 0, ..NodeSettings::default() };
                self.change(KeyspaceChange::Node { member: id, settings });
            }
            10 => self.move_one(),
            11 => {
                let name = self.below(6) as usize;
                self.change(KeyspaceChange::Delete { name: format!("k{name}") });
                self.create(name);
            }
            12..=40 if self.is_up(id) => {
                let groups: Vec<u32> = self.node(id).groups.keys().copied().collect();
                if let Some(group) = groups.get(self.below(8) as usize) {
                    self.propose(id, *group);
                }
            }
            _ => {}
        }
    }

    /// An operator moves a keyspace to any three members.
    pub(super) fn move_one(&mut self) {
        let latest = self.latest();
        let at = self.below(latest.len().max(1) as u64) as usize;
        let Some(id) = latest.iter().nth(at).map(|(_, keyspace)| keyspace.id) else { return };
        let mut replicas: Vec<u64> = (1..=NODES).collect();
        while replicas.len() > 3 {
            replicas.remove(self.below(replicas.len() as u64) as usize);
        }
        self.moved += 1;
        self.change(KeyspaceChange::Place(vec![Placed { id, replicas }]));
    }

    pub(super) fn heal(&mut self) {
        for id in 1..=NODES {
            if !self.is_up(id) {
                self.start(id);
            }
            let settings = NodeSettings::default();
            self.change(KeyspaceChange::Node { member: id, settings });
        }
        for (a, b) in std::mem::take(&mut self.broken) {
            self.reset(a, b);
        }
    }

    pub(super) fn run_until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) -> Result<(), String> {
        let deadline = self.now + PATIENCE;
        while !holds(self) {
            if self.now > deadline {
                return Err(format!("at {}: {what}\n{}", self.now, self.describe()));
            }
            self.tick();
        }
        Ok(())
    }

    pub(super) fn describe(&self) -> String {
        let mut text = String::new();
        for (name, Keyspace { id, replicas, joining, leaving, .. }) in self.latest().iter() {
            text += &format!("{name} ({id}): {replicas:?}, joining {joining:?}, leaving {leaving:?}\n");
            for (node, _, group) in self.groups().filter(|(_, group, _)| group == id) {
                let status = group.replica.status();
                text += &format!(
                    "  {node}: {:?} of {:?}, {:?} {:?}, commit {}, last {}, placed {:?}, rests {}, repairing {}\n",
                    status.role,
                    status.leader,
                    status.membership.voters().nodes(),
                    status.membership.learners(),
                    status.commit,
                    status.last,
                    group.placed,
                    group.rests,
                    status.repairing,
                );
            }
        }
        text
    }

    pub(super) fn groups(&self) -> impl Iterator<Item = (u64, u32, &Group<C>)> {
        self.nodes.iter().flat_map(|node| node.groups.iter().map(|(id, group)| (node.id, *id, group)))
    }

    /// Every keyspace has its replicas where the directory says, and nowhere else.
    pub(super) fn is_settled(&self) -> bool {
        let latest = self.latest();
        let mut held: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
        self.groups().for_each(|(node, group, _)| held.entry(group).or_default().push(node));
        latest.iter().all(|(_, keyspace)| {
            keyspace.is_settled()
                && keyspace.replicas.len() == 3
                && held.get(&keyspace.id) == Some(&keyspace.replicas)
        }) && held.len() == latest.len()
    }

    /// Every keyspace has a leader that its other replicas know.
    pub(super) fn is_led(&self) -> bool {
        let mut leaders: BTreeMap<u32, BTreeSet<Option<NodeId>>> = BTreeMap::new();
        for (_, id, group) in self.groups() {
            leaders.entry(id).or_default().insert(group.replica.status().leader);
        }
        let is_up = |leader: &Option<NodeId>| leader.is_some_and(|leader| self.is_up(leader.0));
        leaders.values().all(|known| known.len() == 1 && known.iter().all(is_up))
    }

    pub(super) fn rests(&self) -> bool {
        self.groups().all(|(_, _, group)| group.rests) && self.network.is_empty()
    }

    pub fn run(mut self) -> Result<Self, String> {
        (0..6).for_each(|name| self.create(name));
        for at in 0..TROUBLE {
            if at == TROUBLE / 4 {
                self.watch_all();
            }
            self.disturb();
            self.tick();
            self.serve_watchers();
        }
        self.heal();
        self.run_until("replicas are not where they ought to be", Self::is_settled)?;
        self.run_until("a keyspace does not rest", Self::rests)?;
        // To another member, and on from there.
        (0..2).for_each(|_| self.serve_watchers());
        if !self.have_seen_all() {
            return Err("a watcher has missed something".to_owned());
        }
        // A leader that dies is missed, although nobody asks for anything.
        let victim = 1 + self.below(NODES);
        self.crash(victim);
        self.run_until("a keyspace has no leader", Self::is_led)?;
        self.start(victim);
        let before: BTreeMap<u32, usize> =
            self.chosen.iter().map(|(id, chosen)| (*id, chosen.len())).collect();
        let all: Vec<(u64, u32)> = self.groups().map(|(node, id, _)| (node, id)).collect();
        all.into_iter().for_each(|(node, group)| self.propose(node, group));
        self.run_until("a keyspace takes no writes", |world| {
            world
                .groups()
                .all(|(_, id, group)| group.store.commands.len() >= before.get(&id).copied().unwrap_or(0) + 3)
        })?;
        self.run_until("a keyspace does not rest again", Self::rests)?;
        Ok(self)
    }
}
