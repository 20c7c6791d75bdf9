//! Tests `quorate topic`, and how cluster-wide commands report and handle shards.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::process::Output;

use quorate_harness::{Cluster, TIMEOUT, process, wait_until};
use quorate_kafka::Code;
use quorate_streams::shard_of_group;
use serde_json::{Value, json};

use super::{AFTER_LOSS, blocks, client, start};
use crate::common::quorate;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn run(cluster: &Cluster, at: usize, line: &str) -> Output {
    cluster.run(&[at], &words(&format!("{line} --command-timeout=30s")))
}

pub(super) fn ok(cluster: &Cluster, at: usize, line: &str) -> String {
    let output = run(cluster, at, line);
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}

pub(super) fn said(cluster: &Cluster, at: usize, line: &str) -> String {
    String::from_utf8_lossy(&run(cluster, at, line).stderr).into()
}

pub(super) fn assert_refused(cluster: &Cluster, at: usize, line: &str, why: &str) {
    let output = run(cluster, at, line);
    assert!(
        !output.status.success() && String::from_utf8_lossy(&output.stderr).contains(why),
        "{line}: {output:?}"
    );
}

/// Returns a command's output as JSON, whatever its exit code.
pub(super) fn shown(cluster: &Cluster, at: usize, line: &str) -> Value {
    serde_json::from_slice(&run(cluster, at, &format!("{line} -w json")).stdout).unwrap_or_default()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn pipe(cluster: &Cluster, line: &str, input: &str) {
    let path = cluster.home().join("input");
    fs::write(&path, input).expect("written");
    let mut command = quorate();
    command.args(words(line)).args(["--endpoints", &cluster.endpoint(0), "--command-timeout=30s"]);
    let output = process::output(command.stdin(File::open(path).expect("opened")));
    assert!(output.status.success(), "{line}: {output:?}");
}

/// Returns the partitions of the topic `t` whose shards do not answer.
pub(super) fn silent(cluster: &Cluster, at: usize) -> Option<BTreeSet<u64>> {
    let topic = shown(cluster, at, "topic show t");
    let silent = topic["partitions"].as_array()?.iter().filter(|partition| partition["answers"] == false);
    silent.map(|partition| partition["partition"].as_u64()).collect()
}

/// Creates the topic `t` with a partition in each shard. Each partition gets its own number as a record.
pub(super) fn fill(cluster: &Cluster) {
    ok(cluster, 0, "topic create t --partitions 12");
    wait_until!(silent(cluster, 0) == Some(BTreeSet::new()), TIMEOUT, "some shard does not answer");
    (0..12).for_each(|number| _ = ok(cluster, 0, &format!("topic write t --partition {number} {number}")));
}

/// Returns the partitions of `t` that have exactly `count` replicas on these members.
pub(super) fn with_replicas(cluster: &Cluster, members: &[usize], count: usize) -> BTreeSet<u64> {
    let ids = Vec::from_iter(members.iter().map(|at| u64::from_str_radix(&cluster.id(*at, 0), 16).ok()));
    let topic = shown(cluster, 0, "topic show t");
    let is_wanted =
        |it: &&Value| items(&it["replicas"]).filter(|id| ids.contains(&id.as_u64())).count() == count;
    items(&topic["partitions"]).filter(is_wanted).filter_map(|it| it["partition"].as_u64()).collect()
}

#[test]
fn topics_are_administered_from_the_command_line() {
    let cluster = &start(1);
    assert_eq!(shown(cluster, 0, "topic list"), json!({ "topics": [] }));
    assert_eq!(shown(cluster, 0, "topic groups")["groups"], json!([]));
    assert_refused(cluster, 0, "topic read t", "topic t does not exist");
    assert_refused(cluster, 0, "topic create a/b", "only ASCII letters");
    assert_refused(cluster, 0, "topic create t --config retention.ms=soon", "retention.ms must be");
    assert_refused(cluster, 0, "topic create t --partitions 20001", "at most 20,000");
    ok(cluster, 0, "topic reset-lost --apply");
    ok(cluster, 0, "files lost");
    assert_refused(cluster, 0, "topic groups --delete g", "does not exist");
    assert!(!ok(cluster, 0, "status --groups").contains("shard"), "nothing has needed the shards yet");

    ok(cluster, 0, "topic create t --partitions 2 --config max.message.bytes=300");
    assert_refused(cluster, 0, "topic create t", "exists already");
    assert_refused(cluster, 0, "topic set t --partitions 1 --config retention.ms=1", "can only grow");
    assert_eq!(shown(cluster, 0, "topic show t")["settings"], json!({ "max.message.bytes": "300" }));
    check_records(cluster);
    check_rewind(cluster);
    ok(cluster, 0, "topic set t --partitions 3 --config cleanup.policy=compact --reset max.message.bytes");
    assert_eq!(shown(cluster, 0, "topic show t")["settings"], json!({ "cleanup.policy": "compact" }));
    assert_refused(cluster, 0, "topic trim t --all", "cleanup.policy");
    assert_refused(cluster, 0, "topic write t --partition 2 x", "only records with keys");
    check_rights(cluster);
}

fn check_records(cluster: &Cluster) {
    let numbers: String = (0..20).map(|number| format!("{number}\n")).collect();
    pipe(cluster, "topic write t --partition 1", &numbers);
    assert_eq!(ok(cluster, 0, "topic read t"), numbers);
    assert_eq!(ok(cluster, 0, "topic read t --from 4 --limit 2"), "4\n5\n");
    assert_eq!(ok(cluster, 0, "topic read t --last 1"), "19\n");
    assert_refused(cluster, 0, &format!("topic write t {}", "x".repeat(300)), "max.message.bytes allows 300");
    assert_refused(cluster, 0, "topic write t --partition 2 x", "no partition 2");
    assert_refused(cluster, 0, "topic write t --key-separator : x", "lacks the key separator");

    std::thread::scope(|scope| {
        let follower = scope.spawn(|| shown(cluster, 0, "topic read t --partition 0 --follow --limit 1"));
        // Keys are hashed as in Kafka's Java client. The hash of `foobar` is even, which selects partition 0.
        ok(cluster, 0, "topic write t --key-separator : --header h=v foobar:a:b");
        let record = follower.join().expect("it ends");
        let fields = ["offset", "key", "value", "headers"].map(|name| record[name].clone());
        assert_eq!(json!(fields), json!([0, "Zm9vYmFy", "YTpi", [{ "name": "h", "value": "dg==" }]]));
    });
    let mut kafka = client(cluster, &[0]);
    assert_eq!(kafka.values("t", 0), ["a:b"]);

    assert_eq!(kafka.commit("g", "t", 1, 5), Code::NONE);
    assert_eq!(ok(cluster, 0, "topic groups -w simple"), "g, Empty, 0, 15, t\n");
    assert_refused(cluster, 0, "topic trim t --before 8", "add --partition");
    assert_refused(cluster, 0, "topic trim t --partition 1 --before 21", "no such offset");
    assert_eq!(ok(cluster, 0, "topic trim t --partition 1 --before 8 -w simple"), "1, 8\n");
    assert_eq!(ok(cluster, 0, "topic read t --partition 1 --limit 1"), "8\n");
    assert_eq!(ok(cluster, 0, "topic groups t --offsets -w simple"), "g, t, 1, 5, 20, 12\n");
    assert_eq!(shown(cluster, 0, "topic list")["topics"][0]["records"], 13);
}

/// The partitions of `t` end at 1 and 20. The test commits offsets past these ends, to imitate the state
/// after a recovery.
fn check_rewind(cluster: &Cluster) {
    let mut kafka = client(cluster, &[0]);
    for (group, index, offset) in [("g", 0, 4), ("h", 0, 1), ("h", 1, 21)] {
        assert_eq!(kafka.commit(group, "t", index, offset), Code::NONE);
    }
    let mut committed = || ["g", "h"].map(|group| [0, 1].map(|index| kafka.committed(group, "t", index)));
    assert_eq!(run(cluster, 0, "topic groups").status.code(), Some(1));
    assert_refused(cluster, 0, "topic groups", "group g has committed offset 4 in partition 0 of topic t");
    assert_refused(cluster, 0, "topic groups t --offsets", "2 offsets past the end");
    let plan = "g, t, 0, 4, 1\nh, t, 1, 21, 20\n";
    assert_eq!(ok(cluster, 0, "topic rewind -w simple"), plan);
    assert_eq!(committed(), [[4, 5], [1, 21]]);
    assert_eq!(ok(cluster, 0, "topic rewind --apply -w simple"), plan);
    assert_eq!(committed(), [[1, 5], [1, 20]]);
    assert_eq!(shown(cluster, 0, "topic rewind")["offsets"], json!([]));
    ok(cluster, 0, "topic groups");
}

fn check_rights(cluster: &Cluster) {
    let setup = ["topic create other", "user add root:r", "user add ann:a", "role add reader"];
    let grants = ["role grant-acl reader read topic/t", "user grant-role ann reader", "auth enable"];
    setup.into_iter().chain(grants).for_each(|line| _ = ok(cluster, 0, line));
    assert_refused(cluster, 0, "topic list", "user name is empty");
    let listed = shown(cluster, 0, "topic list --user ann:a");
    assert_eq!(Vec::from_iter(items(&listed["topics"]).map(|topic| &topic["name"])), ["t"]);
    assert_eq!(shown(cluster, 0, "topic groups --user ann:a")["groups"], json!([]));
    assert_eq!(ok(cluster, 0, "topic read t --limit 1 --user ann:a"), "a:b\n");
    for line in [
        "write t --record-key k v",
        "create u",
        "show other",
        "set t --partitions 4",
        "trim t --all",
        "delete t",
        "reset-lost",
        "rewind",
        "groups --delete g",
        "groups t --reset g --to end",
    ] {
        assert_refused(cluster, 0, &format!("topic {line} --user ann:a"), "permission denied");
    }
    assert_refused(cluster, 0, "keyspace in-doubt --user ann:a", "permission denied");
    ok(cluster, 0, "topic delete t --user root:r");
    assert_refused(cluster, 0, "topic show t --user root:r", "does not exist");
}

/// Checks a rebuilt partition that may have lost records. A consumer that had read those records is past the
/// surviving ones (here, at offset 1,000). It must still get the next record that is produced.
fn check_skipped_offsets(cluster: &Cluster, at: usize, partition: u64) {
    let mut kafka = client(cluster, &[at]);
    assert_eq!(kafka.fetch("t", partition as i32, 1_000).map(|(records, _)| records), Ok(Vec::new()));
    let offset = kafka.producer("t", partition as i32).send(&mut kafka, &["new"]);
    assert!(offset > AFTER_LOSS);
    let (records, _) = kafka.fetch("t", partition as i32, 1_000).expect("records");
    assert_eq!(Vec::from_iter(records.iter().map(|record| record.offset)), [offset]);
}

/// Picks a consumer group that is in the same shard as `partition`, and commits offset 1 for that group in
/// all partitions of `t`. Returns the group's name.
fn commit_everywhere(cluster: &Cluster, partition: u64) -> String {
    let shard = &shown(cluster, 0, "topic show t")["partitions"][partition as usize]["shard"];
    let mut names = (0..1_000).map(|number| format!("group-{number}"));
    let group = names.find(|name| *shard == shard_of_group(name)).expect("a name");
    let mut kafka = client(cluster, &[0]);
    (0..12).for_each(|index| assert_eq!(kafka.commit(&group, "t", index, 1), Code::NONE));
    group
}

mod long {
    use super::*;

    #[test]
    fn shards_without_a_replica_are_given_up_and_lost_records_are_named() {
        let mut cluster = start(2);
        cluster.retry(&[0], &words("replicas 1 --force"), TIMEOUT);
        fill(&cluster);
        let kept = with_replicas(&cluster, &[0], 1);
        let lost = with_replicas(&cluster, &[0], 0);
        let group = commit_everywhere(&cluster, *kept.first().expect("a partition"));
        // Write one segment to each partition in `kept`. The segment's volume may be on either member.
        let large = format!("{}\n", "x".repeat(200_000)).repeat(6);
        kept.iter().for_each(|number| pipe(&cluster, &format!("topic write t --partition {number}"), &large));
        wait_until!(blocks(&cluster, 0) + blocks(&cluster, 1) >= kept.len() as u64, TIMEOUT, "no offload");
        cluster.kill(1);
        cluster.kill(0);
        cluster.launch_with(0, &["--force-new-cluster"]);
        cluster.member_mut(0).ends_with(1, &["nothing has changed", "6 shards of topics"]);
        cluster.bury(0);
        cluster.launch_with(0, &["--force-new-cluster", "--surviving-members=m0"]);
        cluster.await_ready(0);

        let cluster = &cluster;
        wait_until!(said(cluster, 0, "status").contains("quorate topic reset-lost"), TIMEOUT, "no advice");
        let silent_groups = || shown(cluster, 0, "files status")["members"][0]["silent_buckets"].to_string();
        wait_until!(silent_groups().contains("shard/"), TIMEOUT, "{}", silent_groups());
        let plan = shown(cluster, 0, "topic reset-lost");
        assert_eq!(plan["topics"], json!([{ "name": "t", "partitions": lost }]));
        assert_eq!(shown(cluster, 0, "topic reset-lost --apply")["shards"], plan["shards"]);
        assert_eq!(shown(cluster, 0, "topic reset-lost")["shards"], json!([]));
        wait_until!(silent(cluster, 0) == Some(BTreeSet::new()), TIMEOUT, "{:?}", silent(cluster, 0));
        wait_until!(silent_groups() == "[]", TIMEOUT, "{}", silent_groups());
        let mut kafka = client(cluster, &[0]);
        for index in 0..12 {
            assert_eq!(
                kafka.committed(&group, "t", index),
                i64::from(kept.contains(&(index as u64))),
                "{index}"
            );
        }
        let emptied = lost.first().expect("a partition");
        ok(cluster, 0, &format!("topic write t --partition {emptied} new"));
        let record = shown(cluster, 0, &format!("topic read t --partition {emptied}"));
        assert!(record["offset"].as_i64() > Some(AFTER_LOSS), "{record}");

        let losses = shown(cluster, 0, "files lost");
        assert_eq!(losses["failures"], json!([]));
        for &number in &kept {
            let read = format!("topic read t --partition {number} --limit 1");
            let Some(range) = items(&losses["records"]).find(|range| range["partition"] == number) else {
                assert_eq!(ok(cluster, 0, &read), format!("{number}\n"));
                continue;
            };
            assert_eq!(
                json!([range["topic"], range["start_offset"], range["end_offset"]]),
                json!(["t", 0, 6])
            );
            assert_refused(cluster, 0, &read, "no member that answers has the records");
            assert_eq!(ok(cluster, 0, &format!("{read} --from 6")).len(), 200_001);
        }
        check_skipped_offsets(cluster, 0, *kept.first().expect("a partition"));
    }

    #[test]
    fn topics_are_recovered_after_two_of_five_members_are_lost() {
        let mut cluster = start(5);
        fill(&cluster);
        // `silent` makes linearizable reads, which ensure that the member's replicas have caught up.
        for at in 0..5 {
            wait_until!(silent(&cluster, at) == Some(BTreeSet::new()), TIMEOUT, "m{at} lags");
        }
        // Find a second member that shares some shards with member 0.
        let with_both = |other: usize| Some((other, with_replicas(&cluster, &[0, other], 2)));
        let (other, stopped) = (1..5).filter_map(with_both).find(|(_, it)| !it.is_empty()).expect("a pair");
        let left = if other == 1 { 2 } else { 1 };
        cluster.kill(0);
        cluster.kill(other);
        cluster.await_write(&[left]);
        let cluster = &cluster;
        wait_until!(silent(cluster, left).as_ref() == Some(&stopped), TIMEOUT, "{:?}", silent(cluster, left));
        let count = format!("{} shard{} of topics", stopped.len(), if stopped.len() == 1 { "" } else { "s" });
        let status = || said(cluster, left, "status");
        wait_until!(status().contains(&format!("is left: {count}")), TIMEOUT, "{}", status());
        assert!(status().contains("consumer groups in these shards do not serve"), "{}", status());
        let removal = || said(cluster, left, "member remove m0");
        wait_until!(removal().contains(&count), TIMEOUT, "{}", removal());
        assert_eq!(shown(cluster, left, "topic reset-lost --apply --force")["shards"], json!([]));

        let plan = cluster.retry(&[left], &words(&format!("recover m0 m{other} --apply")), TIMEOUT);
        let rebuilt =
            plan.lines().filter(|line| line.starts_with("Continues") && line.ends_with(" of topics"));
        assert!(rebuilt.count() == stopped.len() && plan.contains("much higher offsets"), "{plan}");
        let numbers: String = (0..12).map(|number| format!("{number}\n")).collect();
        assert_eq!(cluster.retry(&[left], &words("topic read t"), TIMEOUT), numbers);
        check_skipped_offsets(cluster, left, *stopped.first().expect("a partition"));
    }
}
