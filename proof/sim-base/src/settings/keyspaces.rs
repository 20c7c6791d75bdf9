//! The settings of simulator runs with keyspaces, such as `--set keyspaces=3` or `--set operations=30`.
//!
//! These runs allow all the same faults as runs with a single group. They last only a few dozen election
//! timeouts, and have enough nodes for replicas to move.

use quorate_protocol::Random;

use super::swarm::{QueueLimits, Swarm, Timing};
use crate::faults::{FaultClass, Faults};

const DAMAGE: [FaultClass; 6] = [
    FaultClass::LostWrite,
    FaultClass::Misdirected,
    FaultClass::BitFlip,
    FaultClass::Wipe,
    FaultClass::StateLoss,
    FaultClass::Change,
];

impl Swarm {
    /// Returns true if the first group's leader chooses the voters, as with `--nodes 8 --set keyspaces=1`.
    pub fn has_observers(&self) -> bool {
        self.keyspaces > 0 && self.nodes > quorate_kv::Voting::MAX_ALL_VOTING
    }

    /// Draws the settings of a run with keyspaces. `nodes` overrides the number of nodes.
    pub fn with_keyspaces(mut random: Random, keyspaces: usize, nodes: Option<usize>) -> Self {
        let nodes = nodes.unwrap_or(random.between(4, 7) as usize);
        let mut drawn = std::iter::repeat_with(|| Swarm::draw(random.fork(), Some(nodes)));
        let mut swarm = drawn
            .find(|swarm| swarm.stretch() == 1 && swarm.election_ticks <= 10)
            .expect("many runs are such");
        swarm.keyspaces = keyspaces;
        swarm.chaos_us = 500_000 + random.between(12, 24) * swarm.election_us();
        swarm.load.clients += 2;
        swarm.load.think_us = swarm.load.think_us.max(30_000);
        swarm.load.move_percent = 100;
        // Each group triggers these faults independently, so their rates are divided by the number of groups.
        for class in [
            FaultClass::Strike,
            FaultClass::CrashAfterPromise,
            FaultClass::CrashAfterSync,
            FaultClass::CrashAfterReadIndex,
        ] {
            swarm.faults.set(class, swarm.faults.level(class).div_ceil(keyspaces as u64 + 1));
        }
        // The fault injector damages a disk only while no replica is moving, so frequent moves make damage
        // rare. To compensate, some runs get high weights for damage, and few moves.
        if random.percent(30) {
            DAMAGE.into_iter().for_each(|class| swarm.faults.set(class, random.below(16)));
            (swarm.faults.every_us, swarm.load.move_percent) = (swarm.election_us(), 20);
        }
        swarm
    }

    /// Draws the settings of a run in which a simulated operator gives random commands. The only faults are
    /// that members stop or are lost. So every group that still has a majority can be expected to serve
    /// requests within a few election timeouts.
    pub fn with_operations(random: Random, operations: usize, nodes: Option<usize>) -> Self {
        let drawn = Swarm::with_keyspaces(random, 4, nodes.or(Some(5)));
        let mut swarm = Swarm {
            operations,
            mixed: false,
            priorities: false,
            write_quorum: 0,
            max_message_bytes: 1 << 20,
            limits: QueueLimits::ample(),
            timing: Timing::quick(),
            faults: Faults::default(),
            ..drawn
        };
        // The run ends after the operator's last step, not after `chaos_us`. Here that duration serves only
        // to bound the number of events.
        swarm.chaos_us = 20 * (operations as u64 + 10) * swarm.election_us();
        swarm
    }
}
