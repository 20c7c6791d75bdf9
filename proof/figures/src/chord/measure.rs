//! The experiments of the Chord paper (SIGCOMM 2001, §6), run with Quorate's Chord core in a minimal host.
//!
//! | experiment | function | source |
//! |---|---|---|
//! | path length | [`paths`] | §6.3, figure 10 |
//! | load | [`loads`], [`virtual_loads`] | §6.2, figures 8 and 9 |
//! | simultaneous failures | [`failures`] | §6.4, figure 11 |
//! | lookups under churn | [`churn`] | §6.5, figure 12 |
//!
//! Each result depends only on the arguments of its function, including the seed. No parameter is tuned to
//! fit. The lookups of the paper use fingers only and never retry. The experiments measure both the paper's
//! kind of lookup and the kind that the core uses by default.
//!
//! The identifiers of the nodes are random, like hashes of their addresses. A message takes one tick and is
//! never lost; a failed node does not reply.

use std::collections::{BTreeMap, VecDeque};

use quorate_chord::{
    Chord, Config, Effect, Effects, Event, Id, LookupId, Manner, Message, Peer, Phase, Rules,
};
use quorate_protocol::{NodeId, Random};

/// The rules of the paper: lookups use fingers only, and never retry.
#[derive(Clone, Debug)]
pub struct Paper;

impl Rules for Paper {
    fn knows_its_keys() -> bool {
        false
    }

    fn uses_successors() -> bool {
        false
    }

    fn tries_others() -> bool {
        false
    }
}

/// A common mistake: lookups follow successors only.
#[derive(Clone, Debug)]
pub struct Walking;

impl Rules for Walking {
    fn uses_fingers() -> bool {
        false
    }
}

/// A common mistake: the predecessor of a key counts as the node that is responsible for the key.
#[derive(Clone, Debug)]
pub struct Predecessor;

impl Rules for Predecessor {
    fn owner_is_successor() -> bool {
        false
    }
}

/// A network of Chord nodes. Nodes are numbered from 0; node n has the address n + 1.
struct Net<R: Rules> {
    nodes: Vec<Option<Chord<R>>>,
    random: Random,
    now: u64,
    sent: Vec<(NodeId, NodeId, Message)>,
    results: VecDeque<(usize, Effect)>,
    effects: Effects,
    messages: u64,
}

fn address(at: usize) -> NodeId {
    NodeId(at as u64 + 1)
}

fn index(node: NodeId) -> usize {
    node.0 as usize - 1
}

impl<R: Rules> Net<R> {
    /// Creates a stable ring.
    fn stable(count: usize, seed: u64, config: impl Fn(Peer) -> Config) -> Self {
        let mut random = Random::new(seed);
        let peers: Vec<Peer> =
            (0..count).map(|at| Peer { id: Id(random.next_u64()), node: address(at) }).collect();
        let mut sorted = peers.clone();
        sorted.sort_unstable();
        let mut seeds = random.fork();
        let node = |own: &Peer| Some(Chord::among(config(*own), &sorted, seeds.next_u64()));
        let nodes = peers.iter().map(node).collect();
        let (sent, results, effects) = (Vec::new(), VecDeque::new(), Vec::new());
        Net { nodes, random, now: 0, sent, results, effects, messages: 0 }
    }

    fn step(&mut self, at: usize, event: Event) {
        let Some(node) = self.nodes[at].as_mut() else { return };
        let mut effects = std::mem::take(&mut self.effects);
        node.step(event, &mut effects);
        for effect in effects.drain(..) {
            match effect {
                Effect::Send { to, message } => self.sent.push((address(at), to, message)),
                effect @ (Effect::Found { .. } | Effect::Failed { .. } | Effect::Lost) => {
                    self.results.push_back((at, effect));
                }
                Effect::JoinFailed(_) => self.results.push_back((at, Effect::Lost)),
                _ => {}
            }
        }
        self.effects = effects;
    }

    fn deliver(&mut self) {
        for (from, to, message) in std::mem::take(&mut self.sent) {
            self.messages += 1;
            self.step(index(to), Event::Receive { from, message });
        }
    }

    /// Delivers all messages, then passes a tick to every node.
    fn tick(&mut self) {
        self.now += 1;
        self.deliver();
        (0..self.nodes.len()).for_each(|at| self.step(at, Event::Tick));
    }

    /// Runs a lookup to its end. Only the node `at` ticks, and only while no messages are in transit.
    fn look_up(&mut self, at: usize, key: Id, manner: Manner) -> Effect {
        self.step(at, Event::Lookup { lookup: LookupId(0), key, manner });
        loop {
            if let Some((_, effect)) = self.results.pop_front() {
                return effect;
            }
            if self.sent.is_empty() {
                self.step(at, Event::Tick);
            }
            self.deliver();
        }
    }

