//! The product's balancer with its default timing, on a model of members with disks, sizes and loads.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use quorate_group::cluster::assessment::Survey;
use quorate_group::cluster::decision::Decision;
use quorate_group::cluster::report::{DiskSpace, MemberReport};
use quorate_group::cluster::space::Space;
use quorate_group::cluster::{Balancer, Cluster, Timing, placement};
use quorate_group::{FIRST_GROUP, GroupId};
use quorate_kv::{
    Command, Directory, DirectoryChange, GroupKind, Member, MemberChange, MemoryStorage, Publish, State,
};
use quorate_protocol::{Levels, NodeId, Random};

pub const GIB: u64 = 1 << 30;

/// Rounds last five seconds, so this is long enough for the balancer to notice a load.
const QUIET_ROUNDS: usize = 32;

const MAX_ROUNDS: usize = 2_000;

pub struct Fleet {
    pub random: Random,
    pub state: State<MemoryStorage>,
    /// Each disk by its id, without the replicas on it.
    pub disks: BTreeMap<u64, DiskSpace>,
    /// The id of each member's disk.
    pub members: BTreeMap<u64, u64>,
    /// Member 1 runs the balancer, and must be up.
    pub down: BTreeSet<u64>,
    pub bytes: BTreeMap<GroupId, u64>,
    /// The load of each busy group's leader. A follower has two thirds of it. Reports err by up to a tenth.
    pub loads: BTreeMap<GroupId, u64>,
    balancer: Balancer,
    now: u64,
}

impl Fleet {
    /// Takes the size of each member's disk. The rate of moves has no limit.
    pub fn new(seed: u64, sizes: &[u64]) -> Fleet {
        let ids = || 1..=sizes.len() as u64;
        let member = |id| Member { id, client_urls: vec![String::new()], ..Member::default() };
        let mut fleet = Fleet {
            random: Random::new(seed),
            state: State::found(MemoryStorage::new(), ids().map(member), Bytes::new()),
            disks: ids()
                .zip(sizes.iter().map(|&free_bytes| DiskSpace { used_bytes: 0, free_bytes }))
                .collect(),
            members: ids().zip(ids()).collect(),
            down: BTreeSet::new(),
            bytes: BTreeMap::new(),
            loads: BTreeMap::new(),
            balancer: Balancer::measuring(Timing::default()),
            now: 0,
        };
        fleet.apply(&Command::Level(Levels::OWN.max));
        fleet.balancer.set_level(Levels::OWN.max);
        fleet.change(DirectoryChange::Balancing(quorate_kv::BalancingChange::Rate(u64::MAX)));
        fleet
    }

    fn apply(&mut self, command: &Command) {
        self.state.apply(self.state.meta().applied_index + 1, (1, 1), command).outcome.expect("it is valid");
    }

    pub fn change(&mut self, change: DirectoryChange) {
        self.apply(&Command::Keyspace(change));
    }

    pub fn directory(&self) -> Arc<Directory> {
        self.state.meta().directory.clone().unwrap_or_default()
    }

    pub fn create(&mut self, kind: GroupKind, count: usize, bytes: Range<u64>) -> Vec<GroupId> {
        let directory = self.directory();
        let ids = Vec::from_iter((directory.last_id() + 1..).take(count));
        let placed = placement::choose_all(&self.state.meta().members, &directory, kind, count);
        let groups = ids.iter().map(|id| format!("g{id}")).zip(placed).collect();
        self.change(DirectoryChange::CreateAll { kind, write_quorum: 0, groups });
        self.bytes.extend(ids.iter().map(|id| (*id, self.random.between(bytes.start, bytes.end))));
        ids
    }

    pub fn join(&mut self, free_bytes: u64) -> u64 {
        let id = self.members.len() as u64 + 1;
        let peer_urls = vec![format!("node-{id}")];
        let add = MemberChange::Add { id, peer_urls, is_learner: false, max_learners: 0, strict: false };
        self.apply(&Command::Member(add));
        let publish = Publish { member: id, name: String::new(), client_urls: vec![String::new()] };
        self.apply(&Command::Publish(publish));
        self.members.insert(id, id);
        self.disks.insert(id, DiskSpace { used_bytes: 0, free_bytes });
        id
    }

