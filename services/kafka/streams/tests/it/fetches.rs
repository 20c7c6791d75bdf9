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
