//! Tests of the bucket's state machine. What a member does around it is mostly tested by the simulator's
//! world of files.

mod backup;
mod catalog;
mod cluster;
mod common;
mod costs;
mod encodings;
mod expiry;
mod faults;
mod member;
mod model;
mod removal;
mod rules;
mod running;
mod upkeep;
mod usage;
