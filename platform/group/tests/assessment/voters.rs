//! Tests the choice of the voters, and what follows from it for targets, leaders and guards.

use std::collections::BTreeSet;

use quorate_group::Target;
use quorate_group::cluster::voters::{Check, Selector, advice};
use quorate_group::cluster::{self, Balancer};
use quorate_kv::{Command, MemberChange, MemoryStorage, Meta, Storage, VoterPolicy};

use super::*;

const TIMEOUT: u64 = 6;

struct World {
    state: quorate_kv::State<MemoryStorage>,
    selector: Selector,
    now: u64,
    down: BTreeSet<u64>,
    lagging: BTreeSet<u64>,
    is_founder: bool,
    write_quorum: u32,
}

impl World {
    /// Has a member for each letter, which is its zone. The ids count from 1.
    fn of(zones: &str) -> World {
        let member = |id| Member { id, client_urls: vec![String::new()], ..Member::default() };
        let mut storage = MemoryStorage::new();
        storage.set_meta(&Meta::founding(
            (1..=zones.len() as u64).map(member),
            Membership::default().to_bytes(),
        ));
        let mut world = World {
            state: quorate_kv::State::restore(storage),
            selector: Selector::default(),
            now: 0,
            down: BTreeSet::new(),
            lagging: BTreeSet::new(),
            is_founder: true,
            write_quorum: 0,
        };
        world.apply(Command::Level(7));
        for (member, zone) in (1..).zip(zones.chars()) {
            world.apply(Command::Keyspace(DirectoryChange::Zone { member, zone: zone.into() }));
        }
        world
    }

    fn apply(&mut self, command: Command) {
        let index = self.state.meta().applied_index + 1;
        self.state.apply(index, (1, 1), &command).outcome.expect("it is allowed");
    }

    fn change(&mut self, change: MemberChange) {
        self.apply(Command::Member(change));
    }

    fn join(&mut self, id: u64) {
        self.change(MemberChange::Join { id, name: id.to_string(), peer_urls: vec![id.to_string()] });
        self.change(MemberChange::Promote { id, strict: false });
    }

    fn drain(&mut self, member: u64) {
        let settings = NodeSettings { is_drained: true, ..self.directory().nodes()[&member].clone() };
        self.apply(Command::Keyspace(DirectoryChange::Node { member, settings }));
    }

    fn directory(&self) -> Arc<Directory> {
        self.state.meta().directory.clone().unwrap_or_default()
    }

    fn voters(&self) -> Vec<u64> {
        self.state.members().quorum_voters().collect()
    }

    /// Runs some checks, and returns the voters.
    fn run(&mut self, checks: u64) -> Vec<u64> {
        for _ in 0..checks {
            self.now += 1;
            let lag = |id| if self.lagging.contains(&id) { 2_000 } else { 900 };
            let check = Check {
                leader: self.voters().into_iter().find(|id| !self.down.contains(id)).expect("one is up"),
                members: self.state.members(),
                directory: &self.directory(),
                write_quorum: self.write_quorum,
                is_founder: self.is_founder,
                committed: Index(self.now * 1_000),
                matched: &|id| (!self.down.contains(&id)).then(|| Index(self.now * 1_000 - lag(id))),
            };
            if let Some(change) = self.selector.check(&check, self.now, TIMEOUT) {
                self.change(change);
            }
        }
        self.voters()
    }

    fn advice(&self) -> String {
        advice(self.state.members(), &self.directory(), self.write_quorum).unwrap_or_default()
    }
}

#[test]
fn a_failed_voter_is_replaced_by_an_observer_that_has_caught_up() {
    let mut world = World::of("aaaaabbcc");
    assert_eq!(world.run(2), [1, 2, 6, 7, 8]);
    world.down.insert(8);
    world.lagging.extend([3, 4, 5, 9]);
    assert_eq!(world.run(2 * TIMEOUT), [1, 2, 6, 7, 8]);
    world.lagging.remove(&4);
    assert_eq!(world.run(1), [1, 2, 4, 6, 7]);
    world.lagging.clear();
    assert_eq!(world.run(2), [1, 2, 6, 7, 9], "the zones are spread again");
    world.down = [2].into();
    assert_eq!(world.run(TIMEOUT), [1, 2, 6, 7, 9], "a restart changes nothing");
    assert_eq!(world.run(1), [1, 3, 6, 7, 9]);
}

