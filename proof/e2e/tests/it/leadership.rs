//! Tests of leader changes, with real processes. They cover graceful stops, and lease-based reads on a leader
//! that was suspended.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use quorate_api::proto::etcdserverpb as pb;
use quorate_harness::{Cluster, TIMEOUT, raw, wait_until};
use rustix::process::Signal;

use crate::common::{setup, start};

quorate_harness::under_each_protocol!(
    async a_leader_that_was_stopped_answers_no_read_by_a_lease_that_has_ended,
    a_leader_that_ends_hands_over_and_tells_its_clients,
    a_stopping_member_does_not_regain_the_leadership_by_its_priority
);

const ALL: [usize; 3] = [0, 1, 2];

fn put(value: &str) -> pb::PutRequest {
    raw::put("k", value)
}

fn range() -> pb::RangeRequest {
    raw::range("k", "")
}

/// Waits until every thread of a process is stopped.
pub fn stopped(process: u32) {
    let begun = std::time::Instant::now();
    let state = |path: std::path::PathBuf| {
        let text = std::fs::read_to_string(path.join("stat")).unwrap_or_default();
        text.rsplit(") ").next().is_some_and(|rest| rest.starts_with('T'))
    };
    let threads = || std::fs::read_dir(format!("/proc/{process}/task")).expect("a process").flatten();
    while !threads().all(|thread| state(thread.path())) {
        assert!(begun.elapsed() < TIMEOUT, "it does not stop");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// A leader is suspended until its read lease has expired. When it resumes, it must notice the expiry before
/// it answers the reads that arrived meanwhile.
async fn a_leader_that_was_stopped_answers_no_read_by_a_lease_that_has_ended(protocol: &str) {
    let cluster = Cluster::start(setup(3).protocol(protocol).flag("--read-lease-drift-percent=5"));
    for round in 0..3 {
        let old = cluster.leader().await;
        let others: Vec<usize> = ALL.into_iter().filter(|&at| at != old).collect();
        let clients: Vec<raw::Raw> = (0..8).map(|_| cluster.raw(old)).collect();
        clients[0].call(put("before")).await.expect("put");
        for client in &clients {
            client.call(range()).await.expect("a read, and a connection");
        }
        cluster.member(old).signal(Signal::STOP);
        // Wait until all threads are stopped. One thread handles the signal for the whole process, and until
        // it has done so, the others may still answer.
        stopped(cluster.member(old).id());
        let reads: Vec<_> = clients.into_iter().map(|client| tokio::spawn(client.call(range()))).collect();
        let new = cluster.leader_among(&others).await;
        cluster.raw(new).call(put("after")).await.expect("put");
        cluster.member(old).signal(Signal::CONT);
        for read in reads {
            if let Ok(answer) = read.await.expect("no panic") {
                let kvs = answer.kvs;
                assert_eq!(kvs[0].value, "after", "round {round}: a read by a lease that had ended");
            }
        }
    }
}

async fn a_leader_that_ends_hands_over_and_tells_its_clients(protocol: &str) {
    let mut cluster = Cluster::start(setup(3).protocol(protocol));
    let first = cluster.leader().await;
    cluster.stop(first);
    let said = cluster.log(first);
    let handed = said.find("transferring the leadership").expect("it says so");
    assert!(said[handed..].contains("role=Follower"), "it waits until another leads: {said}");
    let others: Vec<usize> = ALL.into_iter().filter(|&at| at != first).collect();
    let second = cluster.leader_among(&others).await;
    let follower = if others[0] == second { others[1] } else { others[0] };
    cluster.kill(follower);
    // Without a majority this put waits until the member stops.
    let client = cluster.raw(second);
    let waiting = tokio::spawn(client.call(put("never")));
    let labels = r#"grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary""#;
    cluster.shows(second, &format!("grpc_server_msg_received_total{{{labels}}} 1"));
    cluster.stop(second);
    let error = waiting.await.expect("no panic").expect_err("there is no majority");
    assert_eq!(error.message(), "etcdserver: server stopped", "{error:?}");
    let has_warned = || cluster.log(second).contains("requests have not finished");
    quorate_harness::wait_until!(has_warned(), TIMEOUT, "the failed request is not logged");
}

/// If a request was forwarded to a leader that is then lost, it fails as soon as another member leads. The
/// client does not have to wait for the request timeout.
#[tokio::test(flavor = "multi_thread")]
async fn what_was_left_to_a_leader_that_is_gone_is_answered_soon() {
    let cluster = start(3);
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let client = cluster.raw(follower);
    client.call(put("before")).await.expect("put");
    cluster.member(leader).signal(Signal::STOP);
    stopped(cluster.member(leader).id());
    let error = client.call(put("lost")).await.expect_err("nobody hears it");
    assert_eq!(error.message(), "etcdserver: request timed out, possibly due to previous leader failure");
    // An ordinary request timeout has the same text, so check in the log that the cause was
    // the change of leader.
    let is_lost = || cluster.log(follower).contains("sent to a former leader");
    quorate_harness::wait_until!(is_lost(), TIMEOUT, "the request has timed out");
    client.call(put("after")).await.expect("put");
    cluster.member(leader).signal(Signal::CONT);
}

/// Sends SIGTERM to a member, and waits until it transfers its leaderships. The returned connection has an
/// unfinished request, for which the member then waits three seconds.
fn begin_slow_stop(cluster: &mut Cluster, at: usize) -> TcpStream {
    let mut client = TcpStream::connect(("127.0.0.1", cluster.client_port(at))).expect("a connection");
    let head = "POST /v3/kv/put HTTP/1.1\r\nHost: m0\r\nContent-Length: 9\r\nExpect: 100-continue\r\n\r\n";
    client.write_all(head.as_bytes()).expect("the head is sent");
    client.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let mut status = [0; 12];
    client.read_exact(&mut status).expect("the member asks for the body");
    assert_eq!(&status, b"HTTP/1.1 100");
    cluster.member(at).signal(Signal::TERM);
    cluster.member_mut(at).says("transferring the leadership");
    client
}

#[test]
fn the_balancer_returns_leaderships_to_a_stopping_member_only_after_its_restart() {
    const GROUPS: usize = 9;
    let mut cluster = start(3);
    (0..GROUPS).for_each(|number| _ = cluster.ok(0, &["keyspace", "create", &format!("k{number}")]));
    cluster.shows(0, &format!("quorate_replicas_quiescent {GROUPS}"));
    let returned = |cluster: &Cluster| {
        [1, 2].map(|at| cluster.log(at).matches("the leadership goes to member m0").count())
    };
    let _client = begin_slow_stop(&mut cluster, 0);
    let before = returned(&cluster);
    // Create keyspaces, because each change of the directory makes the members' leadership balancers run.
    (0..3).for_each(|number| _ = cluster.ok(1, &["keyspace", "create", &format!("late{number}")]));
    cluster.member_mut(0).ends_with(0, &["requests have not finished"]);
    assert_eq!(returned(&cluster), before);
    cluster.restart(0);
    wait_until!(returned(&cluster) != before, TIMEOUT, "the restarted member gets no leadership back");
}

async fn a_stopping_member_does_not_regain_the_leadership_by_its_priority(protocol: &str) {
    // A leader compares election priorities once per election timeout, so that timeout must be shorter than
    // the time that member 0 takes to shut down.
    let mut cluster = Cluster::prepare(setup(3).protocol(protocol).flag("--election-timeout=2000"));
    cluster.launch_with(0, &["--election-priority=9"]);
    cluster.start_all();
    wait_until!(cluster.leader().await == 0, TIMEOUT, "the priority has no effect");
    let _client = begin_slow_stop(&mut cluster, 0);
    cluster.member_mut(0).ends_with(0, &["requests have not finished"]);
    let log = cluster.log(0);
    let (_, while_stopping) = log.split_once("transferring the leadership").expect("it was awaited");
    let (_, after_transfer) = while_stopping.split_once("role=Follower").expect("the member steps down");
    assert!(!after_transfer.contains("role=Leader"), "{while_stopping}");
}

mod long {
    use super::*;

    #[test]
    fn a_stopping_member_does_not_hand_over_to_another_stopping_member() {
        // A member leads at most three of this many keyspaces, so each of the five members leads at least
        // one.
        const GROUPS: usize = 13;
        let mut cluster = start(5);
        (0..GROUPS).for_each(|number| {
            _ = cluster.ok(0, &["keyspace", "create", &format!("k{number}"), "--replicas=5"])
        });
        cluster.shows(0, &format!("quorate_replicas_quiescent {GROUPS}"));
        // Among peers with equally long logs, a leader transfers its leadership to the one with the highest
        // id.
        let preferred = (0..5).max_by_key(|at| format!("{:0>16}", cluster.id(*at, 0))).expect("five members");
        let _client = begin_slow_stop(&mut cluster, preferred);
        let second = (preferred + 1) % 5;
        cluster.stop(second);
        let log = cluster.log(second);
        assert!(log.contains("transferring the leadership"), "{log}");
        assert!(!log.contains(&format!("transferring the leadership to member m{preferred}")), "{log}");
    }

    /// If a group has been idle since its election, it becomes quiescent just after the leader's quorum check
    /// has marked all followers as inactive. The leader must still transfer its leadership when it stops.
    #[test]
    fn a_member_that_ends_hands_over_its_quiescent_groups() {
        const GROUPS: usize = 24;
        let mut cluster = start(3);
        (0..GROUPS).for_each(|number| _ = cluster.ok(0, &["keyspace", "create", &format!("k{number}")]));
        cluster.shows(0, &format!("quorate_replicas_quiescent {GROUPS}"));
        let change = |number: &usize| format!("role or leader changed group=\"keyspace k{number}\"");
        let before = cluster.log(0);
        let last_change = |number: &usize| before.lines().rfind(|line| line.contains(&change(number)));
        let leads = |number: &usize| last_change(number).is_some_and(|line| line.contains("role=Leader"));
        let mut led = Vec::from_iter((0..GROUPS).filter(leads));
        assert!(!led.is_empty(), "the member leads no keyspace");
        cluster.stop(0);
        let after = cluster.log(0).split_off(before.len());
        led.retain(|number| !after.contains(&change(number)));
        assert!(led.is_empty(), "the member has kept the keyspaces {led:?}");
    }
}
