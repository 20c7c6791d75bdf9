//! A shard that is rebuilt from a replica which lacks the last writes.

use quorate_kv::Rebuild;
use quorate_streams::batch::Header;
use quorate_streams::{Answer, Append, Command, Data, Error, Outcome, PartitionId, Query, Read};

use crate::common::{Batch, START_MS, Shard, partition};

pub const STEP: i64 = 1_000_000_000_000;

fn append(shard: &mut Shard, partition: PartitionId) -> i64 {
    let append = Append { partition, batch: Batch::plain(0).sent(), first_new_producer: 0, ticket: None };
    let Outcome::Appended(results) = shard.apply(START_MS, Command::Append(vec![append])) else {
        unreachable!()
    };
    assert!(*shard.restored().state == *shard.state);
    results[0].unwrap().base_offset
}

/// Returns the offsets of the records that a consumer at `offset` gets.
fn fetch(shard: &Shard, partition: PartitionId, offset: i64) -> Result<Vec<i64>, Error> {
    let reads = vec![Read { partition, offset, max_bytes: 1_000, is_committed: true }];
    let query = Query::Read { reads, max_bytes: 1_000, has_minimum: true };
    let Answer::Data(mut found) = shard.state.query(&query) else { unreachable!() };
    let Data::Batches(batches) = found.remove(0)?.data else { unreachable!() };
    let headers = batches.iter().map(|batch| Header::parse(batch).unwrap());
    Ok(headers.filter(|header| header.records > 0).map(|header| header.base_offset).collect())
}

pub fn rebuild(shard: &mut Shard) {
    shard.applied = Rebuild::after(1, shard.applied).index - 1;
    shard.finish_entry();
}

#[test]
fn a_consumer_that_has_read_lost_records_skips_no_new_ones() {
    let mut shard = Shard::new();
    let [known, unknown, idle] = [0, 1, 2].map(|index| partition(1, index));
    assert_eq!([known, idle].map(|id| append(&mut shard, id)), [0, 0]);
    assert_eq!(fetch(&shard, known, 5), Err(Error::OffsetOutOfRange));
    rebuild(&mut shard);
    for id in [known, unknown] {
        assert_eq!(fetch(&shard, id, 5), Ok(vec![]));
        assert_eq!([append(&mut shard, id), append(&mut shard, id)], [STEP, STEP + 1]);
        assert_eq!(fetch(&shard, id, 5), Ok(vec![STEP, STEP + 1]));
        assert_eq!(fetch(&shard, id, STEP + 3), Err(Error::OffsetOutOfRange));
    }
    assert_eq!(fetch(&shard, known, 0), Ok(vec![0, STEP, STEP + 1]));
    let new = partition((START_MS + 1) * 1024, 0);
    assert_eq!([append(&mut shard, new), append(&mut shard, new)], [0, 1]);
    // A second recovery may lose the batches written since the first recovery, so offsets are skipped again.
    rebuild(&mut shard);
    assert_eq!([known, idle, new].map(|id| append(&mut shard, id)), [2 * STEP, 2 * STEP, STEP]);
}
