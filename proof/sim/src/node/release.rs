//! A leader raises the cluster's level: see [`Releases`](crate::base::releases::Releases).

use quorate_kv::Command;
use quorate_protocol::{Consensus, Levels, Role};

use super::host::Host;
use crate::base::env::Env;
use crate::plant::Plant;

/// Ticks between two looks of a leader at what the others can do.
const LOOK_EVERY: u64 = 20;

impl<C: Consensus> Host<C> {
    /// The cluster's level, as applied here.
    pub fn level(&self) -> u32 {
        self.state.meta().level.max(Levels::OWN.min)
    }

    /// A leader proposes the next level once every node can do it.
    pub fn raise_level(&mut self, env: &mut Env) {
        if !env.swarm.mixed || self.role != Role::Leader || !self.ticks.is_multiple_of(LOOK_EVERY) {
            return;
        }
        let is_asking = env.plant != Some(Plant::LevelNotAsked);
        if let Some(next) = env.releases.raise(self.level(), is_asking) {
            self.propose(None, &Command::Level(next), env);
        }
    }
}
