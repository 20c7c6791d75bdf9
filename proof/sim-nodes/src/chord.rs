//! The world of Chord: nodes without disks join, leave and fail, while keys move between them and lookups
//! run.
//!
//! The process of a node consists of a [`quorate_chord::Chord`] and the keys that it holds. A node that
//! crashes loses everything and joins again with another identifier. Each node's host does the work that
//! Chord leaves to the application. It transfers keys when another node becomes responsible for them, passes
//! on keys for which it is not responsible, and joins again when joining fails.
//!
//! There are two kinds of runs. *Gentle* runs keep to the assumptions of Zave's theorem: first, no live node
//! is considered dead, because no message is lost and timeouts are longer than any delay of a reply. Second,
//! a node fails or leaves only if every member keeps a live successor and enough *principals* remain. A
//! principal is a member that no successor list skips. Zave's invariant is checked after every step that
//! changes a node's predecessor or successors. *Rough* runs lose messages, cut links and let clocks jump, so
//! live nodes are considered dead; the only guarantee is that the ring is repaired after the faults have
//! ended.
//!
//! Chord alone does not rejoin rings that a partition has separated. So in rough runs each host regularly
//! asks a well-known node to look up the host's own identifier. If the lookups keep returning another node,
//! the host leaves and joins again.
//!
//! | subject | file |
//! |---|---|
//! | a node: its process, its clock, its messages | `member` |
//! | the periodic work of a node | `maintenance` |
//! | keys and their transfer | `keys` |
//! | messages between hosts | `message` |
//! | the states of the nodes on which the invariant is checked | `views` |
//! | the recovery phase | `recovery` |

mod keys;
mod maintenance;
pub mod member;
pub mod message;
mod recovery;
mod views;

use std::collections::BTreeSet;

use quorate_checker::chord_ring;
use quorate_chord::{Id, Peer, Rules};
use quorate_protocol::{Caps, NodeId, Random};

use crate::base::Base;
use crate::base::env::Env;
use crate::base::event::{Event, FaultAction};
use crate::base::simulation::World;
use crate::faults::FaultClass;
use crate::settings::options::Options;
use crate::story::trace::{Trace, log};
use member::Member;
use recovery::Recovery;

/// The node whose address all other nodes know. It never fails in rough runs (those with lost messages and
/// cut links).
const WELL_KNOWN: usize = 0;

/// The simulated world of a Chord ring. See the [module](self).
pub struct ChordWorld<R: Rules> {
    base: Base<Member<R>>,
    /// The keys that must not be lost.
    keys: BTreeSet<u64>,
    recovery: Recovery,
}

impl<R: Rules + Clone> World for ChordWorld<R> {
    type Node = Member<R>;

    fn base(&mut self) -> &mut Base<Member<R>> {
        &mut self.base
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Node { node, life, event } => {
                self.base.deliver(node, life, event);
                self.check_ring(node);
            }
            Event::Nemesis(action) if !self.recovery.has_begun => self.perform(action),
            Event::EndFaults => self.end_faults(),
            Event::CheckRecovery => self.check_recovery(),
            Event::Nemesis(_) | Event::Client(_) | Event::Watcher(_) | Event::Timer => {}
        }
    }

    fn has_recovered(&self) -> bool {
        self.recovery.is_complete
    }
}

impl<R: Rules + Clone> ChordWorld<R> {
    pub fn new(options: &Options, trace: Trace) -> Self {
        let mut env = Env::new(options.random(), options.swarm(), options, Caps { sparse_log: false }, trace);
        let (nodes, keys) = first_ring::<R>(&mut env);
        let chaos_us = env.swarm.chaos_us;
        env.schedule(chaos_us, Event::EndFaults);
        let mut world = ChordWorld { base: Base { env, nodes }, keys, recovery: Recovery::default() };
        world.base.schedule_next_fault();
        world
    }