#[test]
fn a_voter_that_keeps_crashing_is_replaced_and_stays_an_observer() {
    let mut world = World::of("aaaaaabbc");
    assert!(world.run(2).contains(&9));
    for check in 0..4 * TIMEOUT {
        world.down = (check % 2 == 0).then_some(9).into_iter().collect();
        assert_eq!(world.run(1).contains(&9), check < TIMEOUT);
    }
}

#[test]
fn a_drained_voter_stays_while_another_is_away() {
    let mut world = World::of("aaaaaaaaa");
    world.run(2);
    world.down.insert(5);
    world.drain(1);
    assert_eq!(world.run(2), [1, 2, 3, 4, 5]);
    world.change(MemberChange::Remove { id: 4, strict: true });
    assert_eq!(world.run(1), [1, 2, 3, 5, 6]);
    world.down.clear();
    assert_eq!(world.run(1), [2, 3, 5, 6, 7]);
}

#[test]
fn the_voters_follow_the_size_of_an_upgraded_cluster() {
    let mut world = World { is_founder: false, ..World::of("aaaaaaa") };
    assert_eq!(world.run(2).len(), 7);
    world.join(8);
    assert_eq!(world.run(1).len(), 5);
    world.change(MemberChange::Replace { old: 2, new: 9 });
    assert_eq!(world.run(2).len(), 5);
    world.change(MemberChange::Promote { id: 9, strict: false });
    assert!(world.state.members().is_observer(9));
    world.change(MemberChange::Remove { id: 3, strict: false });
    world.down.insert(9);
    assert_eq!(world.run(1).len(), 6);
    world.down.clear();
    assert_eq!(world.run(1).len(), 7);
}

#[test]
fn the_only_observer_returns_as_an_observer_after_the_loss_of_its_disk() {
    let mut world = World::of("abcd");
    world.change(MemberChange::Policy(VoterPolicy::Five));
    world.join(7);
    world.join(8);
    assert_eq!(world.run(2), [1, 2, 3, 4, 7]);
    world.change(MemberChange::Replace { old: 8, new: 5 });
    world.change(MemberChange::Promote { id: 5, strict: false });
    assert_eq!(world.voters(), [1, 2, 3, 4, 7]);
    assert_eq!(world.run(2), [1, 2, 3, 4, 7]);
}

#[test]
fn a_cluster_that_was_large_before_changes_only_on_request() {
    let mut world = World { is_founder: false, ..World::of("abcabcab") };
    world.join(9);
    assert_eq!(world.run(3).len(), 9);
    assert!(world.advice().starts_with("All 9 members vote"));
    world.change(MemberChange::Policy(VoterPolicy::Five));
    assert_eq!(world.run(1).len(), 5);
    world.change(MemberChange::Policy(VoterPolicy::All));
    assert_eq!((world.run(1).len(), world.advice()), (9, String::new()));
    assert_eq!(World { write_quorum: 3, ..World::of("abcabcab") }.run(3).len(), 8);
}

#[test]
fn an_outdated_choice_is_ignored() {
    let mut world = World::of("aaaaaaaaa");
    let voters = world.run(2);
    world.change(MemberChange::Voters { before: (1..=9).collect(), after: vec![5, 6, 7, 8, 9] });
    for after in [vec![], vec![1, 2, 3, 4, 10], vec![1, 1, 2, 3, 4]] {
        world.change(MemberChange::Voters { before: voters.clone(), after });
    }
    world.change(MemberChange::Policy(VoterPolicy::All));
    world.change(MemberChange::Voters { before: voters.clone(), after: vec![1, 2, 3, 4, 6] });
    assert_eq!(world.voters(), voters);
}

