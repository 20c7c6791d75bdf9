//! Kills members while producers write and a consumer group is active.

use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_harness::{Cluster, TIMEOUT, wait_until};
use quorate_kafka::Code;
use quorate_kafka::messages::{find_coordinator, heartbeat, join_group, offset_commit, sync_group};

use super::client::{Client, LATEST, Producer, commitment};
use super::{blocks, client, member_at, start};

const TOPIC: &str = "orders";
const GROUP: &str = "billing";
const PARTITIONS: i32 = 2;
const ALL: [usize; 3] = [0, 1, 2];

/// In each call of `round`, a partition gets 1.25 MiB, which is more than one segment.
const BATCHES_PER_ROUND: usize = 40;
const RECORDS_PER_BATCH: usize = 8;
const RECORD_BYTES: usize = 4 << 10;

#[test]
fn records_and_groups_survive_kills() {
    let mut cluster = start(3);
    client(&cluster, &ALL).create_topic(TOPIC, PARTITIONS, &[]);
    acknowledged_records_come_once_and_in_order(&mut cluster);
    a_group_outlives_its_coordinator(&mut cluster);
}

fn values(partition: usize, batch: usize) -> Vec<String> {
    let value = |record| format!("{partition}/{batch:05}/{record:05} ") + &"x".repeat(RECORD_BYTES);
    (0..RECORDS_PER_BATCH).map(value).collect()
}

/// Lets each producer send its next `BATCHES_PER_ROUND` batches, and runs `fault` once some of them are
/// acknowledged.
fn round(cluster: &mut Cluster, producers: &mut [Producer], number: usize, fault: impl FnOnce(&mut Cluster)) {
    let acknowledged = &AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for (partition, producer) in producers.iter_mut().enumerate() {
            let mut client = client(cluster, &[partition, partition + 1, (partition + 2) % 3]);
            scope.spawn(move || {
                for batch in number * BATCHES_PER_ROUND..(number + 1) * BATCHES_PER_ROUND {
                    let offset = producer.send(&mut client, &values(partition, batch));
                    assert_eq!(offset as usize, batch * RECORDS_PER_BATCH, "partition {partition}");
                    acknowledged.fetch_add(1, Ordering::SeqCst);
                }
            });
        }
        wait_until!(acknowledged.load(Ordering::SeqCst) >= 4, TIMEOUT, "nothing is acknowledged");
        fault(cluster);
    });
}

fn leader(cluster: &Cluster) -> usize {
    let request = |client: &mut Client| {
        let metadata = client.metadata(TOPIC);
        let id = metadata.topics[0].partitions[0].leader_id;
        metadata.brokers.iter().find(|broker| broker.node_id == id).map(|it| member_at(cluster, it.port))
    };
    let mut client = client(cluster, &ALL);
    let mut found = None;
    wait_until!(found.insert(request(&mut client)).is_some(), TIMEOUT, "the partition has no leader");
    found.flatten().expect("a leader")
}

fn kill_all(cluster: &mut Cluster) {
    ALL.into_iter().for_each(|at| cluster.kill(at));
    cluster.start_all();
}

fn acknowledged_records_come_once_and_in_order(cluster: &mut Cluster) {
    let mut client = client(cluster, &ALL);
    let mut producers = Vec::from_iter((0..PARTITIONS).map(|index| client.producer(TOPIC, index)));
    round(cluster, &mut producers, 0, |_| {});
    let victim = leader(cluster);
    round(cluster, &mut producers, 1, |cluster| cluster.kill(victim));
    cluster.restart(victim);
    wait_until!(blocks(cluster, victim) >= 4, TIMEOUT, "the records are not offloaded");
    round(cluster, &mut producers, 2, kill_all);

    // A producer that has missed the answer to its last batch sends it again after the restart.
    let batches = 3 * BATCHES_PER_ROUND;
    let mut repeater = producers[0].clone();
    let offset = producers[0].send(&mut client, &values(0, batches));
    kill_all(cluster);
    assert_eq!(repeater.send(&mut client, &values(0, batches)), offset);
    assert_eq!(client.offset(TOPIC, 0, LATEST), Ok(offset + RECORDS_PER_BATCH as i64));

    for (partition, count) in [(0, batches + 1), (1, batches)] {
        let sent = Vec::from_iter((0..count).flat_map(|batch| values(partition, batch)));
        for at in ALL {
            let read = super::client(cluster, &[at]).values(TOPIC, partition as i32);
            assert!(read == sent, "m{at} has {} records of {} in {partition}", read.len(), sent.len());
        }
    }
}