    fn random_member(&mut self) -> usize {
        loop {
            let at = self.random.below(self.nodes.len() as u64) as usize;
            if self.nodes[at].as_ref().is_some_and(|node| node.phase() == Phase::Member) {
                return at;
            }
        }
    }

    fn members(&self) -> BTreeMap<Id, NodeId> {
        let member = |node: &Chord<R>| {
            let own = node.own();
            (node.phase() == Phase::Member).then_some((own.id, own.node))
        };
        self.nodes.iter().flatten().filter_map(member).collect()
    }
}

/// Returns the ring's node that is responsible for this key.
fn owner(members: &BTreeMap<Id, NodeId>, key: Id) -> Option<NodeId> {
    members.range(key..).next().or_else(|| members.iter().next()).map(|(_, node)| *node)
}

/// Returns a configuration without periodic maintenance.
fn static_config(own: Peer, successors: usize) -> Config {
    Config { stabilise_ticks: 0, finger_ticks: 0, ..Config::new(own, successors) }
}

/// Returns the length of successor lists: twice the binary logarithm of the number of nodes.
fn list_length(nodes: usize) -> usize {
    2 * nodes.next_power_of_two().trailing_zeros() as usize
}

/// Statistics of the path lengths of lookups: the number of hops until the key's predecessor is reached.
#[derive(Clone, Debug)]
pub struct Paths {
    pub mean: f64,
    pub p1: u32,
    pub p99: u32,
    pub messages: f64,
    /// The share of lookups that returned the wrong node.
    pub wrong: f64,
}

/// Looks up random keys in a stable ring. For a small ring the lookups are spread over several random rings,
/// since the results vary more between small rings.
pub fn paths<R: Rules>(nodes: usize, lookups: usize, manner: Manner, seed: u64) -> Paths {
    let rings = (1 << 14) / nodes.clamp(256, 1 << 14);
    let successors = list_length(nodes);
    let (mut hops, mut wrong, mut messages) = (Vec::with_capacity(lookups), 0, 0);
    for ring in 0..rings {
        let seed = seed << 8 | ring as u64;
        let mut net: Net<R> = Net::stable(nodes, seed, |own| static_config(own, successors));
        let members = net.members();
        for _ in 0..lookups / rings {
            let (at, key) = (net.random_member(), Id(net.random.next_u64()));
            let Effect::Found { owner: found, hops: count, .. } = net.look_up(at, key, manner) else {
                continue;
            };
            hops.push(count);
            wrong += usize::from(Some(found.node) != owner(&members, key));
        }
        messages += net.messages;
    }
    hops.sort_unstable();
    let count = hops.len() as f64;
    let mean = hops.iter().map(|hops| f64::from(*hops)).sum::<f64>() / count;
    let quantile = |share: f64| hops[((share * count).ceil() as usize).max(1) - 1];
    Paths {
        mean,
        p1: quantile(0.01),
        p99: quantile(0.99),
        messages: messages as f64 / count,
        wrong: wrong as f64 / count,
    }
}

/// The 99th percentile and the maximum of the number of keys per node, each divided by the mean.
#[derive(Clone, Copy, Debug)]
pub struct Loads {
    pub p99: f64,
    pub most: f64,
}

fn of_loads(mut loads: Vec<u32>) -> Loads {
    loads.sort_unstable();
    let mean = loads.iter().map(|load| f64::from(*load)).sum::<f64>() / loads.len() as f64;
    let p99 = f64::from(loads[(loads.len() * 99).div_ceil(100) - 1]) / mean;
    Loads { p99, most: f64::from(loads[loads.len() - 1]) / mean }
}

/// Looks up every key from a random node, and counts the keys for which each node is responsible.
pub fn loads(nodes: usize, keys: usize, seed: u64) -> Loads {
    let successors = list_length(nodes);
    let mut net: Net<quorate_chord::Corrected> =
        Net::stable(nodes, seed, |own| static_config(own, successors));
    let mut loads = vec![0; nodes];
    for _ in 0..keys {
        let (at, key) = (net.random_member(), Id(net.random.next_u64()));
        if let Effect::Found { owner, .. } = net.look_up(at, key, Manner::Recursive) {
            loads[index(owner.node)] += 1;
        }
    }
    of_loads(loads)
}

