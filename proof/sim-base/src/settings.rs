//! The settings of a simulation run. They are drawn at random from the run's seed, and command-line flags can
//! override them.
//!
//! | settings | file |
//! |---|---|
//! | everything that identifies a run | `options` |
//! | what the seed draws: sizes, speeds, load, faults | `swarm`; for atomic commit also `commit`, for keyspaces `keyspaces`, for Chord `chord` |
//! | `--faults`, `--set`, `--actions`: changes to what the seed draws | `plan`, with `allowed` and `knobs` |

pub mod allowed;
mod caches;
pub mod chord;
pub mod commit;
pub mod file_faults;
pub mod files;
mod keyspaces;
pub mod knobs;
mod mirror;
pub mod options;
pub mod plan;
mod queues;
pub mod swarm;
