//! The foundation of the simulator: everything that does not depend on the kind of node. The simulator's
//! purpose and invariants are documented in `quorate-sim`.
//!
//! Each module may only use the ones below it in this table:
//!
//! | module | subject |
//! |---|---|
//! | [`base`] | event loop, environment, network, nemesis |
//! | [`story`] | trace hash, transcripts, trace files, diagrams |
//! | [`verdict`] | properties, statistics, failures |
//! | [`settings`] | the settings of a run, which are drawn from its seed or set by flags |
//! | [`cores`] | one type for all consensus cores |
//! | [`plant`] | the table of planted bugs |
//! | [`faults`] | the table of fault classes |
#![forbid(unsafe_code)]

pub mod base;
pub mod cores;
pub mod draw;
pub mod faults;
pub mod panics;
pub mod plant;
pub mod protocol;
pub mod settings;
pub mod story;
pub mod verdict;
