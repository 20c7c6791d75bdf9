//! Tests of mirrors in the simulator.

mod crowd;
mod seeds;
