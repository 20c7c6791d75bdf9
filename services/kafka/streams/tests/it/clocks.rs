//! Tests that commands with a future timestamp from a wrong clock block nothing once the clock is corrected.

use quorate_streams::Append;
use quorate_streams::record::build;

use crate::cluster::{MEMBERS, Runner, SWEEP_MS};
use crate::common::DAY_MS;
use crate::reader::{Reader, record};
use crate::transactions::Writer;

fn set_clocks(runner: &mut Runner, ahead_ms: u64) {
    runner.cluster.world().ahead_ms = MEMBERS.map(|id| (id, ahead_ms)).into();
}

#[test]
fn a_transaction_that_began_in_the_future_times_out() {
    let mut runner = Runner::new(0, None);
    let cluster = runner.cluster.clone();
    let place = runner.create("t", 1, &[]).partition(0).unwrap();
    set_clocks(&mut runner, DAY_MS);
    let mut writer = runner.run(Writer::new(&cluster, "id", true));
    runner.run(writer.send(place, 0, Some(1))).unwrap();
    set_clocks(&mut runner, 0);
    runner.pass(10 * SWEEP_MS);
    assert_eq!(runner.run(Reader::read_all(&cluster, place)).seen, []);
}

#[test]
fn records_from_the_future_are_compacted_unless_the_topic_has_a_lag() {
    let mut runner = Runner::new(0, None);
    let cluster = runner.cluster.clone();
    for (lag_ms, expected) in [("0", 1), ("1", 100)] {
        let settings = [("cleanup.policy", "compact"), ("min.compaction.lag.ms", lag_ms)];
        let place = runner.create(lag_ms, 1, &settings).partition(0).unwrap();
        set_clocks(&mut runner, DAY_MS);
        let batch = build(&vec![record(&1, Some(&[0; 8])); 100], None);
        let append = Append { partition: place.1, batch, first_new_producer: 0, ticket: None };
        runner.run(cluster.member(1).append(vec![(place.0, append)])).remove(0).unwrap();
        set_clocks(&mut runner, 0);
        runner.pass(5 * SWEEP_MS);
        assert_eq!(runner.run(Reader::read_all(&cluster, place)).seen.len(), expected);
    }
}
