//! Tests which replicas and leaderships the balancer moves. The simulator's world of placement tries random
//! histories; these are scripts for single rules.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_group::GroupId;
use quorate_group::cluster::placement::Fitness;
use quorate_group::cluster::space::{Room, Space};
use quorate_group::cluster::{self, Balancer, Moves, Replicas, Timing, placement};
use quorate_kv::{
    Command, Directory, DirectoryChange, DirectoryEntry, GroupKind, GroupSettings, Member, MemberChange,
    MemoryStorage, NodeSettings, Placement, State,
};
use quorate_protocol::{Index, Membership, NodeId};

/// A cluster as member 1 sees it, which leads the first group and those in `led`.
struct Cluster {
    state: State<MemoryStorage>,
    balancer: Balancer,
    down: Vec<u64>,
    led: BTreeSet<GroupId>,
    now: u64,
}

impl Cluster {
    fn new(members: u64, level: u32) -> Self {
        let members =
            (1..=members).map(|id| Member { id, client_urls: vec!["url".into()], ..Member::default() });
        let mut state = State::found(MemoryStorage::new(), members, bytes::Bytes::new());
        state.apply(2, (1, 1), &Command::Level(level)).outcome.expect("a level");
        let mut balancer = Balancer::default();
        balancer.set_level(level);
        Cluster { state, balancer, down: Vec::new(), led: BTreeSet::new(), now: 0 }
    }

    fn change(&mut self, change: DirectoryChange) {
        let index = self.state.meta().applied_index + 1;
        self.state.apply(index, (1, 1), &Command::Keyspace(change)).outcome.expect("a valid change");
    }

    fn directory(&self) -> Arc<Directory> {
        self.state.meta().directory.clone().unwrap_or_default()
    }

    fn entry(&self, id: GroupId) -> DirectoryEntry {
        self.directory().iter().find(|(_, entry)| entry.id == id).expect("an entry").1.clone()
    }

    fn create(&mut self, kind: GroupKind, count: u32, replicas: &[u64]) -> Vec<GroupId> {
        let ids = Vec::from_iter((1..=count).map(|at| self.directory().last_id() + at));
        let groups = ids.iter().map(|id| (format!("g{id}"), replicas.to_vec())).collect();
        self.change(DirectoryChange::CreateAll { kind, write_quorum: 0, groups });
        ids
    }

    fn place(&mut self, ids: &[GroupId], replicas: &[u64]) {
        self.change(DirectoryChange::Place(
            ids.iter().map(|&id| Placement { id, replicas: replicas.into() }).collect(),
        ));
    }

