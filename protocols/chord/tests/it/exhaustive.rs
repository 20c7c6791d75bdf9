//! Exhaustive search of small rings: every order of exchanges between nodes, messages, joins, failures and
//! departures that the assumptions of Zave's proof of Chord allow.
//!
//! There are two assumptions. First, a live node always answers in time, so it is never considered dead.
//! Second, a node fails or leaves only if every member keeps a live successor and at least r + 1 principals
//! remain. A principal is a member that no successor list skips, and r is the length of a successor list.
//! Zave's invariant must hold in every state.
//!
//! A state consists of the nodes' views of their neighbours and the messages in flight, each interned as a
//! small number. The tokens that match answers to requests are left out of both views and messages. Tokens
//! are not needed here: a node has one query at a time, and no answer to an earlier query can still arrive.

use std::collections::HashMap;

use crate::common::subject::{Input, Kind, Sent, Subject};
use crate::common::variants::{OriginalJoin, Unheard};
use crate::common::{peer, wrong};
use quorate_checker::chord_ring::{self, Node};
use quorate_chord::overlay::Overlay;
use quorate_chord::{Chord, Config, Id, Phase, Token, View};
use quorate_protocol::NodeId;
use quorate_search::{Bounds, SearchReport, System, search};

#[derive(Clone, Copy, Debug)]
struct Scenario {
    /// The members of the initial ring.
    members: &'static [u64],
    /// Nodes that may join, once each.
    joiners: &'static [u64],
    successors: usize,
    /// The maximum number of failures or departures.
    losses: u8,
    /// If true, nodes leave gracefully instead of failing.
    graceful: bool,
    /// The maximum number of nodes that may have a pending query at the same time.
    exchanges: usize,
}

/// A state of the search: the interned number of each node (0 if it is absent) and of each message in flight.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    nodes: [u16; 5],
    flight: Vec<u16>,
    losses: u8,
    /// A bit set of the nodes that have joined.
    come: u8,
}

#[derive(Clone, Copy, Debug)]
enum Action {
    Stabilise(usize),
    Deliver(usize),
    Expire(usize),
    Join(usize, usize),
    Lose(usize),
}

/// Interns values: assigns each a number, and maps the numbers back.
struct Numbered<K, V> {
    numbers: HashMap<K, u16>,
    values: Vec<V>,
}

impl<K: std::hash::Hash + Eq, V> Numbered<K, V> {
    fn new() -> Self {
        Numbered { numbers: HashMap::new(), values: Vec::new() }
    }

    fn number(&mut self, key: K, value: V) -> u16 {
        *self.numbers.entry(key).or_insert_with(|| {
            self.values.push(value);
            u16::try_from(self.values.len() - 1).expect("few enough")
        })
    }
}

/// What distinguishes a node's states: its view, its admitted joiner, and whether it is due to stabilise.
type Key = (View, Option<Id>, bool);
type Packet<S> = (usize, usize, <S as Subject>::Message);

struct Rings<S: Subject> {
    scenario: Scenario,
    places: Vec<u64>,
    nodes: Numbered<Option<Key>, Option<(S, View)>>,
    messages: Numbered<Packet<S>, Packet<S>>,
    /// A cache for the method `effective`. It maps a node's state and an answer to the node's state after it
    /// has received that answer, all as interned numbers.
    heard: HashMap<(u16, u16), u16>,
    /// Caches the invariant check: the violation, if any, for each ring that the method `effective` returns.
    /// Many search states have the same ring.
    verdicts: HashMap<[u16; 5], Option<String>>,
    /// A cache of steps. It maps a node's state and an input to the resulting state and the messages sent,
    /// all as interned numbers.
    steps: HashMap<(u16, u32), (u16, Vec<u16>)>,
    /// Whether a member that had admitted one joiner has turned another away.
    has_refused: bool,
}

/// Codes for the inputs that are not messages. In the keys of the cache `steps`, they take the place of a
/// message's interned number.
const STABILISES: u32 = 1 << 16;
const TICKS: u32 = STABILISES + 1;

