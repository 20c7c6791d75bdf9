//! Tests the decisions of a follower, without a cluster.

mod partition;
mod properties;
mod report;
mod topic;

use quorate_kafka_transfer::fuzzing;

#[test]
fn damaged_input_causes_no_panic() {
    for seed in fuzzing::seeds() {
        for at in 0..seed.len() {
            fuzzing::run(&seed[..at]);
            for byte in [0, 0x7f, 0x80, 0xff, b'\\'] {
                fuzzing::run(&[&seed[..at], &[byte], &seed[at + 1..]].concat());
            }
        }
    }
}
