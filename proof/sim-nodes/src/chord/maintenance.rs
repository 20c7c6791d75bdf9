//! The periodic work of a simulated Chord node. The node joins and leaves the ring, checks that lookups find
//! it, and starts the lookups of the simulated load. It also *sweeps*: it searches its keys for any that
//! belong to another node.

use quorate_chord::{Chord, Event as Input, Id, Manner, Peer, Phase, Rules};

use super::member::{Member, SWEEPS};
use super::message::HostMessage;
use super::{WELL_KNOWN, node_id};
use crate::base::env::Env;
use crate::story::trace::log;

/// Ticks between two searches for keys that the node holds but is not responsible for.
const SWEEP_TICKS: u64 = 15;
/// At this interval, a node asks node `WELL_KNOWN` to look up the asking node's identifier, to check that
/// lookups still find it. This happens only in *rough* runs, in which live nodes may be considered dead (see
/// the [parent module](super)).
const FIND_TICKS: u64 = 60;
/// A node leaves and joins again after this many consecutive lookups of its own identifier have returned
/// another node.
const MAX_NOT_FOUND: u32 = 3;
/// Node `WELL_KNOWN`, the fixed contact of all nodes, tries to join this many times before it starts a ring
/// of its own.
const MAX_JOINS: u32 = 40;

impl<R: Rules + Clone> Member<R> {
    pub(super) fn process_tick(&mut self, env: &mut Env) {
        self.step(Input::Tick, env);
        self.send_offers(env);
        let Some(process) = &mut self.up else { return };
        process.ticks += 1;
        let (ticks, phase) = (process.ticks, process.view.phase);
        match phase {
            Phase::Outside if ticks >= process.join_at => self.join(env),
            Phase::Member => {
                if ticks.is_multiple_of(SWEEP_TICKS) {
                    self.sweep_keys(env);
                }
                if ticks.is_multiple_of(FIND_TICKS) && !env.swarm.ring.gentle && self.place != WELL_KNOWN {
                    self.find_itself(env);
                }
                self.may_look_up(env);
            }
            Phase::Left => self.finish_leaving(env),
            _ => {}
        }
    }

    pub(super) fn join(&mut self, env: &mut Env) {
        let drawn = env.random.host.below(env.node_count as u64) as usize;
        let through = if self.place == WELL_KNOWN || env.swarm.ring.gentle { drawn } else { WELL_KNOWN };
        let Some(process) = &mut self.up else { return };
        process.join_at = process.ticks + 20;
        process.joins += 1;
        if self.place == WELL_KNOWN && process.joins > MAX_JOINS && !env.swarm.ring.gentle {
            log!(env, "node {} starts a new ring", self.place + 1);
            let config = Self::config(process.view.own, env);
            process.chord = Chord::alone(config, env.random.host.next_u64());
            process.lookups.clear();
            process.view = process.chord.view();
        } else if through != self.place {
            self.step(Input::Join(node_id(through)), env);
        }
    }

    /// Looks up the right node for a key that this node holds but is not responsible for.
    fn sweep_keys(&mut self, env: &mut Env) {
        let Some(process) = &mut self.up else { return };
        let own = process.view.own.id;
        let Some(predecessor) = process.view.predecessor else { return };
        let misplaced =
            |key: &&u64| !Id(**key).within(predecessor.id, own) && !process.keys.is_offered(**key);
        let Some(key) = process.keys.held.iter().find(misplaced).copied().map(Id) else { return };
        let lookup = process.next_lookup(SWEEPS);
        process.lookups.insert(lookup, key);
        self.step(Input::Lookup { lookup, key, manner: Manner::Iterative }, env);
    }

    fn find_itself(&mut self, env: &mut Env) {
        if let Some(process) = &self.up {
            let message = HostMessage::Find { id: process.view.own.id };
            self.send(node_id(WELL_KNOWN), &message, env);
        }
    }

    /// Handles the result of a lookup of this node's own identifier. The lookup was made by node
    /// `WELL_KNOWN`, the fixed contact of all nodes.
    pub(super) fn found(&mut self, id: Id, owner: Peer, env: &mut Env) {
        let Some(process) = &mut self.up else { return };
        if id != process.view.own.id || process.view.phase != Phase::Member {
            return;
        }
        process.not_found = if owner == process.view.own { 0 } else { process.not_found + 1 };
        if process.not_found >= MAX_NOT_FOUND {
            log!(env, "node {} cannot be found and joins again", self.place + 1);
            process.not_found = 0;
            process.successors_at_leave = Some(vec![owner]);
            self.farewells.clear();
            self.step(Input::Leave, env);
        }
    }

    fn may_look_up(&mut self, env: &mut Env) {
        let think_ticks = (env.swarm.load.think_us / env.swarm.tick_us).max(4);
        let Some(process) = &mut self.up else { return };
        if process.ticks >= process.lookup_at && env.swarm.faults.every_us > 0 {
            process.lookup_at = process.ticks + env.random.clients.between(1, 4 * think_ticks);
            let key = Id(env.random.clients.next_u64());
            let manner = if env.random.clients.percent(50) { Manner::Iterative } else { Manner::Recursive };
            self.look_up(key, manner, env);
        }
    }

    /// Transfers the remaining keys of a node that has left, then restarts it as a new node.
    fn finish_leaving(&mut self, env: &mut Env) {
        let Some(process) = &mut self.up else { return };
        if process.keys.held.is_empty() {
            let down_us = env.random.host.between(1_000, env.swarm.faults.down_us.max(2_000));
            return self.end(down_us, env);
        }
        let left: Vec<u64> =
            process.keys.held.iter().copied().filter(|key| !process.keys.is_offered(*key)).collect();
        let successors = process.successors_at_leave.clone().unwrap_or_default();
        let ticks = process.ticks;
        // The receiver of the keys rotates with the ticks: each former successor, then a random node.
        let to = match successors.get(ticks as usize % (successors.len() + 1)) {
            Some(successor) => successor.node,
            None => node_id(env.random.host.below(env.node_count as u64) as usize),
        };
        if to != node_id(self.place) {
            process.keys.offer(left, to, ticks);
        }
    }
}