impl<S: Subject> Rings<S> {
    fn new(scenario: Scenario) -> Self {
        let places = [scenario.members, scenario.joiners].concat();
        let (nodes, messages) = (Numbered::new(), Numbered::new());
        let (heard, verdicts) = (HashMap::new(), HashMap::new());
        let steps = HashMap::new();
        let mut rings =
            Rings { scenario, places, nodes, messages, heard, verdicts, steps, has_refused: false };
        rings.nodes.number(None, None);
        rings
    }

    fn config(&self, at: usize) -> Config {
        Config {
            stabilise_ticks: 0,
            finger_ticks: 0,
            timeout_ticks: 1,
            tries: 1,
            ..Config::new(peer(self.places[at]), self.scenario.successors)
        }
    }

    fn number(&mut self, chord: S) -> u16 {
        let view = chord.view();
        let mut key = view.clone();
        if let Some((_, _, token)) = &mut key.asking {
            *token = Token(0);
        }
        self.nodes.number(Some((key, chord.admitted(), chord.is_stale())), Some((chord, view)))
    }

    fn node(&self, state: &State, at: usize) -> Option<&(S, View)> {
        self.nodes.values[usize::from(state.nodes[at])].as_ref()
    }

    fn at(&self, node: NodeId) -> usize {
        self.places.iter().position(|place| *place == node.0).expect("known")
    }

    /// Returns the nodes as they will be once the answers in flight have arrived. So a change of a node's
    /// pointers (its predecessor and successors) counts as soon as the answer that causes it is sent. No node
    /// can observe the difference, because the receiver does not reveal its pointers while it waits.
    fn effective(&mut self, state: &State) -> [u16; 5] {
        let mut nodes = state.nodes;
        for number in &state.flight {
            let (from, to, message) = &self.messages.values[usize::from(*number)];
            let Kind::State = S::kind(message) else { continue };
            let (from, to) = (peer(self.places[*from]).node, *to);
            let before = state.nodes[to];
            if let Some(known) = self.heard.get(&(before, *number)) {
                nodes[to] = *known;
            } else if let Some((node, View { asking: Some((_, _, token)), .. })) =
                &self.nodes.values[usize::from(before)]
            {
                let (mut node, message) = (node.clone(), S::with_token(message.clone(), *token));
                node.take(Input::Receive(from, message));
                let after = self.number(node);
                self.heard.insert((before, *number), after);
                nodes[to] = after;
            }
        }
        nodes
    }

    fn views(&self, nodes: [u16; 5]) -> Vec<View> {
        let view = |number: u16| Some(self.nodes.values[usize::from(number)].as_ref()?.1.clone());
        nodes.into_iter().filter_map(view).collect()
    }

    /// Returns the number of nodes with a pending query.
    fn waiting(&self, state: &State) -> usize {
        let asks = |at: &usize| self.node(state, *at).is_some_and(|(_, view)| view.asking.is_some());
        (0..self.places.len()).filter(asks).count()
    }

    /// Passes `event` to the node `at`, and returns the next state. The step is cached in `steps`, where the
    /// number `what` identifies the event.
    fn step_once(
        &mut self,
        state: &State,
        at: usize,
        what: u32,
        event: impl FnOnce(&Self) -> Input<S::Message>,
    ) -> State {
        let key = (state.nodes[at], what);
        if !self.steps.contains_key(&key) {
            let event = event(self);
            let done = self.stepped(state, at, event);
            self.steps.insert(key, done);
        }
        let (node, sent) = &self.steps[&key];
        let mut next = state.clone();
        next.nodes[at] = *node;
        next.flight.extend(sent.iter().filter(|number| !state.flight.contains(number)));
        self.tidy(&mut next);
        next
    }

