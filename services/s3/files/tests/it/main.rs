//! Tests of the bucket's state machine. The rest of a member's work for the object store is mostly tested in
//! the simulator (`proof/sim-files`).

mod absence;
mod backup;
mod catalog;
mod changes;
mod cluster;
mod common;
mod costs;
mod encodings;
mod erasure;
mod expiry;
mod faults;
mod locks;
mod member;
mod mixed_uploads;
mod model;
mod moments;
mod removal;
mod rules;
mod running;
mod settings;
mod upkeep;
mod usage;
