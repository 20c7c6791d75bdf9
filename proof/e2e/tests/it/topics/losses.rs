//! Tests that no offset or producer is used again after records have been lost.

use std::fs;
use std::process::Command;

use quorate_harness::{TIMEOUT, wait_until};
use quorate_kafka::Code;
use quorate_streams::shard_of_group;

use super::client::{Client, batch, fetching, open};
use super::commands::{fill, ok, shown, silent, with_replicas};
use super::transactions::Writer;
use super::{AFTER_LOSS, client, start};

fn produce(kafka: &mut Client, partition: i32, value: &str) -> i64 {
    kafka.produce("t", partition, batch(&[value], 0, None)).expect("appended")
}

fn send(writer: &Writer, kafka: &mut Client, partition: i32, value: &str) -> Code {
    writer.send_batch(kafka, "t", partition, writer.batch(&[("key", Some(value))]))
}

/// Returns the offsets of the records that a consumer at `offset` gets next.
fn fetch(kafka: &mut Client, partition: i32, offset: i64) -> Result<Vec<i64>, Code> {
    kafka.fetch("t", partition, offset).map(|(records, _)| records.iter().map(|it| it.offset).collect())
}

#[test]
fn a_consumer_that_was_ahead_of_a_backup_skips_nothing_after_each_restore() {
    let cluster = &start(1);
    let kafka = &mut client(cluster, &[0]);
    kafka.create_topic("t", 2, &[]);
    produce(kafka, 0, "saved");
    let folder = cluster.home().join("backups");
    ok(cluster, 0, &format!("backup {}", folder.display()));
    let mut seen = [0, 1].map(|partition| produce(kafka, partition, "lost"));
    for _ in 0..2 {
        ok(cluster, 0, "topic delete t");
        ok(cluster, 0, &format!("restore {} --only topic/t", folder.display()));
        for (partition, seen) in (0..).zip(&mut seen) {
            assert_eq!(fetch(kafka, partition, *seen + 1), Ok(Vec::new()));
            let offset = produce(kafka, partition, "new");
            assert_eq!(fetch(kafka, partition, *seen + 1), Ok(vec![offset]));
            *seen = offset;
        }
        assert_eq!(ok(cluster, 0, "topic read t"), "saved\nnew\nnew\n");
    }
}

#[test]
fn the_last_records_are_found_across_gaps_markers_and_pages() {
    let cluster = &start(1);
    let kafka = &mut client(cluster, &[0]);
    kafka.create_topic("t", 1, &[]);
    let mut values = Vec::from_iter((0..6).map(|number| number.to_string().repeat(400_000)));
    values.iter().for_each(|value| _ = produce(kafka, 0, value));
    let folder = cluster.home().join("backups");
    ok(cluster, 0, &format!("backup {}", folder.display()));
    ok(cluster, 0, "topic delete t");
    ok(cluster, 0, &format!("restore {} --only topic/t", folder.display()));
    let check = |values: &[String], count: usize| {
        let read = ok(cluster, 0, &format!("topic read t --last {count}"));
        let expected = &values[values.len().saturating_sub(count)..];
        assert!(read.lines().eq(expected), "--last {count} gives {} records", read.lines().count());
    };
    let mut writer = Writer::new(kafka, "id");
    assert_eq!(send(&writer, kafka, 0, "committed"), Code::NONE);
    check(&values, 1);
    assert_eq!(writer.end(kafka, true), Code::NONE);
    values.push("committed".into());
    assert_eq!(send(&writer, kafka, 0, "aborted"), Code::NONE);
    assert_eq!(writer.end(kafka, false), Code::NONE);
    [0, 1, 2, 5, 100].into_iter().for_each(|count| check(&values, count));
}

/// KafkaJS advances only by the records that it gets.
#[test]
fn the_smallest_fetch_before_a_gap_returns_a_record_whose_offset_is_exact_in_javascript() {
    let cluster = &start(1);
    let kafka = &mut client(cluster, &[0]);
    kafka.create_topic("t", 1, &[]);
    produce(kafka, 0, "saved");
    let folder = cluster.home().join("backups");
    ok(cluster, 0, &format!("backup {}", folder.display()));
    ok(cluster, 0, "topic delete t");
    ok(cluster, 0, &format!("restore {} --only topic/t", folder.display()));
    let offset = produce(kafka, 0, "new");
    assert!((AFTER_LOSS..1 << 53).contains(&offset), "{offset}");
    let mut request = fetching("t", 0, 1);
    request.max_bytes = 1;
    let records = open(&kafka.call(12, &request).topics[0].partitions[0].records.0.concat());
    assert_eq!(Vec::from_iter(records.iter().map(|it| it.offset)), [offset]);
    assert_eq!(shown(cluster, 0, "topic list")["topics"][0]["records"], 2);
}

