//! A shard that is rebuilt from a replica which lacks the last writes.

use quorate_kv::Rebuild;
use quorate_streams::batch::Header;
use quorate_streams::group::{GroupCall, Identity, Offset};
use quorate_streams::transaction::{Producer, Ticket};
use quorate_streams::{
    Answer, Append, Command, Data, Disposal, Error, Import, Outcome, OwnerMove, PartitionId, Query, Read,
};

use crate::common::{Batch, START_MS, Shard, partition};
use crate::encodings::{check_at, stored};

pub const STEP: i64 = 1_000_000_000_000;

fn append(shard: &mut Shard, partition: PartitionId) -> i64 {
    append_at(shard, partition, START_MS)
}

fn append_at(shard: &mut Shard, partition: PartitionId, time_ms: u64) -> i64 {
    let append = Append { partition, batch: Batch::plain(0).sent(), first_new_producer: 0, ticket: None };
    let Outcome::Appended(results) = shard.apply(time_ms, Command::Append(vec![append])) else {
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

fn upgraded(may_replace: bool) -> Shard {
    let mut shard = Shard::new();
    shard.apply(START_MS, Command::Upgrade { may_replace });
    shard
}

#[test]
fn each_kind_of_loss_continues_after_all_offsets_of_the_others() {
    let id = partition(1, 0);
    assert_eq!(append(&mut upgraded(false), id), 0);
    let shard = &mut upgraded(true);
    let replaced = append(shard, id);
    rebuild(shard);
    assert_eq!(shard.state.query(&Query::LastLoss), Answer::LastLoss(None));
    assert_eq!(fetch(shard, id, replaced + 1_000), Ok(vec![]));
    let rebuilt = append_at(shard, id, START_MS + 1_000);
    assert_eq!(shard.state.query(&Query::LastLoss), Answer::LastLoss(Some(START_MS + 1_000)));
    let other = &mut upgraded(false);
    other.apply(START_MS + 2_000, Command::FinishImports(id.topic));
    let restored = append(other, id);
    other.apply(START_MS + 3_000, Command::FinishImports(id.topic));
    other.apply(START_MS + 3_000, Command::Upgrade { may_replace: true });
    assert_eq!((append(other, id), append(other, partition(2, 0))), (restored + 1, 0));
    assert!([STEP, replaced, rebuilt, restored, 1 << 53].is_sorted_by(|a, b| a + 2_000_000 < *b));
}

#[test]
fn a_partition_that_is_ahead_of_the_clock_skips_a_step() {
    let shard = &mut upgraded(false);
    let id = partition(1, 0);
    let first_offset = 5_000 * STEP;
    let batches = Batch::plain(0).placed(first_offset);
    let import =
        Import { partition: id, first_offset, end_offset: first_offset + 1, is_start: true, batches };
    shard.apply(START_MS, Command::Import(import));
    shard.apply(START_MS, Command::FinishImports(id.topic));
    assert_eq!(append(shard, id), 5_001 * STEP);
    rebuild(shard);
    assert_eq!(append(shard, id), 5_002 * STEP);
}

fn move_owned(generation: u64, disposal: Disposal) -> Command {
    Command::MoveOwned(OwnerMove { id: 7, name: "shop".into(), generation, disposal })
}

fn commit(group: &str) -> Command {
    Command::SetOffsets { group: group.into(), offsets: vec![(partition(1, 0), Some(Offset::default()))] }
}

#[test]
fn a_delayed_move_of_an_application_changes_nothing() {
    let shard = &mut upgraded(false);
    let groups = ["shop.a", "shopping"];
    groups.into_iter().for_each(|group| _ = shard.apply(0, commit(group)));
    for (generation, disposal, is_there) in [
        (1, Disposal::Trash, false),
        (2, Disposal::Restore, true),
        (1, Disposal::Trash, true),
        (3, Disposal::Trash, false),
        (2, Disposal::Restore, false),
        (3, Disposal::Purge, false),
        (4, Disposal::Restore, false),
    ] {
        shard.apply(0, move_owned(generation, disposal));
        let has_offset = |group: &str| {
            let answer = shard.state.query(&Query::Offsets { group: group.into(), partitions: None });
            matches!(answer, Answer::Offsets(it) if !it.committed.is_empty())
        };
        assert_eq!(groups.map(has_offset), [is_there, true], "{generation} {disposal:?}");
        assert!(*shard.restored().state == *shard.state);
    }
}

#[test]
fn losses_and_moves_keep_their_encodings() {
    let shard = &mut upgraded(true);
    for command in
        [commit("shop"), move_owned(1, Disposal::Trash), Command::FinishImports(partition(1, 0).topic)]
    {
        shard.apply(START_MS, command);
    }
    let moves = [Disposal::Trash, Disposal::Restore, Disposal::Purge].map(|it| move_owned(1, it));
    check_at(8, "commands", moves.into_iter().chain([Command::Upgrade { may_replace: true }]));
    check_at(8, "queries", [Query::LastLoss]);
    check_at(8, "answers", [shard.state.query(&Query::LastLoss)]);
    check_at(8, "stored", stored(shard).into_iter().filter(|(key, _)| b"JLMT".contains(&key[0])));
}

#[test]
fn a_commit_on_a_connection_keeps_its_encoding() {
    let call = GroupCall::CommitOnConnection {
        connection: 1,
        is_confirmed: true,
        identity: Identity::default(),
        generation: 2,
        offsets: vec![(partition(1, 0), Offset::default())],
        ticket: Ticket { id: "id".into(), producer: Producer { id: 3, epoch: 4 }, number: 5 },
    };
    check_at(8, "group-calls", [call]);
}