    fn with<T>(&mut self, act: impl FnOnce(&mut Balancer, &cluster::Cluster<'_>) -> T) -> T {
        let view = cluster::Cluster {
            own: NodeId(1),
            members: &self.state.meta().members,
            directory: &self.directory(),
            is_connected: &|member| !self.down.contains(&member.0),
            leads: &|group| group == 1 || self.led.contains(&group),
        };
        act(&mut self.balancer, &view)
    }

    /// Runs the balancer a second after its last run.
    fn balance(&mut self) -> Moves {
        self.now += Timing::default().transfer_ticks;
        let now = self.now;
        self.with(|balancer, view| balancer.balance(view, now))
    }

    fn kill(&mut self, member: u64) {
        self.down.push(member);
        self.balance();
        self.now += Timing::default().dead_ticks;
    }

    fn measure(&mut self, full: &[u64]) {
        let room = |id| (id, if full.contains(&id) { Room::default() } else { Room::UNLIMITED });
        let rooms = BTreeMap::from_iter(self.state.meta().members.full_members().map(room));
        let space = Space {
            directory: self.directory(),
            for_groups: rooms.clone(),
            for_volumes: rooms,
            ..Space::default()
        };
        self.balancer.set_space(space, self.now);
    }

    fn leaders(&mut self) -> BTreeMap<GroupId, NodeId> {
        self.with(|balancer, view| balancer.leaders(view))
    }

    fn lead_as_intended(&mut self) {
        self.led = self.leaders().into_iter().filter(|(_, leader)| leader.0 == 1).map(|(id, _)| id).collect();
    }
}

#[test]
fn moves_in_progress_do_not_hold_up_repair() {
    let mut cluster = Cluster::new(5, 7);
    let slow = cluster.create(GroupKind::Volume, 16, &[1, 2, 3]);
    cluster.place(&slow, &[1, 2, 4]);
    let harmed = cluster.create(GroupKind::Volume, 20, &[1, 3, 5]);
    cluster.kill(5);
    assert_eq!(
        BTreeSet::from_iter(cluster.balance().replicas.iter().map(|it| it.id)),
        BTreeSet::from_iter(harmed)
    );
}

#[test]
fn the_limit_is_for_each_member_and_the_most_endangered_come_first() {
    let mut cluster = Cluster::new(5, 7);
    cluster.create(GroupKind::Volume, 40, &[1, 2, 4]);
    cluster.create(GroupKind::Volume, 40, &[2, 3, 4]);
    let last_copy = cluster.create(GroupKind::Volume, 1, &[2, 4, 5]);
    cluster.kill(4);
    cluster.kill(5);
    let moves = cluster.balance();
    assert_eq!(moves.replicas[0].id, last_copy[0]);
    assert_eq!(moves.replicas.len(), 1 + 15 + 15);
    cluster.change(moves.change().expect("moves"));
    assert_eq!(cluster.balance().replicas, []);
}

#[test]
fn a_move_to_a_dead_member_is_recalled_once_moves_have_generations() {
    for (level, recalls) in [(4, 0), (5, 1)] {
        let mut cluster = Cluster::new(6, level);
        let ids = cluster.create(GroupKind::Keyspace, 1, &[1, 2, 3]);
        cluster.place(&ids, &[1, 2, 4]);
        cluster.kill(4);
        assert_eq!(
            cluster.balance().replicas,
            vec![Placement { id: ids[0], replicas: vec![1, 2, 3] }; recalls]
        );
    }
}

#[test]
fn the_only_complete_replica_keeps_serving_through_a_recall() {
    let mut cluster = Cluster::new(4, 7);
    cluster.change(DirectoryChange::DefaultReplicas(1));
    let ids = cluster.create(GroupKind::Volume, 1, &[2]);
    cluster.place(&ids, &[4]);
    cluster.measure(&[4]);
    let recall = cluster.balance().change().expect("a recall");
    cluster.change(recall);
    assert!(cluster.entry(ids[0]).serving().eq([2]));
    let remove = Command::Member(MemberChange::Remove { id: 2, strict: true });
    let applied = cluster.state.apply(cluster.state.meta().applied_index + 1, (1, 1), &remove);
    assert_eq!(applied.outcome.err(), Some(quorate_kv::Error::LastReplica));
}

#[test]
fn below_level_7_recalls_are_not_recorded_and_need_a_complete_replica() {
    for level in [6, 7] {
        let mut cluster = Cluster::new(4, level);
        cluster.change(DirectoryChange::DefaultReplicas(1));
        let ids = cluster.create(GroupKind::Keyspace, 1, &[2]);
        cluster.place(&ids, &[4]);
        cluster.kill(4);
        assert_eq!(cluster.balance().replicas.is_empty(), level == 6);
        cluster.place(&ids, &[3]);
        assert_eq!(cluster.entry(ids[0]).earlier.is_empty(), level == 6);
        let replace = Command::Member(MemberChange::Replace { old: 3, new: 9 });
        cluster.state.apply(cluster.state.meta().applied_index + 1, (1, 1), &replace).outcome.expect("valid");
        assert_eq!(cluster.entry(ids[0]).earlier.is_empty(), level == 6);
    }
}

#[test]
fn a_former_target_that_has_become_the_voter_serves_the_clients() {
    let mut cluster = Cluster::new(4, 7);
    let id = cluster.create(GroupKind::Keyspace, 1, &[1])[0];
    [2, 3].into_iter().for_each(|member| cluster.place(&[id], &[member]));
    let correction = |cluster: &Cluster, voter| {
        let mut replicas = Replicas::new(NodeId(voter), []);
        replicas.set_caught_up();
        replicas.follow(&cluster.directory(), Index(9), false);
        replicas.corrected_sources(|_| Some(Membership::new([NodeId(voter)], [])))
    };
    assert!(cluster.entry(id).serving().eq([1]) && cluster.directory().may_depend_on(2));
    assert_eq!([correction(&cluster, 1), correction(&cluster, 3)], [None, None]);
    cluster.change(correction(&cluster, 2).expect("a report"));
    assert_eq!(correction(&cluster, 2), None);
    let late = correction(&cluster, 1).expect("a report");
    cluster.place(&[id], &[4]);
    cluster.change(late);
    assert!(cluster.entry(id).serving().eq([2]));
}

#[test]
fn a_recall_drops_a_joining_replica_before_a_complete_one() {
    let mut cluster = Cluster::new(5, 7);
    let ids = cluster.create(GroupKind::Volume, 1, &[1, 2, 3]);
    cluster.place(&ids, &[1, 2, 3, 4, 5]);
    cluster.kill(5);
    assert_eq!(cluster.balance().replicas[0].replicas, [1, 2, 3]);
}

#[test]
fn a_drained_member_keeps_what_no_other_has_room_for() {
    for kind in GroupKind::ALL {
        let mut cluster = Cluster::new(4, 7);
        cluster.create(kind, 1, &[1, 2, 3]);
        let settings = NodeSettings { is_drained: true, ..NodeSettings::default() };
        cluster.change(DirectoryChange::Node { member: 3, settings });
        cluster.measure(&[4]);
        assert_eq!(cluster.balance().replicas, [], "{kind:?}");
        cluster.measure(&[]);
        assert_eq!(cluster.balance().replicas[0].replicas, [1, 2, 4], "{kind:?}");
    }
}

#[test]
fn a_member_that_a_move_has_filled_is_avoided_for_a_while() {
    let mut cluster = Cluster::new(4, 7);
    let ids = cluster.create(GroupKind::Keyspace, 20, &[1, 2, 3]);
    cluster.place(&ids[..1], &[1, 2, 4]);
    cluster.measure(&[4]);
    cluster.measure(&[]);
    assert_eq!(cluster.balance().replicas, []);
    cluster.now += 12 * Timing::default().dead_ticks;
    cluster.measure(&[]);
    assert_ne!(cluster.balance().replicas, []);
}

#[test]
fn below_level_7_disks_are_measured_only_if_something_should_move() {
    let mut cluster = Cluster::new(4, 6);
    cluster.balancer = Balancer::measuring(Timing::default());
    cluster.create(GroupKind::Keyspace, 1, &[1, 2, 3]);
    assert_eq!(cluster.balance().to_measure, []);
    cluster.kill(3);
    let moves = cluster.balance();
    assert_eq!((moves.change(), moves.to_measure), (None, vec![1, 2, 4]));
    cluster.measure(&[]);
    assert_eq!(cluster.balance().replicas.len(), 1);
}

#[test]
fn the_first_member_with_a_zone_attracts_nothing() {
    let mut cluster = Cluster::new(6, 7);
    cluster.create(GroupKind::Volume, 8, &[1, 2, 3]);
    cluster.create(GroupKind::Volume, 8, &[4, 5, 6]);
    cluster.change(DirectoryChange::Zone { member: 1, zone: "a".into() });
    assert_eq!(cluster.balance().replicas, []);
}

#[test]
fn a_pin_lasts_until_a_member_must_be_replaced() {
    let mut cluster = Cluster::new(9, 7);
    let ids = cluster.create(GroupKind::Keyspace, 3, &[1, 2, 3]);
    let stale = cluster.balance().change().expect("the loads are uneven");
    ids.iter()
        .for_each(|&id| cluster.change(DirectoryChange::Pin(Placement { id, replicas: vec![1, 2, 3] })));
    cluster.change(stale);
    assert!(ids.iter().all(|id| cluster.entry(*id).is_settled()));
    assert_eq!(cluster.balance().change(), None);
    cluster.change(DirectoryChange::Remove { id: ids[2] });
    cluster.kill(3);
    for _ in 0..2 {
        let change = cluster.balance().change().expect("a change");
        cluster.change(change);
    }
    assert!(cluster.directory().pins().is_empty());
    assert!(ids[..2].iter().all(|id| cluster.entry(*id).leaving == [3]));
}

/// Level 6 keeps the rule of earlier releases, and so shows that the test can fail.
#[test]
fn each_member_leads_its_share_of_the_shards() {
    let is_even = |level, keyspaces| {
        let mut cluster = Cluster::new(3, level);
        cluster.create(GroupKind::Keyspace, keyspaces, &[1, 2, 3]);
        let shards = cluster.create(GroupKind::Shard, 12, &[1, 2, 3]);
        let leaders = cluster.leaders();
        (1..=3).all(|member| shards.iter().filter(|id| leaders[id].0 == member).count() == 4)
    };
    assert_eq!([6, 7].map(|level| (0..20).all(|keyspaces| is_even(level, keyspaces))), [false, true]);
}

#[test]
fn short_lived_groups_move_no_other_leader() {
    let is_stable = |level, lasting| {
        let mut cluster = Cluster::new(3, level);
        GroupKind::ALL.into_iter().for_each(|kind| _ = cluster.create(kind, lasting, &[1, 2, 3]));
        let before = cluster.leaders();
        (0..360).all(|_| {
            let id = cluster.create(GroupKind::Bucket, 1, &[1, 2, 3])[0];
            let mut during = cluster.leaders();
            during.remove(&id);
            cluster.change(DirectoryChange::Remove { id });
            during == before
        })
    };
    assert_eq!([6, 7].map(|level| (1..=6).all(|lasting| is_stable(level, lasting))), [false, true]);
}

#[test]
fn a_small_imbalance_moves_a_leader_only_once_it_has_lasted() {
    let mut cluster = Cluster::new(3, 7);
    let mut transfers = 0;
    for id in cluster.create(GroupKind::Keyspace, 30, &[1, 2, 3]) {
        cluster.lead_as_intended();
        cluster.balance();
        cluster.change(DirectoryChange::Remove { id });
        (0..59).for_each(|_| assert_eq!(cluster.balance().leaderships, []));
        transfers += cluster.balance().leaderships.len();
    }
    assert!(transfers > 0);
}

#[test]
fn only_the_leaderships_of_a_member_that_is_down_move_and_they_return_at_once() {
    let mut cluster = Cluster::new(3, 7);
    cluster.create(GroupKind::Keyspace, 12, &[1, 2, 3]);
    let usual = cluster.leaders();
    cluster.down.push(3);
    assert!(cluster.leaders().iter().all(|(id, leader)| (usual[id] != *leader) == (usual[id].0 == 3)));
    cluster.lead_as_intended();
    cluster.balance();
    cluster.down.clear();
    let borrowed = Vec::from_iter(usual.into_iter().filter(|(id, to)| to.0 == 3 && cluster.led.contains(id)));
    assert!(!borrowed.is_empty());
    assert_eq!(cluster.balance().leaderships, borrowed);
}

#[test]
fn leaders_stay_within_their_bound_on_many_members() {
    let mut cluster = Cluster::new(7, 7);
    for replicas in
        placement::choose_all(&cluster.state.meta().members, &cluster.directory(), GroupKind::Bucket, 280)
    {
        cluster.create(GroupKind::Bucket, 1, &replicas);
    }
    let leaders = cluster.leaders();
    let loads = Vec::from_iter((1..=7).map(|member| leaders.values().filter(|it| it.0 == member).count()));
    assert!(loads.iter().all(|load| *load <= 44), "{loads:?}");
}

#[test]
fn a_group_returns_to_its_full_source_and_not_again_to_the_target_that_it_has_filled() {
    let mut cluster = Cluster::new(4, 7);
    let ids = cluster.create(GroupKind::Bucket, 1, &[1, 2, 3]);
    cluster.place(&ids, &[1, 2, 4]);
    cluster.measure(&[3, 4]);
    assert_eq!(cluster.balance().replicas[0].replicas, [1, 2, 3]);
    cluster.place(&ids, &[1, 2, 3]);
    cluster.measure(&[3]);
    assert_eq!(cluster.balance().replicas, []);
}

#[test]
fn a_late_unpin_leaves_a_newer_pin() {
    let mut cluster = Cluster::new(4, 7);
    let id = cluster.create(GroupKind::Keyspace, 1, &[1, 2, 3])[0];
    cluster.change(DirectoryChange::Pin(Placement { id, replicas: vec![1, 2, 3] }));
    cluster.kill(3);
    let late = cluster.balance().change().expect("it unpins");
    cluster.change(DirectoryChange::Pin(Placement { id, replicas: vec![1, 2, 4] }));
    cluster.change(late);
    assert!(cluster.directory().is_pinned(id));
}

#[test]
fn a_new_group_takes_full_members_and_then_those_that_are_down_only_if_it_must() {
    let mut cluster = Cluster::new(5, 7);
    cluster.create(GroupKind::Keyspace, 9, &[3, 4, 5]);
    (2..=5).for_each(|member| cluster.change(DirectoryChange::Zone { member, zone: "a".into() }));
    let members = &cluster.state.meta().members;
    let directory = cluster.directory();
    let fitness = |member: u64| match member {
        1 => Fitness::Down,
        2 => Fitness::LowOnSpace,
        _ => Fitness::Fit,
    };
    for best in [vec![3, 4, 5], vec![2, 3, 4, 5], vec![1, 2, 3, 4, 5]] {
        assert_eq!(
            placement::choose_among(members, &directory, GroupKind::Keyspace, best.len(), &fitness),
            best
        );
        let settings = GroupSettings { replicas: best.len() as u32, ..GroupSettings::default() };
        assert_eq!(
            placement::choose_for_cache_among(members, &directory, &settings, &[], &fitness),
            Some(best)
        );
    }
}

#[test]
fn a_replica_that_stays_withdrawn_is_replaced_if_another_member_has_room() {
    for kind in [GroupKind::Shard, GroupKind::Cache, GroupKind::Volume] {
        let mut cluster = Cluster::new(4, 7);
        cluster.create(GroupKind::Keyspace, 1, &[1, 2, 3]);
        let id = cluster.create(kind, 1, &[1, 2, 3])[0];
        let mut later = |withdrawn: &[(u64, GroupId)], full: &[u64]| {
            cluster.now += Timing::default().dead_ticks / 2;
            cluster.balancer.set_withdrawn(withdrawn.iter().copied(), cluster.now);
            cluster.measure(full);
            cluster.balance().replicas
        };
        assert_eq!(later(&[(3, id)], &[]), []);
        assert_eq!(later(&[], &[]), []);
        (0..2).for_each(|_| assert_eq!(later(&[(3, id)], &[]), [], "the time starts again"));
        assert_eq!(later(&[(3, id)], &[4]), []);
        assert_eq!(later(&[(3, id), (4, id)], &[]), []);
        assert_eq!(later(&[(3, id)], &[]), [Placement { id, replicas: vec![1, 2, 4] }], "{kind:?}");

        cluster.place(&[id], &[1, 2, 4]);
        cluster.change(DirectoryChange::SettleMoves(vec![cluster.entry(id).last_move()]));
        for member in [2, 4] {
            cluster.change(DirectoryChange::Zone { member, zone: "a".into() });
        }
        cluster.balancer.set_withdrawn([], cluster.now);
        cluster.measure(&[]);
        assert_eq!(cluster.balance().replicas, [], "{kind:?} returns at once");
        let settings = NodeSettings { is_drained: true, ..NodeSettings::default() };
        cluster.change(DirectoryChange::Node { member: 1, settings });
        assert!(cluster.balance().replicas.iter().all(|it| it.id != id), "{kind:?} returns for a drain");
        cluster.change(DirectoryChange::Node { member: 1, settings: NodeSettings::default() });
        cluster.now += 12 * Timing::default().dead_ticks;
        cluster.measure(&[]);
        assert_ne!(cluster.balance().replicas, []);
    }
}

#[test]
fn a_group_on_all_members_keeps_a_dropout_but_not_a_dead_member() {
    let mut cluster = Cluster::new(5, 7);
    let groups = vec![(".keys".into(), vec![1, 2, 3, 4, 5])];
    cluster.change(DirectoryChange::CreateAll { kind: GroupKind::Bucket, write_quorum: 0, groups });
    cluster.balancer.set_withdrawn([(5, 1)], cluster.now);
    cluster.kill(5);
    assert_eq!(cluster.balance().replicas, []);
    cluster.balancer.set_withdrawn([], cluster.now);
    assert_eq!(cluster.balance().replicas[0].replicas, [1, 2, 3, 4]);
}

#[test]
fn a_withdrawn_replica_is_replaced_before_a_drained_one() {
    for [withdrawn, drained] in [[1, 2], [2, 1]] {
        let mut cluster = Cluster::new(4, 7);
        let id = cluster.create(GroupKind::Shard, 1, &[1, 2, 3])[0];
        cluster.balancer.set_withdrawn([(withdrawn, id)], cluster.now);
        cluster.now += Timing::default().dead_ticks;
        let settings = NodeSettings { is_drained: true, ..NodeSettings::default() };
        cluster.change(DirectoryChange::Node { member: drained, settings });
        cluster.measure(&[]);
        assert_eq!(cluster.balance().replicas, [Placement { id, replicas: vec![drained, 3, 4] }]);
    }
}

#[test]
fn a_volume_leaves_a_disk_that_is_nearly_always_full_but_fills_no_other() {
    let mut cluster = Cluster::new(4, 7);
    let id = cluster.create(GroupKind::Volume, 1, &[1, 2, 3])[0];
    for turn in 0..=10 {
        cluster.now += Timing::default().dead_ticks / 10;
        cluster.balancer.set_withdrawn((turn % 2 == 0).then_some((3, id)), cluster.now);
    }
    let moves = |cluster: &mut Cluster, free_bytes| {
        let for_volumes = [(4, Room::new(free_bytes, 10))].into();
        let space = Space { directory: cluster.directory(), for_volumes, ..Space::default() };
        cluster.balancer.set_space(space, cluster.now);
        cluster.balance().replicas.len()
    };
    assert_eq!([21, 20].map(|free_bytes| moves(&mut cluster, free_bytes)), [1, 0]);
    cluster.kill(3);
    assert_eq!(moves(&mut cluster, 20), 1, "repair may take all room");
}

#[test]
fn a_recall_prefers_the_source_to_a_former_target() {
    for kind in GroupKind::ALL {
        let mut cluster = Cluster::new(6, 7);
        let ids = cluster.create(kind, 1, &[1, 2, 5]);
        [3, 4].into_iter().for_each(|member| cluster.place(&ids, &[1, 2, member]));
        cluster.kill(4);
        assert_eq!(cluster.balance().replicas[0].replicas, [1, 2, 5], "{kind:?}");
    }
}