    fn stepped(&mut self, state: &State, at: usize, event: Input<S::Message>) -> (u16, Vec<u16>) {
        let mut chord = self.node(state, at).expect("it is there").0.clone();
        let effects = chord.take(event);
        let is_reserved = chord.admitted().is_some() && chord.view().asking.is_none();
        self.has_refused |= is_reserved && effects.iter().any(|(_, sent)| S::kind(sent) == Kind::Absent);
        self.carried_out(at, chord, effects)
    }

    /// Interns a node's state after a step, and each distinct message that it sent. Returns their numbers.
    fn carried_out(&mut self, at: usize, chord: S, effects: Sent<S::Message>) -> (u16, Vec<u16>) {
        let mut sent = Vec::new();
        for (to, message) in effects {
            let to = self.at(to);
            let key = (at, to, S::with_token(message, Token(0)));
            let number = self.messages.number(key.clone(), key);
            if !sent.contains(&number) {
                sent.push(number);
            }
        }
        let here = matches!(chord.view().phase, Phase::Member | Phase::Joining);
        (if here { self.number(chord) } else { 0 }, sent)
    }

    fn carry_out(&mut self, mut next: State, at: usize, (node, sent): (u16, Vec<u16>)) -> State {
        next.nodes[at] = node;
        let fresh: Vec<u16> = sent.into_iter().filter(|number| !next.flight.contains(number)).collect();
        next.flight.extend(fresh);
        self.tidy(&mut next);
        next
    }

    /// Drops messages to absent nodes, and sorts the rest so that equal states compare equal.
    fn tidy(&self, state: &mut State) {
        state.flight.retain(|number| state.nodes[self.messages.values[usize::from(*number)].1] != 0);
        state.flight.sort_unstable();
    }

    /// Lets a node join. Looking up its position on the ring changes no other node, so the whole lookup runs
    /// within this one step.
    fn join(&mut self, state: &State, at: usize, through: usize) -> Option<State> {
        let mut chord = S::create(self.config(at), &[], at as u64);
        let mut effects = chord.take(Input::Join(NodeId(self.places[through])));
        while let [(to, message)] = &effects[..]
            && S::kind(message) == Kind::Lookup
        {
            let asked = self.at(*to);
            let outsider = || S::create(self.config(asked), &[], 0);
            let mut asked = self.node(state, asked).map_or_else(outsider, |(node, _)| node.clone());
            let (_, answer) = asked.take(Input::Receive(NodeId(self.places[at]), message.clone())).pop()?;
            effects = chord.take(Input::Receive(*to, answer));
        }
        let came = matches!(chord.view().phase, Phase::Member | Phase::Joining);
        let mut next = State { come: state.come | 1 << at, ..state.clone() };
        let done = came.then(|| self.carried_out(at, chord, effects))?;
        next = self.carry_out(next, at, done);
        Some(next)
    }

    /// Makes the member `at` fail, or leave if the scenario is graceful. Returns `None` if that would break
    /// the assumptions of Zave's correctness proof.
    fn lose(&mut self, state: &State, at: usize) -> Option<State> {
        let mut next = State { losses: state.losses + 1, ..state.clone() };
        if self.scenario.graceful {
            let done = self.stepped(&next, at, Input::Leave);
            next = self.carry_out(next, at, done);
        } else {
            next.nodes[at] = 0;
            self.tidy(&mut next);
        }
        let effective = self.effective(&next);
        let views: Vec<Node> = self.views(effective).iter().map(crate::common::node).collect();
        let gone = self.places[at];
        chord_ring::may_go(&views, gone, self.scenario.successors + 1).then_some(next)
    }

    /// Returns true if the node `at` waits for a node that is gone, with no message in flight between them.
    fn in_vain(&self, state: &State, at: usize) -> bool {
        let Some((_, View { asking: Some((_, to, _)), .. })) = self.node(state, at) else { return false };
        let to = self.at(to.node);
        let between = |number: &u16| {
            let (from, receiver, _) = &self.messages.values[usize::from(*number)];
            (*from, *receiver) == (to, at) || (*from, *receiver) == (at, to)
        };
        state.nodes[to] == 0 && !state.flight.iter().any(between)
    }
}

