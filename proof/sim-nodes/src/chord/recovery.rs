//! The last phase of a Chord simulation, in which the ring must recover from its faults. Within a bounded
//! time all nodes must be members of the ring and know their correct neighbours, every key must be at the
//! responsible node and nowhere else, and lookups from all nodes must find the right owner.

use quorate_checker::chord_ring;
use quorate_chord::{Id, Manner, Peer, Phase, Rules};

use super::{ChordWorld, node_id};
use crate::base::Base;
use crate::base::event::Event;
use crate::faults::Faults;
use crate::settings::chord::request_timeout;
use crate::settings::swarm::Timing;
use crate::story::event::TraceEvent;
use crate::story::trace::record;

/// The number of ticks between two checks of how far the ring has recovered.
const CHECK_TICKS: u64 = 4;

/// The next goal of the recovery. The discriminants go into the hash of the run's trace, so reordering the
/// variants changes that hash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// An ideal ring: all nodes are members, and all their pointers are correct.
    #[default]
    Ideal,
    /// Every key is at the node that is responsible for it.
    Keys,
    /// Every lookup has received a reply.
    Lookups,
}

#[derive(Debug, Default)]
pub struct Recovery {
    pub has_begun: bool,
    pub is_complete: bool,
    deadline: u64,
    stage: Stage,
}

impl<R: Rules + Clone> ChordWorld<R> {
    pub(super) fn end_faults(&mut self) {
        let Base { env, nodes } = &mut self.base;
        record!(env, TraceEvent::FaultsEnd);
        env.trace.event(50, env.now, 0, 0);
        let (timeout_ticks, attempts) = request_timeout(&env.swarm);
        env.swarm.timing = Timing::quick();
        env.swarm.faults = Faults::default();
        env.repair_links();
        env.network.stabilize();
        nodes.iter_mut().for_each(|node| node.end_faults(env));
        // In the worst case all nodes join one after the other. Every new node causes wrong predecessors and
        // a wrong successor list, and each of these is corrected by a round of stabilization or by the
        // timeout for dead nodes.
        let rounds = 60 * env.swarm.nodes as u64;
        let bound_ticks = 4_000 + rounds * 8 + 20 * u64::from(timeout_ticks * attempts);
        let deadline = env.now + bound_ticks * env.swarm.tick_us;
        self.recovery = Recovery { has_begun: true, deadline, ..Recovery::default() };
        self.schedule_check();
    }

    fn schedule_check(&mut self) {
        let env = &mut self.base.env;
        env.schedule(CHECK_TICKS * env.swarm.tick_us, Event::CheckRecovery);
    }

    pub(super) fn check_recovery(&mut self) {
        let env = &mut self.base.env;
        env.trace.event(51, env.now, self.recovery.stage as u64, 0);
        match self.recovery.stage {
            Stage::Ideal if self.is_ideal() => self.recovery.stage = Stage::Keys,
            Stage::Keys if self.misplaced_key().is_none() && !self.has_pending_lookup() => {
                self.recovery.stage = Stage::Lookups;
                self.look_up_everywhere();
            }
            Stage::Lookups => self.recovery.is_complete = self.check_lookups(),
            _ => {}
        }
        let env = &mut self.base.env;
        if self.recovery.is_complete || env.checks.failure.is_some() {
            return;
        }
        if env.now >= self.recovery.deadline {
            return self.fail_recovery();
        }
        self.schedule_check();
    }

    fn fail_recovery(&mut self) {
        let (property, detail) = match self.recovery.stage {
            Stage::Ideal => ("Liveness", format!("the ring is not repaired: {:?}", self.nodes())),
            Stage::Keys => match self.misplaced_key() {
                Some(detail) => ("KeysFollow", detail),
                None => ("LookupAnswered", "a lookup from the fault phase has no reply".into()),
            },
            Stage::Lookups => ("LookupAnswered", "a lookup has no reply".into()),
        };
        self.base.env.checks.fail(property, detail);
    }

    fn is_ideal(&self) -> bool {
        let is_member = |node: &chord_ring::Node| node.member;
        let nodes = self.nodes();
        nodes.len() == self.base.nodes.len()
            && nodes.iter().all(is_member)
            && chord_ring::ideal(&nodes, self.base.env.swarm.ring.successors)
    }

    /// Returns the member of the ring that is responsible for a key.
    fn owner(&self, key: Id) -> Option<Peer> {
        let members = self.base.nodes.iter().filter_map(|node| {
            let view = &node.process()?.view;
            (view.phase == Phase::Member).then_some(view.own)
        });
        members.min_by_key(|peer| key.distance(peer.id))
    }

    /// Describes a key that is at the wrong node or at none.
    fn misplaced_key(&self) -> Option<String> {
        let mut missing = self.keys.clone();
        for node in &self.base.nodes {
            for key in node.keys() {
                let owner = self.owner(Id(key))?;
                if owner.node != node_id(node.place()) {
                    let place = node.place() + 1;
                    return Some(format!(
                        "node {place} holds {key:016x}, which belongs to node {}",
                        owner.node
                    ));
                }
                missing.remove(&key);
            }
        }
        missing
            .first()
            .map(|key| format!("no node holds {key:016x}, although one of its holders never failed"))
    }

    fn look_up_everywhere(&mut self) {
        let Base { env, nodes } = &mut self.base;
        for node in nodes {
            if let Some(process) = node.process_mut() {
                process.results.clear();
            }
            for manner in [Manner::Iterative, Manner::Recursive] {
                let key = Id(env.random.clients.next_u64());
                node.look_up(key, manner, env);
            }
        }
    }

    fn has_pending_lookup(&self) -> bool {
        let processes = self.base.nodes.iter().filter_map(|node| node.process());
        processes.into_iter().any(|process| !process.lookups.is_empty())
    }

    /// Checks the results of the lookups. Returns true once all of them have arrived.
    fn check_lookups(&mut self) -> bool {
        for at in 0..self.base.nodes.len() {
            let Some(process) = self.base.nodes[at].process() else { continue };
            for result in &process.results {
                let owner = self.owner(result.key);
                if result.owner != owner {
                    let (node, key) = (at + 1, result.key.0);
                    let detail =
                        format!("node {node}: the owner of {key:016x} is {owner:?}, not {:?}", result.owner);
                    self.base.env.checks.fail("LookupCorrect", detail);
                    return false;
                }
            }
        }
        !self.has_pending_lookup()
    }
}
