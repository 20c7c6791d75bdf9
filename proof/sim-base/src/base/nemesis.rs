//! The nemesis: chooses faults and injects them.
//!
//! Its periodic actions happen at random times and are chosen by weight. Its triggered actions follow an
//! event: it attacks new leaders soon after their election, and crashes nodes just after they have written a
//! promise (such as a vote) to disk, while they recover, or while they install a snapshot. Consensus
//! protocols are most vulnerable at these moments, which random times would rarely hit.
//!
//! Some periodic actions also aim at a weak spot. One separates the new voters of a membership change from
//! the old ones. Another isolates a leader while it transfers its leadership. A third tries to cause a stale
//! lease read: it isolates the leader, and restarts a voter that has promised not to vote during the leader's
//! lease.
//!
//! Each action has a source of randomness of its own, see [`crate::faults::actions`].

use quorate_protocol::Random;

use super::env::Env;
use super::event::{Event, FaultAction};
use super::{Base, SimNode};
use crate::faults::{Fault, FaultClass, with_fault_classes};
use crate::story::event::TraceEvent;
use crate::story::trace::record;

/// Decides whether an event at a node triggers an action of the fault injector, with a probability of
/// `permille` / 1000. Returns the action's source of randomness if it does.
fn trigger(env: &mut Env, permille: u64) -> Option<Random> {
    if permille == 0 {
        return None;
    }
    let id = env.actions.next_triggered();
    let mut random = env.actions.random(id);
    let happens = random.below(1000) < permille && env.actions.is_enabled(id);
    if happens {
        record!(env, TraceEvent::Fault { id, what: "an attack at a critical moment" });
    }
    happens.then_some(random)
}

/// Methods by which nodes report the events that can trigger an action of the nemesis (the fault injector).
impl Env {
    pub fn leader_elected(&mut self, node: usize, life: u64) {
        if let Some(mut random) = trigger(self, 10 * self.swarm.faults.level(FaultClass::Strike)) {
            let delay = random.below(self.swarm.faults.strike_within_us + 1);
            self.schedule(delay, Event::Nemesis(FaultAction::AttackLeader { node, life, random }));
        }
    }

    /// Reports that a node's vote or promise is durable, and the messages that waited for it are sent.
    pub fn promise_durable(&mut self, node: usize, life: u64) {
        let permille = 10 * self.swarm.faults.level(FaultClass::CrashAfterPromise);
        self.may_crash_soon(permille, 2_000, node, life);
    }

    /// Reports that a node has sent a message that was held back until a write was durable.
    pub fn sent_after_sync(&mut self, node: usize, life: u64) {
        self.may_crash_soon(self.swarm.faults.level(FaultClass::CrashAfterSync), 2_000, node, life);
    }

    /// Reports that a node has sent a read index request, one of the first since it started. The nemesis may
    /// then crash the node, so that the reply to the old request can reach the restarted node.
    pub fn early_read(&mut self, node: usize, life: u64) {
        let within_us = self.swarm.timing.network_us.1;
        let permille = 10 * self.swarm.faults.level(FaultClass::CrashAfterReadIndex);
        self.may_crash_soon(permille, within_us, node, life);
    }

    /// Reports that a node is installing a snapshot: the checkpoint is durable, but the reset of the log is
    /// not durable yet.
    pub fn image_installed(&mut self, node: usize, life: u64) {
        self.may_crash_soon(10 * self.swarm.faults.level(FaultClass::CrashInInstall), 100, node, life);
    }

    fn may_crash_soon(&mut self, permille: u64, within_us: u64, node: usize, life: u64) {
        if let Some(mut random) = trigger(self, permille) {
            let delay = random.below(within_us);
            self.schedule(delay, Event::Nemesis(FaultAction::Crash { node, life, random }));
        }
    }
}

macro_rules! on_any_node {
    (any $call:expr) => {{
        $call;
        true
    }};
    ($other:ident $call:expr) => {
        false
    };
}

macro_rules! inject {
    (
        rates $rates:tt
        actions { $($class:ident $name:literal $group:ident $chance:tt $target:ident $function:ident
            $text:literal $counters:tt;)* }
        settings $settings:tt
    ) => {
        impl<N: SimNode> Base<N> {
            /// Injects a fault if its class applies to every kind of node. Returns false for other classes.
            pub fn inject(&mut self, class: FaultClass, node: usize, random: &mut Random) -> bool {
                match class {
                    $(FaultClass::$class => on_any_node!($target self.$function(node, random)),)*
                    _ => false,
                }
            }
        }
    };
}
with_fault_classes!(inject);

impl<N: SimNode> Base<N> {
    /// Performs an action of the fault injector that is due, if it applies to every kind of node. Otherwise
    /// returns the action for the world to perform.
    pub fn perform(&mut self, action: FaultAction) -> Option<FaultAction> {
        match action {
            FaultAction::RepairLinks { cuts } if cuts == self.env.network.cuts => {
                record!(self.env, TraceEvent::LinksRepaired);
                self.env.repair_links();
            }
            FaultAction::AttackLeader { node, life, random } if self.nodes[node].life() == life => {
                self.attack_leader(node, random);
            }
            FaultAction::Crash { node, life, mut random } if self.nodes[node].life() == life => {
                self.crash(node, &mut random);
            }
            FaultAction::Flap { link, cut, left, every_us } => self.flap(link, cut, left, every_us),
            FaultAction::Stutter { node, left, random } => self.stutter(node, left, random),
            FaultAction::CrashAgain { node, left, random } => self.crash_again(node, left, random),
            FaultAction::Depose { leader, voter, random } => self.depose(leader, voter, random),
            FaultAction::Isolate { node, mut random } => self.isolate(node, &mut random),
            FaultAction::RepairLinks { .. }
            | FaultAction::AttackLeader { .. }
            | FaultAction::Crash { .. } => {}
            other => return Some(other),
        }
        None
    }

    pub fn schedule_next_fault(&mut self) {
        let every = self.env.swarm.faults.every_us;
        if every > 0 {
            let delay = self.env.actions.delay_random().below(2 * every);
            self.env.schedule(delay, Event::Nemesis(FaultAction::Next));
        }
    }

    /// Chooses the fault class and the node of the fault injector's next periodic action, and returns them
    /// with the action's source of randomness. Returns `None` if there is no class to choose, or if this
    /// action is disabled.
    pub fn choose_fault(&mut self) -> Option<(FaultClass, usize, Random)> {
        let id = self.env.actions.next_periodic();
        let mut random = self.env.actions.random(id);
        let class = self.env.swarm.faults.choose(|bound| random.below(bound));
        let node = random.below(self.nodes.len() as u64) as usize;
        let class = class.filter(|_| self.env.actions.is_enabled(id))?;
        record!(self.env, TraceEvent::Fault { id, what: class.name() });
        Some((class, node, random))
    }

    /// Picks one of the nodes that believe that they are the leader.
    pub fn any_leader(&self, random: &mut Random) -> Option<usize> {
        let leaders: Vec<usize> = (0..self.nodes.len()).filter(|&node| self.is_leader(node)).collect();
        let drawn = random.below(leaders.len().max(1) as u64) as usize;
        leaders.get(drawn).copied()
    }

    fn attack_leader(&mut self, node: usize, mut random: Random) {
        self.env.stats.count(Fault::Strike);
        match random.below(10) {
            0..4 => self.crash(node, &mut random),
            4..7 => self.isolate(node, &mut random),
            7..9 => self.reset_all(node),
            _ => self.pause(node, &mut random),
        }
    }
}
