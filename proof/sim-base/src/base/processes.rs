//! Faults of processes and of their clocks.

use quorate_protocol::Random;

use super::event::{Event, FaultAction};
use super::{Base, SimNode};
use crate::faults::{Fault, FaultClass};
use crate::story::event::TraceEvent;
use crate::story::trace::{log, record};

impl<N: SimNode> Base<N> {
    fn draw_down_us(&self, random: &mut Random) -> u64 {
        random.between(1_000, self.env.swarm.faults.down_us.max(2_000))
    }

    pub fn crash(&mut self, node: usize, random: &mut Random) {
        let power = random.percent(self.env.swarm.faults.level(FaultClass::Power));
        let down_us = self.draw_down_us(random);
        self.nodes[node].crash(power, down_us, &mut self.env);
    }

    pub(super) fn blackout(&mut self, _node: usize, random: &mut Random) {
        self.env.stats.count(Fault::Blackout);
        for node in 0..self.nodes.len() {
            let down_us = self.draw_down_us(random);
            self.nodes[node].crash(true, down_us, &mut self.env);
        }
    }

    pub(super) fn pause(&mut self, node: usize, random: &mut Random) {
        let longest = 2 * self.env.swarm.election_us();
        let for_us = random.between(1_000, longest);
        self.env.stats.count(Fault::Pause);
        record!(self.env, TraceEvent::Pause { node: node as u64 + 1, for_us });
        self.nodes[node].stall().paused_until = self.env.now + for_us;
    }

    pub(super) fn slow_node(&mut self, node: usize, random: &mut Random) {
        self.env.stats.count(Fault::SlowNode);
        log!(self.env, "node {} is slow", node + 1);
        let left = random.between(5, 60);
        self.stutter(node, left, random.fork());
    }

    /// Pauses a slow node for a moment. The node then runs briefly before the next pause. `left` is the
    /// number of pauses that follow this one.
    pub(super) fn stutter(&mut self, node: usize, left: u64, mut random: Random) {
        let tick_us = self.env.swarm.tick_us;
        let pause_us = random.between(tick_us / 2, 4 * tick_us);
        let until = self.env.now + pause_us;
        let stall = self.nodes[node].stall();
        stall.paused_until = stall.paused_until.max(until);
        if left > 0 {
            let delay = pause_us + random.below(tick_us);
            let next = FaultAction::Stutter { node, left: left - 1, random };
            self.env.schedule(delay, Event::Nemesis(next));
        }
    }

    pub(super) fn crash_loop(&mut self, node: usize, random: &mut Random) {
        self.env.stats.count(Fault::CrashLoop);
        let left = random.between(2, 10);
        self.crash_again(node, left, random.fork());
    }

    pub(super) fn crash_again(&mut self, node: usize, left: u64, mut random: Random) {
        let power = random.percent(self.env.swarm.faults.level(FaultClass::Power));
        let down_us = random.between(1_000, 20_000);
        self.nodes[node].crash(power, down_us, &mut self.env);
        if left > 0 {
            let delay = down_us + random.below(self.env.swarm.election_us());
            let next = FaultAction::CrashAgain { node, left: left - 1, random };
            self.env.schedule(delay, Event::Nemesis(next));
        }
    }

    pub(super) fn change_clock_rate(&mut self, node: usize, random: &mut Random) {
        self.env.stats.count(Fault::Rate);
        let permille = self.env.swarm.draw_rate(random);
        self.nodes[node].set_clock_rate(permille, &self.env);
    }

    pub(super) fn clock_jump(&mut self, node: usize, random: &mut Random) {
        let ticks = random.between(1, 4 * u64::from(self.env.swarm.election_ticks));
        self.env.stats.count(Fault::Jump);
        log!(self.env, "the clock of node {} jumps forward by {ticks} ticks", node + 1);
        self.nodes[node].advance_clock(ticks, &mut self.env);
    }

    pub(super) fn freeze_clock(&mut self, node: usize, random: &mut Random) {
        let election_us = self.env.swarm.election_us();
        let for_us = random.between(election_us / 4, 5 * election_us);
        self.env.stats.count(Fault::Freeze);
        log!(self.env, "the clock of node {} stops for {for_us} us", node + 1);
        self.nodes[node].stall().frozen_until = self.env.now + for_us;
    }
}
