//! Searches small worlds exhaustively. Messages may be lost, repeated or reordered, proposers may start over,
//! and nodes may crash between any two steps. The search itself is tested, too: it must find a violation when
//! a safety rule is broken, and when a `Mistake` is planted in the host.
//!
//! A message once sent may be delivered at any later time, any number of times, or never: the network is the
//! set of all messages ever sent. There are two kinds of worlds. In a *prompt* world an acceptor's state is
//! saved as soon as it changes, so that a crash loses nothing. In a *slow* world the state is saved some time
//! later, and the answer waits until then. A crash before the save loses both the change and the answer.
//! (Until its state is saved, the acceptor takes no other message.)
//!
//! The model leaves out three things that add no new behaviour. First, refusals: a proposer may abandon a
//! ballot at any time anyway. Second, the crash of a proposer that remembers its round: that is the same as
//! abandoning its ballot. Third, promises that no proposer waits for any more.

mod long;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::Hash;

use quorate_protocol::{Ballot, Membership, NodeId};
use quorate_search::{Bounds, SearchReport, System, search};
use quorate_synod::{Acceptor, Learner, Message, Paper, Proposer, Quorums, Rules};

type Value = u8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    None,
    /// Answers are sent before the state is saved.
    SendsEarly,
    /// Promises are not saved, only acceptances.
    ForgetsPromise,
    /// A proposer that restarts does not know its last round.
    ForgetsRound,
    /// The promises of any two acceptors suffice to complete phase 1.
    ElectsWithTwo,
}

#[derive(Clone, Copy, Debug)]
struct Shape {
    acceptors: u64,
    proposers: u64,
    rounds: u64,
    /// How many acceptors must accept a value for it to be chosen; 0 for a majority.
    write_quorum: u32,
    slow: bool,
    mistake: Mistake,
}

/// A small configuration to search: three acceptors, and two proposers with two ballots each.
const SMALL: Shape =
    Shape { acceptors: 3, proposers: 2, rounds: 2, write_quorum: 0, slow: false, mistake: Mistake::None };

/// An acceptor and its disk.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Node<R: Rules> {
    acceptor: Acceptor<Value, R>,
    disk: Acceptor<Value, R>,
    /// The acceptor's answer, held back until its state is saved.
    held: BTreeSet<Message<Value>>,
}

impl<R: Rules> Clone for Node<R> {
    fn clone(&self) -> Self {
        Node { acceptor: self.acceptor.clone(), disk: self.disk.clone(), held: self.held.clone() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    acceptors: [u16; 5],
    proposers: [u16; 3],
    /// A bit set of all messages ever sent.
    sent: u128,
}

#[derive(Clone, Debug)]
enum Action {
    /// A proposer begins a ballot.
    Begin(NodeId),
    /// A message is delivered to an acceptor.
    ToAcceptor(NodeId, usize),
    /// A message is delivered to a proposer.
    ToProposer(NodeId, usize),
    /// An acceptor's state is saved, and its answer sent.
    Save(NodeId),
    Crash(NodeId),
    Restart(NodeId),
}

/// The acceptors and their quorums.
struct Group {
    members: Membership,
    elects_with_two: bool,
}

impl Quorums for Group {
    fn has_election_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        match self.elects_with_two {
            true => self.members.voters().has_at_least(2, holds),
            false => self.members.has_election_quorum(holds),
        }
    }

    fn has_write_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        self.members.has_write_quorum(holds)
    }
}

#[derive(Debug)]
struct Numbers<T>(HashMap<T, usize>, Vec<T>);

impl<T: Clone + Eq + Hash> Numbers<T> {
    fn of(&mut self, value: T) -> usize {
        if let Some(&number) = self.0.get(&value) {
            return number;
        }
        self.1.push(value.clone());
        self.0.insert(value, self.1.len() - 1);
        self.1.len() - 1
    }

    fn new() -> Self {
        Numbers(HashMap::new(), Vec::new())
    }
}

struct World<R: Rules> {
    shape: Shape,
    group: Group,
    nodes: Numbers<Node<R>>,
    proposers: Numbers<Proposer<Value, R>>,
    messages: Numbers<(NodeId, Message<Value>)>,
}

/// Returns a node's position in the arrays. Acceptors and proposers are both numbered from 1; a message is
/// addressed to one role or the other.
fn place(node: NodeId) -> usize {
    node.0 as usize - 1
}

fn ids(n: u64) -> impl Iterator<Item = NodeId> {
    (1..=n).map(NodeId)
}

