//! All integration tests of the crate in one program, which is quicker to build than one each.

mod commands;
mod frames;

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;

/// The same values in each run.
fn samples<S: Strategy>(strategy: S) -> impl Iterator<Item = S::Value> {
    let mut runner = TestRunner::deterministic();
    (0..2_000).map(move |_| strategy.new_tree(&mut runner).expect("a sample").current())
}