    fn with<T>(&mut self, act: impl FnOnce(&mut Balancer, &Cluster<'_>) -> T) -> T {
        let cluster = Cluster {
            own: NodeId(1),
            members: &self.state.meta().members,
            directory: &self.directory(),
            is_connected: &|member| !self.down.contains(&member.0),
            leads: &|group| group == FIRST_GROUP,
        };
        act(&mut self.balancer, &cluster)
    }

    pub fn leaders(&mut self) -> BTreeMap<GroupId, NodeId> {
        self.with(|balancer, cluster| balancer.leaders(cluster))
    }

    /// Returns each member's report. A replica takes no space until its move ends.
    pub fn reports(&mut self) -> BTreeMap<u64, MemberReport> {
        let leaders = self.leaders();
        let mut disks = self.disks.clone();
        let mut reports = BTreeMap::<u64, MemberReport>::new();
        for (_, entry) in self.directory().iter() {
            let bytes = self.bytes.get(&entry.id).copied().unwrap_or(0);
            for member in entry.sources() {
                let disk = disks.entry(self.members[&member]).or_default();
                disk.used_bytes += bytes;
                disk.free_bytes = disk.free_bytes.checked_sub(bytes).expect("the disk has room");
                let usage = &mut reports.entry(member).or_default().usage;
                usage.bytes.insert(entry.id, bytes);
                if let Some(load) = self.loads.get(&entry.id) {
                    let thirds = if leaders.get(&entry.id) == Some(&NodeId(member)) { 3 } else { 2 };
                    usage.load.insert(entry.id, load * thirds * self.random.between(90, 111) / 300);
                }
            }
        }
        for (member, disk) in &self.members {
            let report = reports.entry(*member).or_default();
            report.blocks.is_usable = true;
            report.usage.bytes.insert(FIRST_GROUP, 0);
            [report.data_disk, report.files_disk] = [disks[disk]; 2];
            [report.usage.data_disk_id, report.usage.files_disk_id] = [*disk; 2];
        }
        reports
    }

    /// Lets five seconds pass, in which most moves end. Returns the decisions that have taken effect.
    pub fn round(&mut self) -> Vec<Decision> {
        self.now += Timing::default().idle_ticks;
        let now = self.now;
        let moves = self.with(|balancer, cluster| balancer.balance(cluster, now));
        let directory = self.directory();
        if !moves.to_measure.is_empty() {
            let reports = self.reports().into_iter().filter(|(id, _)| moves.to_measure.contains(id));
            let answers = reports.map(|(id, report)| (id, Some(report))).collect();
            let members = Arc::clone(&self.state.meta().members);
            let survey = Survey { members, directory: Arc::clone(&directory), answers };
            self.balancer.set_space(Space::of(&survey, moves.to_measure.clone(), |_| GIB), now);
        }
        moves.change().into_iter().for_each(|change| self.change(change));
        let ending = directory.iter().filter(|(_, it)| !it.is_settled() && self.random.percent(60));
        let ended = Vec::from_iter(ending.map(|(_, entry)| entry.last_move()));
        if !ended.is_empty() {
            self.change(DirectoryChange::SettleMoves(ended));
        }
        moves.confirmed
    }

    /// Runs until nothing moves any more.
    pub fn settle(&mut self) -> Vec<Decision> {
        let mut all = Vec::new();
        let mut quiet_rounds = 0;
        for _ in 0..MAX_ROUNDS {
            let decisions = self.round();
            quiet_rounds = if decisions.is_empty() { quiet_rounds + 1 } else { 0 };
            all.extend(decisions);
            if quiet_rounds == QUIET_ROUNDS {
                return all;
            }
        }
        panic!("the moves do not end: {:?}", all.last());
    }

    /// Returns how often the rarest and the most frequent member occur.
    fn range(&self, members: impl Iterator<Item = u64>) -> [usize; 2] {
        let mut counts = vec![0; self.members.len()];
        members.for_each(|member| counts[member as usize - 1] += 1);
        counts.sort_unstable();
        [counts[0], counts[counts.len() - 1]]
    }

    pub fn replica_range(&self, kind: GroupKind) -> [usize; 2] {
        self.range(self.directory().of_kind(kind).flat_map(|(_, it)| it.replicas.iter().copied()))
    }

    pub fn leader_range(&mut self, groups: &[GroupId]) -> [usize; 2] {
        let leaders = self.leaders();
        self.range(groups.iter().map(|id| leaders[id].0))
    }
}
