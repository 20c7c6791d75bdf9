//! Tests of single values. The simulator tests them together (`proof/sim-caches`).

mod connection;
mod encodings;
mod journal;
mod leader;
