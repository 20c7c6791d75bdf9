//! Tests that a move begins at any moment of an idle group's life.
//!
//! A leader's quorum check marks all followers as inactive until they answer the next heartbeat, and a move
//! waits for active followers. So the leader must neither stay quiescent after such a check, nor look at its
//! followers only right after one.

use std::collections::VecDeque;

use quorate_group::Target;
use quorate_group::orderer::{Input, Limits, Orderer, Output, Resting};
use quorate_kv::{Command, DirectoryChange, GroupSettings, Member, Members, MemoryStorage, State, Voting};
use quorate_paxos::Paxos;
use quorate_protocol::{Config, Consensus, Effect, Event, Index, NodeId, Random, Recovered, Role};
use quorate_raft::Raft;
use quorate_zab::Zab;

const VOTERS: [u64; 3] = [1, 2, 3];
const ELECTION_TICKS: u32 = 10;

/// Three replicas on a network without delay. Only the first gets ticks, so it becomes the leader.
struct Group<C: Consensus>([Orderer<C>; 3]);

impl<C: Consensus> Group<C> {
    fn new(limits: Limits) -> Self {
        Group(VOTERS.map(|id| {
            let config = Config::new(NodeId(id), VOTERS.map(NodeId).into());
            let config = Config { election_ticks: ELECTION_TICKS, heartbeat_ticks: 3, ..config };
            Orderer::new(C::recover(config, Recovered::default(), Random::new(id)), limits)
        }))
    }

    fn step(&mut self, input: Input<C::Message>) {
        self.step_at(1, input);
    }

    fn step_at(&mut self, member: u64, input: Input<C::Message>) {
        let mut inputs = VecDeque::from([(NodeId(member), input)]);
        while let Some((from, input)) = inputs.pop_front() {
            let replica = &mut self.0[from.0 as usize - 1];
            let mut out = Vec::new();
            replica.step(input, &mut out);
            replica.reconcile(|_| true, &mut out);
            inputs.extend(out.into_iter().filter_map(|output| match output {
                Output::Core(Effect::Write { seq, .. }) => Some((from, Event::Durable(seq).into())),
                Output::Core(Effect::Send { to, message, .. }) => {
                    Some((to, Event::Receive { from, message }.into()))
                }
                Output::Rest { to, round, last } => Some((to, Input::Rest { leader: from, round, last })),
                _ => None,
            }));
        }
    }

    fn run(&mut self, ticks: u32) {
        (0..ticks).for_each(|_| self.step(Event::Tick.into()));
    }

    fn move_to(&mut self, target: Target) {
        self.step(Input::Target { target, at: Index(u64::MAX) });
    }

    fn leader(&self) -> Option<NodeId> {
        self.0.iter().map(|it| it.core().status()).find(|it| it.role == Role::Leader).map(|it| it.id)
    }
}

fn member(id: u64) -> Member {
    Member { id, ..Member::default() }
}

/// Returns the target of a keyspace with these replicas.
fn keyspace_on(replicas: &[u64]) -> Target {
    let mut state = State::found(MemoryStorage::new(), VOTERS.map(member), bytes::Bytes::new());
    let settings = GroupSettings::default();
    let create =
        DirectoryChange::Create { name: "a".into(), settings, write_quorum: 0, replicas: replicas.into() };
    for command in [Command::Level(5), Command::Keyspace(create)] {
        state.apply(state.meta().applied_index + 1, (1, 1), &command).outcome.expect("a valid command");
    }
    Target::of_directory(state.meta(), 2).expect("it was created")
}

/// Returns the number of voters that a group has soon after it was told to shrink to two.
fn voters_after_move<C: Consensus>(limits: Limits, ticks_before: u32) -> usize {
    let mut group = Group::<C>::new(limits);
    group.move_to(keyspace_on(&VOTERS));
    group.run(ticks_before);
    assert_eq!(group.leader(), Some(NodeId(1)));
    assert_eq!(group.0[0].is_resting(), limits.resting.is_some());
    group.move_to(keyspace_on(&[1, 2]));
    group.run(2 * ELECTION_TICKS);
    assert_eq!(group.leader(), Some(NodeId(1)));
    let voters = group.0[0].core().status().membership.nodes().len();
    group.run(ticks_before);
    assert_eq!(group.0[0].is_resting(), limits.resting.is_some(), "it quiesces again");
    voters
}

fn assert_moves(limits: Limits, ticks_before: u32) {
    let cores = [voters_after_move::<Raft>, voters_after_move::<Paxos>, voters_after_move::<Zab>];
    assert_eq!(cores.map(|voters| voters(limits, ticks_before)), [2; 3], "{limits:?}, {ticks_before} ticks");
}

#[test]
fn a_quiescent_group_moves() {
    for idle_ticks in 20..40 {
        let resting = Some(Resting { idle_ticks, answer_ticks: 5 });
        assert_moves(Limits { resting, reconcile_ticks: 1, ..Limits::default() }, 100);
    }
}

#[test]
fn a_group_moves_if_its_election_timeout_equals_the_interval_of_reconciliation() {
    for ticks_before in 100..120 {
        assert_moves(Limits { reconcile_ticks: ELECTION_TICKS.into(), ..Limits::default() }, ticks_before);
    }
}

/// Returns the first group's leader soon after member 1 was removed. Followers get no ticks, so only a
/// leadership transfer can elect one.
fn leader_after_removal<C: Consensus>(ticks_before: u32) -> Option<NodeId> {
    let mut group = Group::<C>::new(Limits::default());
    group.run(ticks_before);
    group.move_to(Target::of_members(&Members::founding([2, 3].map(member))));
    group.run(ELECTION_TICKS);
    group.leader()
}

#[test]
fn a_removed_leader_transfers_its_leadership_even_after_a_quorum_check() {
    for leader in [leader_after_removal::<Raft>, leader_after_removal::<Paxos>, leader_after_removal::<Zab>] {
        for ticks_before in 100..130 {
            assert!(leader(ticks_before).is_some_and(|id| id != NodeId(1)), "after {ticks_before} ticks");
        }
    }
}

fn wake_only_the_observer<C: Consensus>() {
    let resting = Some(Resting { idle_ticks: 20, answer_ticks: 5 });
    let mut group = Group::<C>::new(Limits { resting, ..Limits::default() });
    let voting = Voting { observers: [3].into(), ..Voting::default() };
    let target =
        Target::of_members(&Members::founding(VOTERS.map(member)).with_voting(voting).expect("two vote"));
    group.move_to(target.clone());
    group.step_at(3, Input::Target { target, at: Index(0) });
    group.run(100);
    assert!(group.0[2].is_resting() && !group.0[2].core().status().membership.is_voter(NodeId(3)));
    group.step_at(3, Event::LinkReset(NodeId(2)).into());
    for _ in 0..100 {
        group.step_at(3, Event::Tick.into());
        group.run(1);
    }
    assert!(group.0[2].rests_under(NodeId(1)));
}

#[test]
fn an_observer_that_wakes_alone_keeps_its_leader() {
    wake_only_the_observer::<Raft>();
    wake_only_the_observer::<Paxos>();
    wake_only_the_observer::<Zab>();
}