    /// Checks Zave's invariant of the ring if this node has changed its predecessor or successors, or has
    /// sent them to another node.
    fn check_ring(&mut self, node: usize) {
        let Base { env, nodes } = &mut self.base;
        if nodes[node].take_changed() && env.swarm.ring.gentle {
            let principals = env.swarm.ring.successors + 1;
            if let Err(violation) = views::check(nodes, principals) {
                env.checks.fail(violation.property, violation.detail);
            }
        }
    }

    fn perform(&mut self, action: FaultAction) {
        if let FaultAction::CrashAgain { node, .. } = action {
            self.forget_keys_of(node);
        }
        let Some(FaultAction::Next) = self.base.perform(action) else { return };
        if let Some((class, node, mut random)) = self.base.choose_fault() {
            self.inject(class, node, &mut random);
        }
        self.base.schedule_next_fault();
    }

    fn inject(&mut self, class: FaultClass, node: usize, random: &mut Random) {
        let Base { env, nodes } = &mut self.base;
        let (gentle, principals) = (env.swarm.ring.gentle, env.swarm.ring.successors + 1);
        let goes = matches!(class, FaultClass::Crash | FaultClass::CrashLoop | FaultClass::Change);
        let leaves = class == FaultClass::Change;
        if goes && if gentle { !views::may_go(nodes, node, leaves, principals) } else { node == WELL_KNOWN } {
            return log!(env, "node {} must stay", node + 1);
        }
        if leaves {
            nodes[node].leave(env);
        } else {
            if goes {
                self.forget_keys_of(node);
            }
            self.base.inject(class, node, random);
        }
        self.check_ring(node);
    }

    /// Exempts the keys that only the node `lost` holds from the check that no key is lost. A copy on a node
    /// that is handing the key over to `lost` does not count: that node may still get the acknowledgement and
    /// delete its copy.
    fn forget_keys_of(&mut self, lost: usize) {
        let others = self.base.nodes.iter().filter(|node| node.place() != lost);
        let others: BTreeSet<u64> = others.flat_map(|node| node.keys_not_offered_to(node_id(lost))).collect();
        self.keys.retain(|key| others.contains(key));
    }

    /// Returns the current states of the nodes, ignoring messages in flight.
    fn nodes(&self) -> Vec<chord_ring::Node> {
        self.base.nodes.iter().filter_map(|node| Some(views::node(&node.process()?.view))).collect()
    }
}

/// Creates a ring of about half of the nodes and distributes the keys. The other nodes start later.
fn first_ring<R: Rules + Clone>(env: &mut Env) -> (Vec<Member<R>>, BTreeSet<u64>) {
    let places = env.swarm.nodes;
    let least = (env.swarm.ring.successors + 2).min(places);
    let most = (places as u64 / 2 + 2).max(least as u64 + 1);
    let count = env.random.host.between(least as u64, most) as usize;
    let mut first: Vec<Peer> = (0..count.min(places)).map(|place| member::new_peer(place, env)).collect();
    first.sort_unstable();
    let mut nodes: Vec<Member<R>> = (0..places).map(|place| Member::new(place, env)).collect();
    let keys: BTreeSet<u64> = (0..8 * env.swarm.load.keys).map(|_| env.random.clients.next_u64()).collect();
    for peer in &first {
        let before = first.iter().rev().find(|other| other.id < peer.id).or(first.last());
        let from = before.map_or(peer.id, |before| before.id);
        let own = keys.iter().copied().filter(|key| Id(*key).within(from, peer.id));
        nodes[member::place_of(peer.node)].start_in(&first, own.collect(), env);
    }
    for node in nodes.iter_mut().skip(count) {
        let delay = env.random.host.below(env.swarm.chaos_us * 3 / 4);
        node.start_after(delay, env);
    }
    (nodes, keys)
}

fn node_id(place: usize) -> NodeId {
    NodeId(place as u64 + 1)
}
