//! Values for property tests of encodings.

use bytes::Bytes;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

/// Returns 2,000 values from a `proptest` strategy. They are the same in each run.
pub fn samples<S: Strategy>(strategy: S) -> impl Iterator<Item = S::Value> {
    let mut runner = TestRunner::deterministic();
    (0..2_000).map(move |_| strategy.new_tree(&mut runner).expect("a sample").current())
}

/// Generates short byte strings, and now and then one so long that the codec's `Writer` keeps it as a
/// separate segment instead of copying it.
pub fn bytes() -> impl Strategy<Value = Bytes> {
    prop_oneof![
        9 => proptest::collection::vec(any::<u8>(), 0..60).prop_map(Bytes::from),
        1 => (any::<u8>(), 4000usize..9000).prop_map(|(byte, len)| Bytes::from(vec![byte; len])),
    ]
}
