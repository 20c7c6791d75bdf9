//! The largest searches of `search.rs`.

use super::*;

#[test]
fn acceptors_that_save_late_and_crash() {
    sound(Shape { rounds: 1, slow: true, ..SMALL }, 341_076, 35);
}

/// This world has too many states to explore them all, so the search, which is breadth first, stops after a
/// fixed number of states.
#[test]
fn a_larger_world_as_far_as_time_allows() {
    let shape = Shape { proposers: 3, acceptors: 4, rounds: 1, ..SMALL };
    let outcome = World::<Paper>::explore(shape, 150_000);
    assert_eq!((outcome.counterexample, outcome.states, outcome.complete), (None, 150_000, false));
}
