//! Faults of links.

use quorate_protocol::Random;

use super::event::{Event, FaultAction};
use super::network::{Link, PacketState};
use super::{Base, SimNode};
use crate::faults::Fault;
use crate::story::event::TraceEvent;
use crate::story::trace::{log, record};

impl<N: SimNode> Base<N> {
    /// Repairs all cut links, and then cuts each link for which `is_cut(from, to)` is true. Schedules the
    /// repair of these links. `what` names the fault in the trace.
    pub fn cut(&mut self, what: &'static str, random: &mut Random, is_cut: impl Fn(usize, usize) -> bool) {
        self.env.repair_links();
        let mut links = Vec::new();
        for from in 0..self.nodes.len() {
            for to in (0..self.nodes.len()).filter(|&to| to != from) {
                if is_cut(from, to) {
                    self.env.network.cut(from, to);
                    links.push((from as u64 + 1, to as u64 + 1));
                }
            }
        }
        record!(self.env, TraceEvent::Cut { what, links });
        let election_us = self.env.swarm.election_us();
        let lasts = random.between(election_us / 4, 5 * election_us);
        let cuts = self.env.network.cuts;
        self.env.schedule(lasts, Event::Nemesis(FaultAction::RepairLinks { cuts }));
    }

    pub(super) fn partition(&mut self, _node: usize, random: &mut Random) {
        self.env.stats.count(Fault::Partition);
        let side = random.below(1 << self.nodes.len());
        self.cut("partition", random, |from, to| (side >> from) & 1 != (side >> to) & 1);
    }

    pub(super) fn isolate(&mut self, node: usize, random: &mut Random) {
        self.env.stats.count(Fault::Partition);
        self.cut("one node isolated", random, |from, to| from == node || to == node);
    }

    /// Isolates the leader, or `node` if there is no leader.
    pub(super) fn isolate_leader(&mut self, node: usize, random: &mut Random) {
        let leader = self.any_leader(random);
        self.isolate(leader.unwrap_or(node), random);
    }

    /// Tries to cause a stale lease read. Cuts the link between the leader and a follower until that follower
    /// is about to campaign. Then isolates the leader and restarts another voter, which must not forget its
    /// promise not to vote for others during the leader's lease.
    pub(super) fn depose_leader(&mut self, _node: usize, random: &mut Random) {
        let Some(leader) = self.any_leader(random) else { return };
        let (candidate, voter) = (self.another_node(leader, random), self.another_node(leader, random));
        if candidate == voter {
            return;
        }
        self.env.stats.count(Fault::Partition);
        self.cut("leader and one follower", random, |from, to| {
            [(leader, candidate), (candidate, leader)].contains(&(from, to))
        });
        let wait = random.between(self.env.swarm.election_us() / 2, self.env.swarm.election_us());
        let random = random.fork();
        self.env.schedule(wait, Event::Nemesis(FaultAction::Depose { leader, voter, random }));
    }

    /// Performs the second step of [`Self::depose_leader`]: isolates the leader and restarts another voter.
    pub(super) fn depose(&mut self, leader: usize, voter: usize, mut random: Random) {
        self.isolate(leader, &mut random);
        self.nodes[voter].crash(false, 1_000, &mut self.env);
    }

    pub(super) fn one_way(&mut self, _node: usize, random: &mut Random) {
        self.env.stats.count(Fault::OneWay);
        let links: Vec<u64> = self.nodes.iter().map(|_| random.next_u64()).collect();
        self.cut("single directions", random, |from, to| (links[from] >> to) & 1 == 1);
    }

    fn another_node(&self, node: usize, random: &mut Random) -> usize {
        let others = (self.nodes.len() as u64 - 1).max(1);
        (node + 1 + random.below(others) as usize) % self.nodes.len()
    }

    pub(super) fn reset(&mut self, node: usize, random: &mut Random) {
        let peer = self.another_node(node, random);
        self.env.stats.count(Fault::Reset);
        self.env.reset_both(node, peer);
    }

    /// Closes all connections of a node.
    pub(super) fn reset_all(&mut self, node: usize) {
        self.env.stats.count(Fault::Reset);
        for peer in (0..self.nodes.len()).filter(|peer| *peer != node) {
            self.env.reset_both(node, peer);
        }
    }

    pub(super) fn start_flapping(&mut self, node: usize, random: &mut Random) {
        let link = (node, self.another_node(node, random));
        let every_us = random.between(1_000, self.env.swarm.election_us());
        self.env.stats.count(Fault::Flap);
        self.flap(link, true, random.between(2, 20), every_us);
    }

    pub(super) fn flap(&mut self, link: Link, cut: bool, left: u64, every_us: u64) {
        log!(self.env, "link {}-{} {}", link.0 + 1, link.1 + 1, if cut { "fails" } else { "recovers" });
        self.env.network.flap(link, cut);
        if cut || left > 0 {
            let next = FaultAction::Flap { link, cut: !cut, left: left.saturating_sub(1), every_us };
            self.env.schedule(every_us, Event::Nemesis(next));
        }
    }

    pub(super) fn slow_link(&mut self, node: usize, random: &mut Random) {
        let peer = self.another_node(node, random);
        let election_us = self.env.swarm.election_us();
        let by_us = random.between(1_000, election_us);
        let until = self.env.now + random.between(election_us / 4, 10 * election_us);
        self.env.stats.count(Fault::SlowLink);
        log!(self.env, "link {}-{} is slower by {by_us} us", node + 1, peer + 1);
        self.env.network.slow_down((node, peer), until, by_us);
        if random.percent(50) {
            self.env.network.slow_down((peer, node), until, by_us);
        }
    }

    pub(super) fn unknown_message(&mut self, node: usize, random: &mut Random) {
        let peer = self.another_node(node, random);
        if let Some(frame) = self.nodes[node].unknown_message() {
            self.env.stats.count(Fault::UnknownMessage);
            self.env.transmit(node, peer, frame, PacketState::Unknown);
        }
    }
}
