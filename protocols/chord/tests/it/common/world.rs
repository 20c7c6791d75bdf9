//! A small simulator. It delays messages by some ticks, loses and duplicates them, and lets nodes fail. A
//! seed determines all random choices.

use std::collections::{BTreeMap, BTreeSet};

use quorate_chord::{Chord, Config, Effect, Event, Id, LookupId, Manner, Message, Peer, Phase, Rules, View};
use quorate_protocol::{NodeId, Random};

/// A simulated network of Chord nodes, with the messages in flight between them.
pub struct World<R: Rules> {
    pub now: u64,
    pub nodes: BTreeMap<NodeId, Chord<R>>,
    pub random: Random,
    pub loss: u64,
    pub repetition: u64,
    /// The maximum delay of a message in ticks.
    pub delay: u64,
    flight: BTreeMap<(u64, u64), (NodeId, NodeId, Message)>,
    order: u64,
    /// The nodes' effects, except sends.
    pub told: Vec<(NodeId, Effect)>,
    /// The check that runs after every step.
    pub check: fn(&World<R>) -> Option<String>,
    /// The first violation.
    pub wrong: Option<String>,
}

impl<R: Rules> World<R> {
    pub fn new(seed: u64) -> Self {
        World {
            now: 0,
            nodes: BTreeMap::new(),
            random: Random::new(seed),
            loss: 0,
            repetition: 0,
            delay: 3,
            flight: BTreeMap::new(),
            order: 0,
            told: Vec::new(),
            check: |_| None,
            wrong: None,
        }
    }

    /// Returns the default settings, but with a shorter timeout of 8 ticks. A node stabilises about every 30
    /// ticks, and refreshes a finger about every 10.
    pub fn config(own: Peer, successors: usize) -> Config {
        Config { timeout_ticks: 8, ..Config::new(own, successors) }
    }

    pub fn found(&mut self, members: &[Peer], successors: usize) {
        for own in members {
            let seed = self.random.next_u64();
            let node = Chord::among(Self::config(*own, successors), members, seed);
            self.nodes.insert(own.node, node);
        }
    }

    /// Lets the node `own` join the ring through the member `through`.
    pub fn join(&mut self, own: Peer, successors: usize, through: NodeId) {
        let seed = self.random.next_u64();
        self.nodes.entry(own.node).or_insert_with(|| Chord::new(Self::config(own, successors), seed));
        self.step(own.node, Event::Join(through));
    }

    pub fn fail(&mut self, node: NodeId) {
        self.nodes.remove(&node);
    }

    pub fn step(&mut self, node: NodeId, event: Event) {
        let mut effects = Vec::new();
        let Some(chord) = self.nodes.get_mut(&node) else { return };
        chord.step(event, &mut effects);
        for effect in effects {
            match effect {
                Effect::Send { to, message } => self.send(node, to, message),
                other => self.told.push((node, other)),
            }
        }
        if self.nodes[&node].phase() == Phase::Left {
            self.nodes.remove(&node);
        }
        if self.wrong.is_none() {
            self.wrong = (self.check)(self).map(|what| format!("at {}: {what}", self.now));
        }
    }

    fn send(&mut self, from: NodeId, to: NodeId, message: Message) {
        let copies =
            u64::from(!self.random.percent(self.loss)) + u64::from(self.random.percent(self.repetition));
        for _ in 0..copies {
            self.order += 1;
            let at = self.now + self.random.between(1, self.delay + 1);
            self.flight.insert((at, self.order), (from, to, message.clone()));
        }
    }

    pub fn run(&mut self, ticks: u64) {
        for _ in 0..ticks {
            self.now += 1;
            while let Some(entry) = self.flight.first_entry()
                && entry.key().0 <= self.now
            {
                let (from, to, message) = entry.remove();
                self.step(to, Event::Receive { from, message });
            }
            let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
            ids.into_iter().for_each(|node| self.step(node, Event::Tick));
        }
    }

    pub fn views(&self) -> Vec<View> {
        self.nodes.values().map(Chord::view).collect()
    }

    pub fn members(&self) -> Vec<Peer> {
        self.views().iter().filter(|view| view.phase == Phase::Member).map(|view| view.own).collect()
    }

    /// Returns the node that should be responsible for a key.
    pub fn owner(&self, key: Id) -> Option<Peer> {
        self.members().into_iter().min_by_key(|peer| key.distance(peer.id))
    }

    /// Runs `lookups` lookups of random keys, each from a random member. Returns three counts: the lookups
    /// that found an owner, those that found the correct owner, and those that failed.
    pub fn ask_around(&mut self, lookups: u64, manner: Manner) -> (u64, u64, u64) {
        self.told.clear();
        let mut keys = BTreeMap::new();
        for number in 0..lookups {
            let members = self.members();
            let from = members[self.random.below(members.len() as u64) as usize].node;
            let key = Id(self.random.next_u64());
            keys.insert(LookupId(number), key);
            self.step(from, Event::Lookup { lookup: LookupId(number), key, manner });
        }
        let answers = |told: &[(NodeId, Effect)]| {
            told.iter()
                .filter(|(_, effect)| matches!(effect, Effect::Found { .. } | Effect::Failed { .. }))
                .count()
        };
        for _ in 0..40 {
            if answers(&self.told) < lookups as usize {
                self.run(50);
            }
        }
        let (mut right, mut found, mut failed, mut seen) = (0, 0, 0, BTreeSet::new());
        for (_, effect) in &self.told {
            match effect {
                Effect::Found { lookup, owner, .. } => {
                    found += 1;
                    assert!(seen.insert(*lookup), "each lookup is answered once");
                    right += u64::from(Some(*owner) == self.owner(keys[lookup]));
                }
                Effect::Failed { lookup, .. } => {
                    assert!(seen.insert(*lookup), "each lookup is answered once");
                    failed += 1;
                }
                _ => {}
            }
        }
        assert_eq!(found + failed, lookups, "each lookup is answered");
        (found, right, failed)
    }
}
