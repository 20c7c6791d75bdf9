//! How a backlog of offloads slows down producers.

use quorate_streams::Append;

use crate::cluster::{Runner, SWEEP_MS};
use crate::common::Batch;

const LARGE_BYTES: usize = 256 << 10;

#[test]
fn only_large_appends_to_the_partition_with_a_backlog_wait_and_not_for_long() {
    let mut runner = Runner::new(0, None);
    let cluster = runner.cluster.clone();
    let topic = runner.create("t", 13, &[]);
    let [busy, neighbour] = [0, 12].map(|index| topic.partition(index).unwrap());
    assert_eq!(busy.0, neighbour.0, "they share a shard");
    let append_ms = |runner: &mut Runner, (shard, partition), padding: usize| {
        let batch = Batch { padding, ..Batch::plain(0) }.sent();
        let append = Append { partition, batch, first_new_producer: 0, ticket: None };
        let begun_ms = cluster.elapsed_ms();
        assert!(runner.run(cluster.member(1).append(vec![(shard, append)]))[0].is_ok());
        cluster.elapsed_ms() - begun_ms
    };
    append_ms(&mut runner, busy, 0);
    let usual_ms = append_ms(&mut runner, busy, 0);
    // Each becomes a segment, and a round of four takes about a second.
    (0..20).for_each(|_| _ = append_ms(&mut runner, busy, 80_000));
    runner.pass(1_500);
    assert_eq!(append_ms(&mut runner, busy, 0), usual_ms);
    assert_eq!(append_ms(&mut runner, neighbour, LARGE_BYTES), usual_ms);
    assert_eq!(append_ms(&mut runner, busy, LARGE_BYTES), usual_ms + 100);
    runner.pass(15 * SWEEP_MS);
    assert_eq!(append_ms(&mut runner, busy, LARGE_BYTES), usual_ms);
}
