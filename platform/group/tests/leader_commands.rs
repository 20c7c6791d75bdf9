//! Tests the commands that a leader proposes on its own initiative, such as the revocation of an expired
//! lease. They are committed by that leader or not at all. They must not be forwarded to the next leader,
//! which may have renewed the lease.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_group::orderer::{Input, Limits, Orderer, Output};
use quorate_paxos::Paxos;
use quorate_protocol::{Config, Consensus, Effect, Event, NodeId, Random, Recovered, Role};
use quorate_raft::Raft;
use quorate_zab::Zab;

const VOTERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Three replicas on a network that loses nothing.
struct Group<C: Consensus> {
    replicas: Vec<Orderer<C>>,
    inputs: VecDeque<(usize, Input<C::Message>)>,
    /// The commands that `replicas[0]` has applied.
    applied: Vec<Bytes>,
}

impl<C: Consensus> Group<C> {
    fn new() -> Self {
        let replica = |&id: &NodeId| {
            let core = C::recover(Config::new(id, VOTERS.to_vec()), Recovered::default(), Random::new(id.0));
            Orderer::new(core, Limits { resting: None, ..Limits::default() })
        };
        Group { replicas: VOTERS.iter().map(replica).collect(), inputs: VecDeque::new(), applied: Vec::new() }
    }

    /// Runs for 1,000 ticks. Returns the leader.
    fn settle(&mut self) -> usize {
        for _ in 0..1_000 {
            self.inputs.extend((0..3).map(|at| (at, Event::Tick.into())));
            while let Some((at, input)) = self.inputs.pop_front() {
                self.step(at, input);
            }
        }
        let leads = |replica: &Orderer<C>| replica.core().status().role == Role::Leader;
        self.replicas.iter().position(leads).expect("a leader")
    }

    fn step(&mut self, at: usize, input: Input<C::Message>) {
        let mut out = Vec::new();
        self.replicas[at].step(input, &mut out);
        for output in out {
            match output {
                Output::Core(Effect::Write { seq, .. }) => {
                    self.inputs.push_back((at, Event::Durable(seq).into()))
                }
                Output::Core(Effect::Send { to, message, .. }) => {
                    let receive = Event::Receive { from: VOTERS[at], message };
                    self.inputs.push_back((to.0 as usize - 1, receive.into()));
                }
                Output::Apply(entries) if at == 0 => {
                    self.applied.extend(entries.into_iter().map(|entry| entry.data))
                }
                _ => {}
            }
        }
    }

    /// Makes the leader begin a leadership transfer. Then proposes one command of the leader's own, and one
    /// of a client.
    fn propose_during_transfer(&mut self, leader: usize) {
        let round = self.replicas[leader].core().status().promised.round;
        self.step(leader, Event::Transfer(VOTERS[(leader + 1) % 3]).into());
        self.step(leader, Input::LeaderCommands { round, commands: vec!["revoke".into()] });
        self.step(leader, Event::Propose(vec!["put".into()]).into());
    }

    fn has_applied(&self, command: &str) -> bool {
        self.applied.iter().any(|data| data == command)
    }
}

fn transfer_succeeds<C: Consensus>() {
    let mut group = Group::<C>::new();
    let leader = group.settle();
    group.propose_during_transfer(leader);
    assert_ne!(group.settle(), leader);
    assert!(group.has_applied("put") && !group.has_applied("revoke"));
}

fn transfer_fails<C: Consensus>() {
    let mut group = Group::<C>::new();
    let leader = group.settle();
    group.propose_during_transfer(leader);
    // Drop the messages in flight, so that the successor is never asked to campaign and the transfer fails.
    group.inputs.clear();
    assert_eq!(group.settle(), leader);
    assert!(group.has_applied("put") && group.has_applied("revoke"));
}

fn transfer_of_a_stopping_leader_fails<C: Consensus>() {
    let mut group = Group::<C>::new();
    let leader = group.settle();
    group.replicas[leader].prepare_stop();
    group.propose_during_transfer(leader);
    group.inputs.clear();
    assert_ne!(group.settle(), leader);
    assert!(group.has_applied("put") && !group.has_applied("revoke"));
}

#[test]
fn they_are_not_forwarded_to_the_successor() {
    transfer_succeeds::<Raft>();
    transfer_succeeds::<Paxos>();
    transfer_succeeds::<Zab>();
}

#[test]
fn they_are_proposed_if_the_transfer_times_out() {
    transfer_fails::<Raft>();
    transfer_fails::<Paxos>();
    transfer_fails::<Zab>();
}

#[test]
fn a_stopping_leader_proposes_nothing_between_two_transfers() {
    transfer_of_a_stopping_leader_fails::<Raft>();
    transfer_of_a_stopping_leader_fails::<Paxos>();
    transfer_of_a_stopping_leader_fails::<Zab>();
}
