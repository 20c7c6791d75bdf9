//! The random steps of the world of placement: faults, and an operator's commands.

use quorate_group::cluster::{Balancer, placement};
use quorate_kv::{Command, DirectoryChange, GroupKind, GroupSettings, MemberChange, Placement, Publish};
use quorate_protocol::Levels;

use super::replicas::{Copies, Host, REPLICA_BYTES};
use super::{MAX_MEMBERS, PlacementWorld, TIMING};
use crate::draw::one_of;
use crate::story::trace::log;

impl PlacementWorld {
    pub(super) fn found(&mut self) {
        self.apply(&Command::Level(Levels::OWN.max));
        if self.random.percent(50) {
            self.assign_equal_zones();
        }
        for (kind, count) in [(GroupKind::Volume, 64), (GroupKind::Shard, 12), (GroupKind::Cache, 2)] {
            let replicas = placement::choose_all(&self.state.meta().members, &self.directory(), kind, count);
            let groups = (0..count).map(|number| number.to_string()).zip(replicas).collect();
            self.create(DirectoryChange::CreateAll { kind, write_quorum: 0, groups });
        }
        (0..8).for_each(|_| self.create_keyspace());
    }

    fn create(&mut self, change: DirectoryChange) {
        self.change(change);
        for (name, entry) in self.directory().iter() {
            self.copies.entry(entry.id).or_insert_with(|| Copies {
                kind: GroupKind::of(name),
                voters: entry.replicas.clone(),
                bytes: entry.replicas.iter().map(|member| (*member, REPLICA_BYTES)).collect(),
                reported: entry.generation,
            });
        }
    }

    fn create_keyspace(&mut self) {
        let directory = self.directory();
        let name = format!("k{}", directory.last_id());
        let settings =
            GroupSettings { replicas: one_of(&mut self.random, &[0, 0, 1, 5]), ..Default::default() };
        let replicas =
            placement::choose(&self.state.meta().members, &directory, directory.replicas_for(&settings));
        self.create(DirectoryChange::Create { name, settings, write_quorum: 0, replicas });
    }

    fn members(&self) -> Vec<u64> {
        self.hosts.keys().copied().collect()
    }

    fn assign_equal_zones(&mut self) {
        for (at, member) in (0..).zip(self.members()) {
            self.change(DirectoryChange::Zone { member, zone: format!("z{}", at % self.zones) });
        }
    }

    fn draw_zone(&mut self, member: u64) {
        let zone = if self.random.percent(15) {
            String::new()
        } else {
            format!("z{}", self.random.below(self.zones))
        };
        self.change(DirectoryChange::Zone { member, zone });
    }

    pub(super) fn step(&mut self) {
        let directory = self.directory();
        // Aim half of the steps at the targets of moves.
        let joining = Vec::from_iter(directory.iter().flat_map(|(_, entry)| &entry.joining).copied());
        let members = if joining.is_empty() || self.random.percent(50) { self.members() } else { joining };
        let member = one_of(&mut self.random, &members);
        match self.random.below(20) {
            0..4 if (self.hosts.len() as u64) < MAX_MEMBERS => self.join(),
            4 | 5 => self.alter("stops", |id| id == member, |host| host.is_up = false),
            6 if directory.zone_of(member).is_some() => {
                let is_in_zone = |id| directory.zone_of(id) == directory.zone_of(member);
                self.alter("stops with its zone", is_in_zone, |host| host.is_up = false);
            }
            7 | 8 => self.alter("runs", |_| true, |host| host.is_up = true),
            9 | 10 => self.alter(
                "fills or frees its disk",
                |id| id == member,
                |host| {
                    host.is_filled ^= true;
                    host.was_filled = true;
                },
            ),
            11 => self.draw_zone(member),
            12 => self.assign_equal_zones(),
            13 => {
                let mut settings = directory.nodes().get(&member).cloned().unwrap_or_default();
                settings.is_drained ^= true;
                self.change(DirectoryChange::Node { member, settings });
            }
            14 => self.remove(member),
            15 => {
                let replicas = one_of(&mut self.random, &[2, 3, 3, 5]);
                self.change(DirectoryChange::DefaultReplicas(replicas));
            }
            16 => self.pin(),
            17 => {
                log!(self.base.env, "the first group has a new leader");
                self.balancer = Balancer::measuring(TIMING);
            }
            _ => self.create_keyspace(),
        }
    }

    fn alter(&mut self, what: &str, is_chosen: impl Fn(u64) -> bool, alter: impl Fn(&mut Host)) {
        for (member, host) in self.hosts.iter_mut().filter(|(member, _)| is_chosen(**member)) {
            log!(self.base.env, "round {}: member {member} {what}", self.now);
            alter(host);
        }
    }

    fn join(&mut self) {
        self.last_member += 1;
        let id = self.last_member;
        let peer_urls = vec![format!("node-{id}")];
        let add = MemberChange::Add { id, peer_urls, is_learner: false, max_learners: 0, strict: false };
        assert!(self.apply(&Command::Member(add)));
        let small = Host { capacity_bytes: self.random.between(2, 20) * REPLICA_BYTES, ..Host::LARGE };
        self.hosts.insert(id, one_of(&mut self.random, &[small, Host::LARGE]));
        self.draw_zone(id);
        self.apply(&Command::Publish(Publish {
            member: id,
            name: String::new(),
            client_urls: vec![String::new()],
        }));
    }

    /// Removes a member, if two complete replicas of all that it holds remain, and an undrained member.
    fn remove(&mut self, id: u64) {
        let directory = self.directory();
        let is_safe =
            self.copies.values().all(|copies| copies.voters.len() > 2 || !copies.voters.contains(&id))
                && self.hosts.keys().any(|other| *other != id && !directory.is_drained(*other));
        if is_safe && self.apply(&Command::Member(MemberChange::Remove { id, strict: false })) {
            self.hosts.remove(&id);
            for copies in self.copies.values_mut() {
                copies.voters.retain(|member| *member != id);
                copies.bytes.remove(&id);
            }
        }
    }

    fn pin(&mut self) {
        let directory = self.directory();
        let (_, entry) = one_of(&mut self.random, &Vec::from_iter(directory.of_kind(GroupKind::Keyspace)));
        let mut replicas = self.members();
        while replicas.len() > directory.replicas_for(&entry.settings) {
            replicas.remove(self.random.below(replicas.len() as u64) as usize);
        }
        self.change(DirectoryChange::Pin(Placement { id: entry.id, replicas }));
    }
}