impl<R: Rules + Clone + Eq + Hash + std::fmt::Debug> World<R> {
    fn new(shape: Shape) -> Self {
        World {
            shape,
            group: Group {
                members: Membership::new(ids(shape.acceptors), []).with_write_quorum(shape.write_quorum),
                elects_with_two: shape.mistake == Mistake::ElectsWithTwo,
            },
            nodes: Numbers::new(),
            proposers: Numbers::new(),
            messages: Numbers::new(),
        }
    }

    fn explore(shape: Shape, states: usize) -> SearchReport {
        search(&mut Self::new(shape), Bounds { states, depth: usize::MAX }, |_, _| {})
    }

    fn node(&mut self, state: &mut State, id: NodeId, node: Node<R>) {
        let number = self.nodes.of(node);
        state.acceptors[place(id)] = u16::try_from(number).expect("few nodes");
    }

    fn proposer(&mut self, state: &mut State, id: NodeId, proposer: Proposer<Value, R>) {
        let number = self.proposers.of(proposer);
        state.proposers[place(id)] = u16::try_from(number).expect("few proposers");
    }

    fn send(&mut self, state: &mut State, from: NodeId, message: Message<Value>) {
        if matches!(message, Message::Refused { .. }) {
            return;
        }
        let number = self.messages.of((from, message));
        assert!(number < 128, "few messages");
        state.sent |= 1 << number;
    }

    /// Removes the `Promise` messages that no proposer waits for any more.
    fn tidy(&self, state: &mut State) {
        let waits = |ballot: Ballot| {
            let proposer = &self.proposers.1[usize::from(state.proposers[place(ballot.node)])];
            proposer.ballot() == ballot && proposer.proposal().is_none()
        };
        let mut kept = state.sent;
        for at in self.sent(state) {
            if let Message::Promise { ballot, .. } = &self.messages.1[at].1
                && !waits(*ballot)
            {
                kept &= !(1 << at);
            }
        }
        state.sent = kept;
    }

    fn sent(&self, state: &State) -> Vec<usize> {
        (0..self.messages.1.len()).filter(|at| state.sent >> at & 1 == 1).collect()
    }

    /// Lets an acceptor handle a message.
    fn accept(&mut self, state: &State, id: NodeId, message: &Message<Value>) -> Option<State> {
        let mut node = self.nodes.1[usize::from(state.acceptors[place(id)])].clone();
        if self.shape.slow && node.acceptor != node.disk {
            return None;
        }
        let answer = node.acceptor.receive(message)?.saved();
        let mut next = state.clone();
        if !self.shape.slow {
            node.disk = self.saved(&node.acceptor);
            self.send(&mut next, id, answer);
        } else if self.shape.mistake == Mistake::SendsEarly {
            self.send(&mut next, id, answer);
        } else {
            node.held.insert(answer);
        }
        self.node(&mut next, id, node);
        Some(next)
    }

    /// Returns the part of the acceptor's state that is saved.
    fn saved(&self, acceptor: &Acceptor<Value, R>) -> Acceptor<Value, R> {
        if self.shape.mistake != Mistake::ForgetsPromise {
            return acceptor.clone();
        }
        let mut forgetful = Acceptor::new();
        if let Some(proposal) = acceptor.accepted() {
            _ = forgetful.receive(&Message::Accept(proposal.clone()));
        }
        forgetful
    }

    fn disk(&mut self, state: &State, id: NodeId, found: &mut Vec<(Action, State)>) {
        let node = self.nodes.1[usize::from(state.acceptors[place(id)])].clone();
        if node.acceptor == node.disk && node.held.is_empty() {
            return;
        }
        if self.shape.slow {
            let mut next = state.clone();
            for message in &node.held {
                self.send(&mut next, id, message.clone());
            }
            let disk = self.saved(&node.acceptor);
            let saved = Node { acceptor: node.acceptor.clone(), disk, held: BTreeSet::new() };
            self.node(&mut next, id, saved);
            found.push((Action::Save(id), next));
        }
        let mut next = state.clone();
        let crashed = Node { acceptor: node.disk.clone(), disk: node.disk, held: BTreeSet::new() };
        self.node(&mut next, id, crashed);
        found.push((Action::Crash(id), next));
    }

