//! Kills members while the cluster is under load, and checks that no acknowledged write is lost, no write is
//! applied twice, and a watch misses no event. See `quorate_harness::chaos`. `quorate-lab faults records`
//! runs the same test at full size.

use std::path::Path;

use quorate_harness::{Cluster, chaos, records};

use crate::common::setup;

/// The number of key-value pairs to write: enough that the load lasts through every kill, yet few enough for
/// a test.
const RECORDS: usize = 4_000;

quorate_harness::under_each_protocol!(
    always records_survive_the_loss_of_the_leader_of_each_follower_and_of_all
);

fn records_survive_the_loss_of_the_leader_of_each_follower_and_of_all(protocol: &str) {
    let records = records::below(Path::new("/usr"), RECORDS);
    assert!(records.len() > RECORDS / 4, "this machine has hardly any files: {}", records.len());
    let mut cluster = Cluster::start(setup(3).protocol(protocol));
    match chaos::run(&mut cluster, records, 12) {
        Ok(verdict) => {
            println!("{verdict:?}");
            assert!(verdict.resumed > 0, "the watch was never cut off: {verdict:?}");
        }
        Err(violation) => panic!("{violation}\n{}", cluster.post_mortem()),
    }
}