#[test]
fn a_consumer_that_was_ahead_of_a_copy_skips_nothing_once_the_source_is_given_up() {
    let [source, target] = &[start(1), start(1)];
    let [there, here] = &mut [source, target].map(|cluster| client(cluster, &[0]));
    there.create_topic("t", 1, &[]);
    produce(there, 0, "copied");
    ok(target, 0, &format!("topic follow --from {} --once", source.kafka_server(0)));
    let seen = produce(there, 0, "lost");
    ok(target, 0, "topic unfollow t");
    let offset = produce(here, 0, "new");
    assert_eq!(fetch(here, 0, seen + 1), Ok(vec![offset]));
}

#[test]
fn a_recovery_that_forgets_a_transaction_fences_its_producer() {
    let mut cluster = start(1);
    let kafka = &mut client(&cluster, &[0]);
    kafka.create_topic("t", 2, &[]);
    let mut writer = Writer::new(kafka, "id");
    let [own, copy] = [cluster.data_dir(0), cluster.home().join("copy")];
    cluster.kill(0);
    assert!(Command::new("cp").arg("-a").args([&own, &copy]).status().expect("cp").success());
    cluster.launch(0);
    cluster.await_ready(0);
    assert_eq!(send(&writer, kafka, 0, "lost"), Code::NONE);
    cluster.kill(0);
    fs::remove_dir_all(&own).and_then(|()| fs::rename(&copy, &own)).expect("replaced");
    cluster.launch_with(0, &["--force-new-cluster"]);
    cluster.await_ready(0);

    assert_eq!(send(&writer, kafka, 1, "half"), Code::INVALID_PRODUCER_EPOCH);
    assert_eq!(writer.end(kafka, true), Code::PRODUCER_FENCED);
    // A record makes sure that the shard has dated its loss.
    produce(kafka, 0, "plain");
    let mut next = Writer::new(kafka, "id");
    assert_ne!(next.producer_id, writer.producer_id);
    assert_eq!((send(&next, kafka, 0, "whole"), next.end(kafka, true)), (Code::NONE, Code::NONE));
    assert_eq!(ok(&cluster, 0, "topic read t"), "plain\nwhole\n");
}

mod long {
    use super::*;

    #[test]
    fn the_reset_of_a_lost_shard_skips_its_offsets_and_aborts_its_transactions() {
        let mut cluster = start(3);
        cluster.retry(&[0], &["replicas", "1", "--force"], TIMEOUT);
        fill(&cluster);
        let [lost, kept] =
            [1, 0].map(|count| *with_replicas(&cluster, &[2], count).first().expect("a partition"));
        let shard = shown(&cluster, 0, "topic show t")["partitions"][kept as usize]["shard"].clone();
        let id =
            (0..1_000).map(|it| format!("id-{it}")).find(|id| shard == shard_of_group(id)).expect("an id");
        let [lost, kept] = [lost, kept].map(|it| it as i32);
        let kafka = &mut client(&cluster, &[0]);
        let mut writer = Writer::new(kafka, id.leak());
        assert_eq!([lost, kept].map(|partition| send(&writer, kafka, partition, "half")), [Code::NONE; 2]);

        cluster.kill(2);
        cluster.await_write(&[0]);
        let cluster = &cluster;
        cluster.retry(&[0], &["recover", "m2", "--apply"], TIMEOUT);
        wait_until!(
            shown(cluster, 0, "topic reset-lost")["topics"][0]["name"] == "t",
            TIMEOUT,
            "none is lost"
        );
        cluster.retry(&[0], &["topic", "reset-lost", "--apply"], TIMEOUT);
        wait_until!(silent(cluster, 0).is_some_and(|it| it.is_empty()), TIMEOUT, "a shard is silent");

        assert_eq!(writer.end(kafka, true), Code::PRODUCER_FENCED);
        assert_eq!(ok(cluster, 0, &format!("topic read t --partition {kept}")), format!("{kept}\n"));
        assert_eq!(fetch(kafka, lost, 2), Ok(Vec::new()));
        let offset = produce(kafka, lost, "new");
        assert_eq!(fetch(kafka, lost, 2), Ok(vec![offset]));
        kafka.create_topic("later", 12, &[]);
        (0..12).for_each(|index| assert_eq!(kafka.produce("later", index, batch(&["v"], 0, None)), Ok(0)));
    }
}
