//! Tests of the bucket's state machine. What a member does around it is mostly tested by the simulator's world of files.

mod cluster;
mod common;
mod encodings;
mod expiry;
mod member;
mod model;
mod rules;