/// Calculates how many keys the nodes own if every node has `each` virtual nodes, without running Chord.
pub fn virtual_loads(nodes: usize, each: usize, keys: usize, seed: u64) -> Loads {
    let mut random = Random::new(seed);
    let members: BTreeMap<Id, NodeId> =
        (0..nodes * each).map(|number| (Id(random.next_u64()), address(number % nodes))).collect();
    let mut loads = vec![0; nodes];
    for _ in 0..keys {
        if let Some(node) = owner(&members, Id(random.next_u64())) {
            loads[index(node)] += 1;
        }
    }
    of_loads(loads)
}

/// Makes some of the nodes fail simultaneously, and lets the others stabilise. Returns two fractions of all
/// lookups. The first did not find the node that owned the key before the failures. The second did not find
/// the key's current owner.
pub fn failures(nodes: usize, percent: u64, lookups: usize, seed: u64) -> (f64, f64) {
    let successors = list_length(nodes);
    let config = |own| Config { tries: 1, timeout_ticks: 3, ..Config::new(own, successors) };
    let mut net: Net<quorate_chord::Corrected> = Net::stable(nodes, seed, config);
    let before = net.members();
    for at in 0..nodes {
        if net.random.percent(percent) {
            net.nodes[at] = None;
        }
    }
    // Ten rounds of stabilisation.
    (0..300).for_each(|_| net.tick());
    let after = net.members();
    net.results.clear();
    let (mut lost, mut wrong) = (0, 0);
    for _ in 0..lookups {
        let (at, key) = (net.random_member(), Id(net.random.next_u64()));
        let found = match net.look_up(at, key, Manner::Iterative) {
            Effect::Found { owner, .. } => Some(owner.node),
            _ => None,
        };
        lost += usize::from(found != owner(&before, key));
        wrong += usize::from(found != owner(&after, key));
    }
    (lost as f64 / lookups as f64, wrong as f64 / lookups as f64)
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Churn {
    pub lookups: u64,
    /// The number of lookups that had no result or a wrong one. A result is wrong if the node that it names
    /// did not own the key when the result arrived.
    pub failed: u64,
    /// Lookups without a result.
    pub unanswered: u64,
}

/// Measures lookups under churn. Nodes join and fail, each `rate` times per second, and there is one lookup
/// per second. A tick is 50 ms, which is also the delay of a message. A node that does not reply within 500
/// ms counts as failed. Every node stabilises every 30 s, and refreshes each finger about as often. The
/// number of nodes stays about the same.
pub fn churn<R: Rules>(nodes: usize, rate: f64, seconds: u64, seed: u64) -> Churn {
    const TICKS: u64 = 20;
    let successors = list_length(nodes);
    let fingers = nodes.next_power_of_two().trailing_zeros();
    let config = |own| Config {
        stabilise_ticks: 30 * TICKS as u32,
        finger_ticks: 30 * TICKS as u32 / fingers,
        timeout_ticks: 10,
        tries: 1,
        ..Config::new(own, successors)
    };
    let mut net: Net<R> = Net::stable(nodes, seed, config);
    let (mut result, mut pending) = (Churn::default(), BTreeMap::new());
    let per_tick = (rate / TICKS as f64 * (1u64 << 32) as f64) as u64;
    let occurs = |random: &mut Random, chance: u64| random.next_u64() >> 32 < chance;
    for _ in 0..seconds * TICKS {
        net.tick();
        if occurs(&mut net.random, per_tick) {
            let through = net.random_member();
            let own = Peer { id: Id(net.random.next_u64()), node: address(net.nodes.len()) };
            let seed = net.random.next_u64();
            net.nodes.push(Some(Chord::new(config(own), seed)));
            net.step(index(own.node), Event::Join(address(through)));
        }
        if occurs(&mut net.random, per_tick) {
            let at = net.random_member();
            net.nodes[at] = None;
        }
        if occurs(&mut net.random, (1 << 32) / TICKS) {
            let (at, key) = (net.random_member(), Id(net.random.next_u64()));
            let lookup = LookupId(net.now);
            pending.insert(lookup, key);
            net.step(at, Event::Lookup { lookup, key, manner: Manner::Iterative });
        }
        let results = std::mem::take(&mut net.results);
        for (at, effect) in results {
            match effect {
                Effect::Found { lookup, owner: found, .. } => {
                    let Some(key) = pending.remove(&lookup) else { continue };
                    result.lookups += 1;
                    result.failed += u64::from(owner(&net.members(), key) != Some(found.node));
                }
                Effect::Failed { lookup, .. } if pending.remove(&lookup).is_some() => {
                    result.lookups += 1;
                    result.failed += 1;
                    result.unanswered += 1;
                }
                Effect::Lost => {
                    let through = net.random_member();
                    net.step(at, Event::Join(address(through)));
                }
                _ => {}
            }
        }
    }
    result
}