#[test]
fn the_status_says_what_helps_against_unequal_zones() {
    let mut world = World::of("aaaabbc");
    assert!(world.advice().contains("4 of the 7 voters") && world.advice().contains("`quorate voters 5`"));
    world.change(MemberChange::Policy(VoterPolicy::Five));
    assert_eq!((world.run(2), world.advice()), (vec![1, 2, 5, 6, 7], String::new()));
    assert!(World::of("aaabc").advice().contains("add members to the other zones"));
}

#[test]
fn after_any_failures_the_voters_reach_the_best_spread_and_stay() {
    for seed in 0..50 {
        let mut random = Random::new(seed);
        let size = random.between(8, 100);
        let rare = random.between(3, 40);
        let zones =
            Vec::from_iter((0..size).map(|_| ['a', 'b', 'c', 'd'][random.below(rare).min(3) as usize]));
        let mut world = World::of(&String::from_iter(&zones));
        for _ in 0..3 {
            let before = world.run(2);
            world.down = [before[random.below(5) as usize], random.between(1, size)].into();
            let after = world.run(random.below(2 * TIMEOUT));
            assert!(after.iter().all(|id| before.contains(id) || !world.down.contains(id)), "{seed}");
        }
        world.down.clear();
        let voters = world.run(2);
        assert_eq!((world.run(2), voters.len()), (voters.clone(), 5), "{seed}");
        let beside =
            |id: u64| voters.iter().filter(|it| zones[**it as usize - 1] == zones[id as usize - 1]).count();
        let most = voters.iter().copied().map(beside).max();
        assert!(world.state.members().observers().all(|id| Some(beside(id) + 1) >= most), "{seed}");
    }
}

#[test]
fn observers_neither_vote_nor_lead_in_system_groups() {
    let mut world = World::of("aaaaabbcc");
    let voters = world.run(2);
    let groups = ["plain", ".a", ".b", ".c", ".d", ".e", ".f"].map(|name| (name.into(), Vec::new())).into();
    world.apply(Command::Keyspace(DirectoryChange::CreateAll {
        kind: GroupKind::Shard,
        write_quorum: 0,
        groups,
    }));
    let meta = world.state.meta();
    let membership_of = |target: Target| target.membership(&Membership::default());
    let first = membership_of(Target::of_members(&meta.members));
    assert_eq!(first, Membership::new(voters.iter().copied().map(NodeId), (1..=9).map(NodeId)));
    let [plain, system] = [2, 3].map(|id| membership_of(Target::of_directory(meta, id).expect("it exists")));
    assert_eq!((plain.voters().nodes().len(), &system), (9, &first));

    let mut balancer = Balancer::default();
    balancer.set_level(7);
    let leaders = balancer.leaders(&cluster::Cluster {
        own: NodeId(1),
        members: &meta.members,
        directory: &world.directory(),
        is_connected: &|_| true,
        leads: &|_| false,
    });
    assert!((3..=8).all(|id| voters.contains(&leaders[&id].0)), "{leaders:?}");
}

#[test]
fn guards_count_only_the_voters() {
    let mut world = World::of("aaaaabbcc");
    world.run(2);
    let members = Arc::clone(&world.state.meta().members);
    let membership = Target::of_members(&members).membership(&Membership::default());
    let answers = (1..=9).map(|id| {
        let replica =
            ReplicaReport { membership: membership.clone(), is_leader: id == 6, ..Default::default() };
        (id, Some(MemberReport { replicas: [(FIRST_GROUP, replica)].into(), ..MemberReport::default() }))
    });
    let mut survey = Survey { members, directory: world.directory(), answers: answers.collect() };
    assert_eq!(survey.assess(&[3, 4, 5, 9])[0].state, State::Healthy);
    assert_eq!(survey.against_stop(&[1, 2, 8]).len(), 1);
    assert!(survey.zones().iter().all(|zone| zone.at_risk.is_empty()));
    survey.answers.retain(|id, _| *id > 5);
    assert!(!survey.is_in_minority(9));
}