    fn propose(&mut self, state: &State, id: NodeId, found: &mut Vec<(Action, State)>) {
        let proposer = self.proposers.1[usize::from(state.proposers[place(id)])].clone();
        if proposer.seen() < self.shape.rounds {
            let (mut begun, mut next) = (proposer.clone(), state.clone());
            let prepare = begun.begin().expect("rounds are few").saved();
            self.send(&mut next, id, prepare);
            self.proposer(&mut next, id, begun);
            found.push((Action::Begin(id), next));
        }
        for at in self.sent(state) {
            let (from, message) = self.messages.1[at].clone();
            let (mut told, mut next) = (proposer.clone(), state.clone());
            if let Some(proposal) = told.receive(from, &message, &self.group) {
                self.send(&mut next, id, proposal);
            }
            if told != proposer {
                self.proposer(&mut next, id, told);
                found.push((Action::ToProposer(id, at), next));
            }
        }
        let kept = if self.shape.mistake == Mistake::ForgetsRound { 0 } else { proposer.round() };
        let restarted = Proposer::new(id, id.0 as Value, kept);
        if self.shape.mistake == Mistake::ForgetsRound && restarted != proposer {
            let mut next = state.clone();
            self.proposer(&mut next, id, restarted);
            found.push((Action::Restart(id), next));
        }
    }
}

impl<R: Rules + Clone + Eq + Hash + std::fmt::Debug> System for World<R> {
    type State = State;
    type Action = Action;

    fn start(&mut self) -> Vec<State> {
        let mut state = State { acceptors: [0; 5], proposers: [0; 3], sent: 0 };
        for id in ids(self.shape.acceptors) {
            let (acceptor, disk) = (Acceptor::new(), Acceptor::new());
            self.node(&mut state, id, Node { acceptor, disk, held: BTreeSet::new() });
        }
        for id in ids(self.shape.proposers) {
            self.proposer(&mut state, id, Proposer::new(id, id.0 as Value, 0));
        }
        vec![state]
    }

    fn successors(&mut self, state: &State, found: &mut Vec<(Action, State)>) {
        for id in ids(self.shape.acceptors) {
            for at in self.sent(state) {
                let message = self.messages.1[at].1.clone();
                if let Some(next) = self.accept(state, id, &message)
                    && next != *state
                {
                    found.push((Action::ToAcceptor(id, at), next));
                }
            }
            self.disk(state, id, found);
        }
        ids(self.shape.proposers).for_each(|id| self.propose(state, id, found));
        found.iter_mut().for_each(|(_, next)| self.tidy(next));
        found.retain(|(_, next)| next != state);
    }

    fn violation(&mut self, state: &State) -> Option<String> {
        let mut proposed: BTreeMap<Ballot, Value> = BTreeMap::new();
        let mut accepted: BTreeMap<Ballot, (Value, BTreeSet<NodeId>)> = BTreeMap::new();
        let mut learner = Learner::new();
        for at in self.sent(state) {
            let (from, message) = &self.messages.1[at];
            match message {
                Message::Accept(proposal) => {
                    let first = *proposed.entry(proposal.ballot).or_insert(proposal.value);
                    if first != proposal.value {
                        return Some(format!("OneValue: {} proposes two", proposal.ballot));
                    }
                    if !ids(self.shape.proposers).any(|id| id.0 as Value == proposal.value) {
                        return Some(format!("Validity: nobody wanted {}", proposal.value));
                    }
                }
                Message::Accepted(proposal) => {
                    let entry = accepted.entry(proposal.ballot).or_insert((proposal.value, BTreeSet::new()));
                    entry.1.insert(*from);
                    _ = learner.receive(*from, message, &self.group);
                }
                _ => {}
            }
        }
        let chosen: Vec<(Ballot, Value)> = accepted
            .iter()
            .filter(|(_, (_, by))| self.group.has_write_quorum(|node| by.contains(&node)))
            .map(|(ballot, (value, _))| (*ballot, *value))
            .collect();
        let (at, first) = *chosen.first()?;
        if let Some((ballot, value)) = chosen.iter().find(|(_, value)| *value != first) {
            return Some(format!("Agreement: {first} is chosen under {at}, {value} under {ballot}"));
        }
        if let Some((ballot, value)) = proposed.range(at..).find(|(_, value)| **value != first) {
            return Some(format!("ChosenSafe: {first} is chosen under {at}, {ballot} proposes {value}"));
        }
        (learner.chosen() != Some(&first)).then(|| format!("Learned: {:?}", learner.chosen()))
    }

    fn describe(&self, _: &State, action: &Action, _: &State) -> String {
        match action {
            Action::ToAcceptor(id, at) => format!("{:?} reaches acceptor {id}", self.messages.1[*at]),
            Action::ToProposer(id, at) => format!("{:?} reaches proposer {id}", self.messages.1[*at]),
            Action::Begin(id) => format!("{id} begins a ballot"),
            Action::Save(id) => format!("{id} saves"),
            Action::Crash(id) => format!("acceptor {id} crashes"),
            Action::Restart(id) => format!("proposer {id} restarts"),
        }
    }
}

