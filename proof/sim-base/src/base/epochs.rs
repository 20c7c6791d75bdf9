//! Transaction epochs: coarse periods of time that limit how long a transaction's id can be used.

use quorate_commit::{Protocol, Termination};

use super::env::Env;
use crate::plant::Plant;

/// Clients stop using a transaction's id after this many epochs (coarse periods of time); sites forget the id
/// one epoch later.
pub const NAME_EPOCHS: u64 = 2;

impl Env {
    pub fn commit_protocol(&self) -> Protocol {
        match (self.three_phases, self.plant) {
            (false, _) => Protocol::TwoPhase,
            (true, Some(Plant::ClassicalTermination)) => Protocol::ThreePhase(Termination::Classical),
            (true, Some(Plant::SkeenTermination)) => Protocol::ThreePhase(Termination::Skeen),
            (true, _) => Protocol::ThreePhase(Termination::Quorum),
        }
    }

    fn epoch_us(&self) -> u64 {
        20 * self.swarm.election_us() + 4 * self.swarm.load.patience_us
    }

    pub fn epoch(&self) -> u64 {
        self.now / self.epoch_us()
    }

    /// Returns the oldest epoch (a coarse period of time) whose transactions sites must still remember.
    pub fn oldest_epoch(&self) -> u64 {
        self.epoch().saturating_sub(NAME_EPOCHS + 1)
    }
}