impl<S: Subject> System for Rings<S> {
    type State = State;
    type Action = Action;

    fn start(&mut self) -> Vec<State> {
        let mut members: Vec<u64> = self.scenario.members.to_vec();
        members.sort_unstable();
        let members: Vec<_> = members.into_iter().map(peer).collect();
        let mut nodes = [0; 5];
        for (at, node) in nodes.iter_mut().enumerate().take(members.len()) {
            *node = self.number(S::create(self.config(at), &members, at as u64));
        }
        vec![State { nodes, flight: Vec::new(), losses: 0, come: 0 }]
    }

    fn successors(&mut self, state: &State, found: &mut Vec<(Action, State)>) {
        let waiting = self.waiting(state);
        for at in 0..state.flight.len() {
            let number = state.flight[at];
            let to = self.messages.values[usize::from(number)].1;
            let mut without = state.clone();
            without.flight.remove(at);
            let mut next = self.step_once(&without, to, u32::from(number), |rings| {
                let (from, to, message) = rings.messages.values[usize::from(number)].clone();
                let asking = rings.node(state, to).and_then(|(_, view)| view.asking);
                let message = S::with_token(message, asking.map_or(Token(0), |(_, _, token)| token));
                Input::Receive(peer(rings.places[from]).node, message)
            });
            if S::IS_PROMPT && next.nodes[to] == 0 {
                next.come &= !(1 << to);
            }
            found.push((Action::Deliver(at), next));
        }
        for at in 0..self.places.len() {
            match self.node(state, at).map(|(_, view)| (view.phase, view.asking.is_some())) {
                Some((Phase::Member, asking)) => {
                    if !asking && waiting < self.scenario.exchanges {
                        let next = self.step_once(state, at, STABILISES, |_| Input::Stabilise);
                        found.push((Action::Stabilise(at), next));
                    }
                    if state.losses < self.scenario.losses {
                        found.extend(self.lose(state, at).map(|next| (Action::Lose(at), next)));
                    }
                }
                None if at >= self.scenario.members.len() && state.come & 1 << at == 0 => {
                    let free = waiting < self.scenario.exchanges;
                    for through in (0..self.places.len()).filter(|_| free) {
                        if self.node(state, through).is_some_and(|(_, view)| view.phase == Phase::Member) {
                            let next = self.join(state, at, through);
                            found.extend(next.map(|next| (Action::Join(at, through), next)));
                        }
                    }
                }
                _ => {}
            }
            let admits = |(node, view): &(S, View)| node.admitted().is_some() && view.asking.is_none();
            if self.in_vain(state, at) || self.node(state, at).is_some_and(admits) {
                let next = self.step_once(state, at, TICKS, |_| Input::Expire);
                found.push((Action::Expire(at), next));
            }
        }
        if S::IS_PROMPT {
            found.retain(|(_, next)| self.waiting(next) <= self.scenario.exchanges);
        }
    }

    fn violation(&mut self, state: &State) -> Option<String> {
        let nodes = self.effective(state);
        if let Some(known) = self.verdicts.get(&nodes) {
            return known.clone();
        }
        let verdict = wrong(&self.views(nodes), self.scenario.successors + 1);
        self.verdicts.insert(nodes, verdict.clone());
        verdict
    }

    fn describe(&self, from: &State, action: &Action, to: &State) -> String {
        let place = |at: usize| self.places[at];
        let what = match action {
            Action::Stabilise(at) => format!("{} stabilises", place(*at)),
            Action::Expire(at) => format!("{} hears nothing", place(*at)),
            Action::Join(at, through) => format!("{} joins through {}", place(*at), place(*through)),
            Action::Lose(at) => format!("{} is lost", place(*at)),
            Action::Deliver(at) => {
                let (from, to, message) = &self.messages.values[usize::from(from.flight[*at])];
                format!("{} hears from {}: {message:?}", place(*to), place(*from))
            }
        };
        let lists: Vec<String> = self
            .views(to.nodes)
            .iter()
            .map(|view| {
                let list: Vec<u64> = view.successors.iter().map(|peer| peer.id.0).collect();
                format!("{}: {:?} {list:?}", view.own.id.0, view.predecessor.map(|peer| peer.id.0))
            })
            .collect();
        format!("{what}\n    {}", lists.join(", "))
    }
}

