//! The nodes of the simulator, and the worlds that they form. The simulator's purpose and invariants are
//! documented in `quorate-sim`.
//!
//! Each module may only use the ones below it in this table, and `quorate-sim-base`:
//!
//! | module | subject |
//! |---|---|
//! | [`world`] | the worlds of consensus and of atomic commit, built on a cluster of replicas |
//! | [`load`] | clients and watchers |
//! | [`label`] | the names under which traces show each protocol's messages |
//! | [`node`], [`chord`] | replicas with their process, log and disk; nodes of Chord and their world |
#![forbid(unsafe_code)]

pub mod chord;
pub mod label;
pub mod load;
pub mod node;
pub mod world;

use quorate_sim_base::{base, cores, draw, faults, plant, protocol, settings, story, verdict};
