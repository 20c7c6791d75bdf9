//! How the partitions of a fetch share its limit.

use quorate_streams::{Append, Read};

use crate::cluster::{Runner, SWEEP_MS};
use crate::common::Batch;

#[test]
fn the_limit_is_spent_in_the_order_of_the_request() {
    // The smaller batches stay in the tails, and each larger one becomes a segment.
    // Many small records before the fetched one make the first estimate of its size too low.
    for (padding, records) in [(100, 1), (900, 1), (100, 1_000)] {
        let mut runner = Runner::new(0, None);
        let cluster = runner.cluster.clone();
        let topic = runner.create("t", 48, &[]);
        let batch = Batch { padding, ..Batch::plain(0) }.sent();
        for (shard, partition) in (0..48).filter_map(|index| topic.partition(index)) {
            let append = Append { partition, batch: batch.clone(), first_new_producer: 0, ticket: None };
            let earlier = Append { batch: Batch { records, ..Batch::plain(0) }.sent(), ..append.clone() };
            let mut appends = vec![(shard, earlier)];
            appends.extend((partition.index >= 12).then_some((shard, append)));
            assert!(runner.run(cluster.member(1).append(appends)).iter().all(Result::is_ok));
        }
        runner.pass(3 * SWEEP_MS);
        for count in 0..=36 {
            let mut order = Vec::from_iter(0..48);
            order.sort_by_cached_key(|_| cluster.world().random.next_u64());
            let read = |(shard, partition)| {
                (
                    shard,
                    Read {
                        partition,
                        offset: records.into(),
                        max_bytes: batch.len() as u32,
                        is_committed: false,
                    },
                )
            };
            let reads = order.iter().filter_map(|index| topic.partition(*index)).map(read).collect();
            let fetched = runner.run(cluster.any_member().fetch(reads, (count * batch.len()) as u32));
            let served = order.iter().zip(fetched).filter(|(_, it)| it.as_ref().unwrap().bytes() > 0);
            let expected = order.iter().filter(|index| **index >= 12).take(count.max(1));
            assert_eq!(Vec::from_iter(served.map(|(index, _)| index)), Vec::from_iter(expected));
        }
    }
}

#[test]
fn the_segments_of_different_shards_are_loaded_concurrently() {
    let mut runner = Runner::new(0, None);
    let cluster = runner.cluster.clone();
    let topic = runner.create("t", 12, &[]);
    let partitions = Vec::from_iter((0..12).filter_map(|index| topic.partition(index)));
    // Loading its blocks takes much longer than a query.
    let batch = Batch { padding: 20_000, ..Batch::plain(0) }.sent();
    for &(shard, partition) in &partitions {
        let append = Append { partition, batch: batch.clone(), first_new_producer: 0, ticket: None };
        assert!(runner.run(cluster.member(1).append(vec![(shard, append)]))[0].is_ok());
    }
    runner.pass(3 * SWEEP_MS);
    let mut fetch_ms = |count: usize| {
        let read = |&(shard, partition): &(u8, _)| {
            (shard, Read { partition, offset: 0, max_bytes: 1 << 16, is_committed: false })
        };
        let begun_ms = cluster.elapsed_ms();
        let fetched =
            runner.run(cluster.member(1).fetch(partitions[..count].iter().map(read).collect(), 1 << 20));
        assert!(fetched.iter().all(|it| it.as_ref().unwrap().bytes() == batch.len()));
        cluster.elapsed_ms() - begun_ms
    };
    let one_ms = fetch_ms(1);
    let all_ms = fetch_ms(12);
    assert!(all_ms < 4 * one_ms, "{one_ms} ms for one shard, {all_ms} ms for all");
}
