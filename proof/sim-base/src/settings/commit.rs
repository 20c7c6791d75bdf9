//! The settings that only runs of atomic commit have.
//!
//! A run has either a few sites that are replicated groups, or up to fifty sites that are single processes.
//! When a single process crashes, no replica takes over, so these runs show how the other sites fare while it
//! is down. Its disk never loses an acknowledged write. Like any group, such a site needs up to an election
//! timeout after a restart to elect its leader. The leader runs the commit protocol, and is called the site's
//! *driver*.

use quorate_protocol::Random;

use super::allowed::Allowed;
use super::swarm::{Commit, Swarm};
use crate::draw::one_of;
use crate::faults::FaultClass;
use crate::protocol::Sites;

/// The maximum number of sites in a run whose sites are groups.
const MAX_GROUPS: u64 = 4;

impl Swarm {
    /// Adapts the settings to atomic commit; `sites` overrides the number of sites.
    pub fn with_sites(mut self, random: &mut Random, kind: Sites, sites: Option<usize>) -> Self {
        let drawn = match kind {
            Sites::Processes if random.percent(80) => random.between(3, 8),
            Sites::Processes if random.percent(75) => random.between(8, 21),
            Sites::Processes => random.between(21, 51),
            Sites::Groups(_) => random.between(2, MAX_GROUPS + 1),
        };
        self.groups = sites.unwrap_or(drawn as usize);
        self.nodes = self.groups * kind.members();
        let ticks = u64::from(self.election_ticks);
        self.commit = Commit {
            vote_ticks: ticks * one_of(random, &[1, 2]),
            retry_ticks: (ticks / one_of(random, &[2, 4])).max(1),
            doubt_ticks: (ticks / one_of(random, &[4, 8])).max(1),
            close_ticks: one_of(random, &[0, ticks, 4 * ticks]),
            max_proposed: one_of(random, if self.limits.are_tight() { &[1] } else { &[1, 4, 16, 64] }),
        };
        // Each checkpoint contains the whole state of the site, so limit how often one is taken.
        self.checkpoint_every = self.checkpoint_every.max(10);
        self.load.participants = random.between(2, self.groups.max(2) as u64 + 1) as usize;
        (self.load.watchers, self.load.compact, self.load.leases) = (0, false, false);
        self.lease_drift = None;
        self.faults.set(FaultClass::CrashAfterReadIndex, 0);
        self.faults.set(FaultClass::Depose, 0);
        if kind == Sites::Processes {
            for class in [FaultClass::Change, FaultClass::Transfer, FaultClass::Wipe, FaultClass::StateLoss] {
                self.faults.set(class, 0);
            }
        }
        self
    }

    /// Returns true for a run of atomic commit.
    pub fn is_atomic(&self) -> bool {
        self.commit.vote_ticks > 0
    }

    pub fn is_faultless(&self) -> bool {
        Allowed::of(self).count() == 0
    }

    /// Returns how long a site may stay in doubt after the faults have ended: two election timeouts.
    ///
    /// With `three_phases`, adds the longest time until a participant starts the termination protocol. The
    /// participants take turns at starting it. Each waits as long as the coordinator may need to decide, plus
    /// one retry interval for every participant whose turn comes earlier.
    pub fn doubt_us(&self, three_phases: bool) -> u64 {
        let Commit { vote_ticks, retry_ticks, doubt_ticks, .. } = self.commit;
        let termination_ticks = vote_ticks + doubt_ticks + self.groups as u64 * retry_ticks;
        // Assume the slowest clock, whose ticks are 15 % too long.
        let termination_us = termination_ticks * self.tick_us * 115 / 100;
        2 * self.election_us() + if three_phases { termination_us } else { 0 }
    }
}