/// Explores all states. Asserts that there is no violation, and that the search visits exactly `states`
/// states and reaches `depth`.
#[track_caller]
fn sound(shape: Shape, states: usize, depth: usize) {
    let outcome = World::<Paper>::explore(shape, usize::MAX);
    assert_eq!(outcome.counterexample, None, "{shape:?}");
    assert_eq!((outcome.complete, outcome.states, outcome.depth), (true, states, depth), "{shape:?}");
}

/// Asserts that the search finds the planted bug, and reports it as a violation of `property`.
#[track_caller]
fn caught<R: Rules + Clone + Eq + Hash + std::fmt::Debug>(shape: Shape, property: &str) {
    let outcome = World::<R>::explore(shape, 3_000_000);
    let found = outcome.counterexample.expect("it is found");
    println!("{found}");
    assert!(found.what.starts_with(property), "{found}");
}

#[test]
fn two_proposers_and_three_acceptors() {
    sound(Shape { rounds: 1, ..SMALL }, 1_369, 16);
    sound(SMALL, 206_373, 32);
}

#[test]
fn three_proposers() {
    sound(Shape { proposers: 3, rounds: 1, ..SMALL }, 43_193, 24);
}

/// Write quorums need not intersect each other. This tests a write quorum of two, first among four acceptors
/// (with an election quorum of three) and then among five (with an election quorum of four). For comparison,
/// it also tests majorities among five acceptors.
#[test]
fn flexible_quorums() {
    let shape = Shape { rounds: 1, write_quorum: 2, ..SMALL };
    sound(Shape { acceptors: 4, ..shape }, 11_953, 22);
    sound(Shape { acceptors: 5, ..shape }, 99_345, 28);
    sound(Shape { acceptors: 5, write_quorum: 0, ..shape }, 100_545, 24);
}

/// Defines an implementation of `Rules` in which one rule is broken.
macro_rules! broken {
    ($name:ident { $($rule:item)* }) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        struct $name;

        impl Rules for $name {
            $($rule)*
        }
    };
}

#[test]
fn an_acceptor_that_ignores_its_promise_is_caught() {
    broken!(AcceptsAnything {
        fn may_accept(_: Ballot, _: Ballot) -> bool {
            true
        }
    });
    caught::<AcceptsAnything>(Shape { rounds: 1, ..SMALL }, "ChosenSafe");
}

/// A mistake of some textbooks: the acceptor remembers the ballots it has accepted, but not its promises.
#[test]
fn an_acceptor_that_counts_only_what_it_accepted_is_caught() {
    caught::<Paper>(Shape { rounds: 1, mistake: Mistake::ForgetsPromise, ..SMALL }, "ChosenSafe");
}

#[test]
fn the_largest_value_instead_of_the_latest_is_caught() {
    broken!(LargestValue {
        fn outranks<V: Ord>(other: (Ballot, &V), known: (Ballot, &V)) -> bool {
            other.1 > known.1
        }
    });
    caught::<LargestValue>(SMALL, "ChosenSafe");
}

#[test]
fn a_proposer_that_insists_on_its_own_value_is_caught() {
    broken!(Insists {
        fn is_bound_by_reports() -> bool {
            false
        }
    });
    caught::<Insists>(Shape { rounds: 1, ..SMALL }, "ChosenSafe");
}

#[test]
fn an_election_quorum_that_misses_a_write_quorum_is_caught() {
    // A write quorum of two and an election quorum of two always intersect among three acceptors, but not
    // among four.
    let shape = Shape { acceptors: 4, rounds: 1, write_quorum: 2, mistake: Mistake::ElectsWithTwo, ..SMALL };
    caught::<Paper>(shape, "ChosenSafe");
}

#[test]
fn a_proposer_that_begins_a_ballot_twice_is_caught() {
    caught::<Paper>(Shape { rounds: 1, mistake: Mistake::ForgetsRound, ..SMALL }, "OneValue");
}

#[test]
fn an_answer_that_leaves_before_it_is_saved_is_caught() {
    caught::<Paper>(Shape { rounds: 1, slow: true, mistake: Mistake::SendsEarly, ..SMALL }, "ChosenSafe");
}

/// The rule `may_promise` is not needed for safety. An acceptor does no harm by answering a `Prepare` for a
/// lower ballot than it has promised, because it still checks proposals against its highest promise.
#[test]
fn promising_less_again_does_no_harm() {
    broken!(PromisesAnything {
        fn may_promise(_: Ballot, _: Ballot) -> bool {
            true
        }
    });
    let outcome = World::<PromisesAnything>::explore(Shape { rounds: 1, ..SMALL }, usize::MAX);
    assert_eq!((outcome.counterexample, outcome.complete), (None, true));
}
