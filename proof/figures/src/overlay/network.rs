//! A minimal host for many nodes of an overlay. Time passes in milliseconds.

use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use quorate_chord::overlay::{Effect, Event, Message, Overlay, Peer};
use quorate_chord::{Corrected, Id, LookupId, Rules};
use quorate_protocol::Random;

const TICK_MS: usize = 100;
/// The node number that stands for a load balancer, which passes each message to a random node.
pub(super) const BALANCER: usize = 1 << 30;

pub(super) fn address(number: usize) -> SocketAddr {
    SocketAddr::from((Ipv6Addr::from_bits(0xfd << 120 | number as u128), 2_370))
}

fn number(address: SocketAddr) -> usize {
    let IpAddr::V6(ip) = address.ip() else { unreachable!("all addresses are IPv6") };
    ip.to_bits() as usize
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Lookups {
    pub ended: u32,
    /// The number of lookups whose result began with the key's owner: its successor among the live members.
    pub right: u32,
    /// The number of lookups in whose result the first live node was the key's owner.
    pub usable: u32,
    pub hops: u32,
}

pub(super) struct Network<R = Corrected> {
    pub random: Random,
    pub nodes: Vec<Option<Overlay<R>>>,
    /// The live members of the ring: maps each one's identifier to its index in `nodes`.
    pub members: BTreeMap<Id, usize>,
    pub seeds: Vec<SocketAddr>,
    /// The longest delay of a message. The shortest is 1 ms.
    pub max_delay_ms: u64,
    pub loss_percent: u64,
    /// Partitions the network: nodes with an index below this value are cut off from the remaining nodes.
    pub cut: usize,
    pub lookups: Lookups,
    /// The messages that arrive in each of the next milliseconds, with sender and receiver.
    flight: VecDeque<Vec<(usize, usize, Message)>>,
    now: usize,
}

impl<R: Rules> Network<R> {
    pub fn new(seeds: &[usize], seed: u64) -> Self {
        Network {
            random: Random::new(seed),
            nodes: Vec::new(),
            members: BTreeMap::new(),
            seeds: seeds.iter().copied().map(address).collect(),
            max_delay_ms: 5,
            loss_percent: 0,
            cut: 0,
            lookups: Lookups::default(),
            flight: VecDeque::new(),
            now: 0,
        }
    }

    /// Creates a stable ring of `count` nodes, which are all members from the start.
    pub fn ring(count: usize, seeds: &[usize], seed: u64) -> Self {
        let mut network = Self::new(seeds, seed);
        let mut peers: Vec<_> = (0..count).map(|at| network.peer(at)).collect();
        peers.sort_unstable();
        for peer in &peers {
            let node = Overlay::among(*peer, &peers, network.random.next_u64());
            network.members.insert(peer.id, number(peer.node));
            network.place(node);
        }
        network
    }

    fn peer(&mut self, at: usize) -> Peer {
        Peer { id: Id(self.random.next_u64()), node: address(at) }
    }

    fn place(&mut self, node: Overlay<R>) {
        let at = number(node.own().node);
        self.nodes.resize_with(self.nodes.len().max(at + 1), || None);
        self.nodes[at] = Some(node);
        self.step(at, Event::Seeds(self.seeds.clone()));
    }

    pub fn start(&mut self, at: usize) {
        let node = Overlay::new(self.peer(at), self.random.next_u64());
        self.place(node);
    }

    /// Starts `count` nodes at random moments of the next second, and lets that second pass.
    pub fn start_crowd(&mut self, count: usize) {
        let moments: Vec<u64> = (0..count).map(|_| self.random.below(1_000)).collect();
        for now in 0..1_000 {
            (0..count).filter(|at| moments[*at] == now).for_each(|at| self.start(at));
            self.run(1);
        }
    }

    pub fn kill(&mut self, at: usize) {
        if let Some(node) = self.nodes[at].take() {
            self.members.remove(&node.own().id);
        }
    }

    /// Draws a live node. There must be one.
    pub fn any_node(&mut self) -> usize {
        loop {
            let at = self.random.below(self.nodes.len() as u64) as usize;
            if self.nodes[at].is_some() {
                return at;
            }
        }
    }

    /// Lets a random node look up a random key.
    pub fn look_up(&mut self) {
        let at = self.any_node();
        let key = self.random.next_u64();
        self.step(at, Event::Lookup { lookup: LookupId(key), key: Id(key) });
    }

    pub fn run(&mut self, ms: u64) {
        for _ in 0..ms {
            self.now += 1;
            for (from, to, message) in self.flight.pop_front().unwrap_or_default() {
                self.step(to, Event::Receive { from: address(from), message });
            }
            for at in (self.now % TICK_MS..self.nodes.len()).step_by(TICK_MS) {
                self.step(at, Event::Tick);
            }
        }
    }

    pub fn step(&mut self, at: usize, event: Event) {
        let Some(Some(node)) = self.nodes.get_mut(at) else { return };
        let id = node.own().id;
        let mut effects = Vec::new();
        node.step(event, &mut effects);
        for effect in effects {
            match effect {
                Effect::Send { to, message } => self.send(at, number(to), message),
                Effect::Joined => assert!(self.members.insert(id, at).is_none()),
                Effect::Lost => assert!(self.members.remove(&id).is_some()),
                Effect::Found { lookup, nodes, hops, .. } => {
                    let owner = self.members_from(Id(lookup.0)).next();
                    let live = nodes.iter().map(|peer| peer.id).find(|id| self.members.contains_key(id));
                    self.lookups.ended += 1;
                    self.lookups.right += u32::from(owner == Some(nodes[0].id));
                    self.lookups.usable += u32::from(owner == live);
                    self.lookups.hops += hops;
                }
                Effect::Failed { .. } => self.lookups.ended += 1,
                Effect::Given { .. } => {}
            }
        }
    }

    fn send(&mut self, from: usize, to: usize, message: Message) {
        let (source, to) = if to == BALANCER { (BALANCER, self.any_node()) } else { (from, to) };
        if (from < self.cut) == (to < self.cut) && !self.random.percent(self.loss_percent) {
            let delay = self.random.below(self.max_delay_ms) as usize;
            self.flight.resize_with(self.flight.len().max(delay + 1), Vec::new);
            self.flight[delay].push((source, to, message));
        }
    }

    fn members_from(&self, id: Id) -> impl Iterator<Item = Id> {
        self.members.range(id..).chain(self.members.range(..id)).map(|(id, _)| *id)
    }

    /// Returns the share of the live nodes that are members and whose first `depth` successors are right.
    pub fn right(&self, depth: usize) -> f64 {
        let is_right = |node: &&Overlay<R>| {
            let known = node.successors().iter().map(|peer| peer.id).take(depth);
            node.is_member() && known.eq(self.members_from(node.own().id).skip(1).take(depth))
        };
        let live = || self.nodes.iter().flatten();
        live().filter(is_right).count() as f64 / live().count() as f64
    }

    /// Runs until [`Self::right`] reaches `share`, and returns the seconds since the network was created.
    /// Returns infinity after `limit` further seconds.
    pub fn until(&mut self, share: f64, depth: usize, limit: u64) -> f64 {
        for _ in 0..limit * 10 {
            if self.right(depth) >= share {
                return self.now as f64 / 1_000.0;
            }
            self.run(100);
        }
        f64::INFINITY
    }
}