/// Joins the consumer group as its only consumer, and assigns it a share. Returns its id and the generation.
///
/// A member is stored only with its assignment. If the coordinator moves before that, as it may after a
/// restart, the result is `None`, and a consumer joins again.
fn join(client: &mut Client) -> Option<(String, i32)> {
    let mut request = join_group::Request {
        group: GROUP.into(),
        session_timeout_ms: 600_000,
        rebalance_timeout_ms: 10_000,
        protocol_type: "consumer".into(),
        protocols: vec![join_group::RequestProtocol { name: "range".into(), metadata: "wishes".into() }],
        ..Default::default()
    };
    let refusal = client.retry(9, &request, |it| it.error);
    assert_eq!(refusal.error, Code::MEMBER_ID_REQUIRED);
    request.member_id = refusal.member_id;
    let joined = client.retry(9, &request, |it| it.error);
    if joined.error == Code::UNKNOWN_MEMBER_ID {
        return None;
    }
    assert_eq!((joined.error, &joined.leader), (Code::NONE, &request.member_id));
    let share = sync_group::RequestAssignment { member_id: request.member_id, assignment: "share".into() };
    let synced = sync(client, &joined.member_id, joined.generation, vec![share]);
    if synced.error == Code::UNKNOWN_MEMBER_ID {
        return None;
    }
    assert_eq!(synced.assignment, "share");
    Some((joined.member_id, joined.generation))
}

fn sync(
    client: &mut Client,
    member_id: &str,
    generation: i32,
    assignments: Vec<sync_group::RequestAssignment>,
) -> sync_group::Response {
    let request = sync_group::Request {
        group: GROUP.into(),
        generation,
        member_id: member_id.into(),
        assignments,
        ..Default::default()
    };
    client.retry(3, &request, |it| it.error)
}

fn coordinator(cluster: &Cluster) -> usize {
    let request = find_coordinator::Request { key: GROUP.into(), ..Default::default() };
    member_at(cluster, client(cluster, &ALL).retry(3, &request, |it| it.error).port)
}

fn a_group_outlives_its_coordinator(cluster: &mut Cluster) {
    let mut client = client(cluster, &ALL);
    let (member_id, generation) = (0..5).find_map(|_| join(&mut client)).expect("the consumer joins");
    let commit = |generation, offset| offset_commit::Request {
        generation,
        member_id: member_id.clone(),
        ..commitment(GROUP, TOPIC, 0, offset)
    };
    assert_eq!(client.send_commit(&commit(generation, 17)), Code::NONE);

    cluster.kill(coordinator(cluster));
    let beat = heartbeat::Request {
        group: GROUP.into(),
        generation,
        member_id: member_id.clone(),
        instance_id: None,
    };
    assert_eq!(client.retry(4, &beat, |it| it.error).error, Code::NONE);
    assert_eq!(sync(&mut client, &member_id, generation, Vec::new()).assignment, "share");
    assert_eq!(client.send_commit(&commit(generation + 1, 18)), Code::ILLEGAL_GENERATION);
    assert_eq!(client.committed(GROUP, TOPIC, 0), 17);
    assert_eq!(client.send_commit(&commit(generation, 19)), Code::NONE);
    assert_eq!(client.committed(GROUP, TOPIC, 0), 19);
}