/// The limit on the number of states in a search. No search in this file reaches it.
const STATES: usize = 3_000_000;

/// Explores the states of `scenario`. Returns the report, and whether a member ever refused a joining node
/// because it had already admitted another.
fn run<S: Subject>(scenario: Scenario) -> (SearchReport, bool) {
    let mut rings = Rings::<S>::new(scenario);
    let outcome = search(&mut rings, Bounds { states: STATES, depth: 1_000 }, |_, _| {});
    println!("{scenario:?}: {} states, {} steps, depth {}", outcome.states, outcome.steps, outcome.depth);
    (outcome, rings.has_refused)
}

/// Checks that all states were visited without a violation, for the core alone and within an overlay.
fn sound(scenario: Scenario) {
    let (core, _) = run::<Chord>(scenario);
    let (overlay, has_refused) = run::<Overlay>(scenario);
    for outcome in [core, overlay] {
        assert!(outcome.counterexample.is_none(), "{}", outcome.counterexample.unwrap());
        assert!(outcome.complete);
    }
    assert!(has_refused || scenario.joiners != THREE.joiners, "two joiners compete for one gap");
}

fn found<S: Subject>(scenario: Scenario, what: &str) {
    let story = run::<S>(scenario).0.counterexample.expect("it is found");
    println!("{story}");
    assert!(story.what.contains(what), "{story}");
}

/// A ring of three with successor lists of length 2. Chord then needs three *principals* (members that no
/// successor list skips).
const THREE: Scenario = Scenario {
    members: &[10, 30, 50],
    joiners: &[35, 40],
    successors: 2,
    losses: 0,
    graceful: false,
    exchanges: 1,
};

/// A ring of four. Chord needs three *principals* (members that no successor list skips), so one member can
/// fail or leave.
const FOUR: Scenario = Scenario { members: &[10, 20, 30, 50], joiners: &[40], losses: 1, ..THREE };

/// A ring with successor lists of length 1, so no node has a spare successor. Chord then needs two
/// *principals* (members that no successor list skips).
const SINGLE: Scenario = Scenario { successors: 1, losses: 2, ..THREE };

#[test]
fn one_of_a_ring_of_four_leaves() {
    sound(Scenario { graceful: true, joiners: &[], ..FOUR });
}

#[test]
fn concurrent_exchanges() {
    sound(Scenario { exchanges: 2, joiners: &[35], ..THREE });
}

#[test]
fn the_original_join_is_found() {
    found::<Chord<OriginalJoin>>(FOUR, "no live successor");
    found::<Overlay<OriginalJoin>>(FOUR, "no live successor");
}

#[test]
fn adopting_an_unverified_pointer_is_found() {
    found::<Chord<Unheard>>(Scenario { joiners: &[40], losses: 1, ..SINGLE }, "no live successor");
    found::<Overlay<Unheard>>(Scenario { joiners: &[40], losses: 1, ..SINGLE }, "no live successor");
}

mod long {
    use super::*;

    #[test]
    fn two_join_a_ring_of_three() {
        sound(THREE);
        sound(Scenario { joiners: &[20, 40], ..THREE });
    }

    #[test]
    fn with_single_successors_two_join_a_ring_of_three_and_some_leave() {
        sound(Scenario { joiners: &[40], ..SINGLE });
        sound(Scenario { joiners: &[40], graceful: true, ..SINGLE });
        sound(Scenario { losses: 1, ..SINGLE });
    }

    #[test]
    fn one_joins_a_ring_of_four_and_one_fails() {
        sound(FOUR);
    }
}
