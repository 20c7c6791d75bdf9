//! Tests the choice of the consensus protocol and of the quorum sizes, with real processes. Once a cluster or
//! a data directory exists, its protocol and quorums are fixed. A member with incompatible settings is
//! refused, with an explanation.

use std::time::{Duration, Instant};

use crate::common::{refused, setup};
use quorate_harness::cluster::shows;
use quorate_harness::{Cluster, raw};

/// Puts a key at one member, which must acknowledge it.
async fn put(cluster: &Cluster, at: usize, key: &str) {
    cluster.raw(at).call(raw::put(key, "x")).await.unwrap_or_else(|error| panic!("{key}: {error:?}"));
}

/// Puts a key at one member, with a short timeout. Returns true if the put was acknowledged.
async fn puts(cluster: &Cluster, at: usize, key: &str) -> bool {
    let client = cluster.raw(at);
    let put = tokio::time::timeout(Duration::from_secs(2), client.call(raw::put(key, "x"))).await;
    matches!(put, Ok(Ok(_)))
}

/// An example from Howard's Flexible Paxos: five voters, a write quorum of two, and an election
/// quorum of four. Writes survive three failures as long as the leader is up. Electing another leader
/// needs four voters.
#[tokio::test(flavor = "multi_thread")]
async fn two_of_five_accept_and_four_of_five_elect() {
    let all = [0, 1, 2, 3, 4];
    let quorums = setup(5).protocol("paxos").flag("--write-quorum=2").flag("--election-quorum=4");
    // The election timeout is long, so that a stall does not make the leader step down: two members could not
    // elect it again. The waits of five seconds below must still exceed two election timeouts.
    let mut cluster = Cluster::start(quorums.flag("--election-timeout=2000"));
    let leader = cluster.leader().await;
    put(&cluster, leader, "by five").await;
    let others: Vec<usize> = all.into_iter().filter(|&at| at != leader).collect();
    let (helper, failed) = (others[0], &others[1..]);
    failed.iter().for_each(|&at| cluster.kill(at));
    // Continue well past the time after which a leader without a quorum would step down.
    let begun = Instant::now();
    let mut acknowledged = 0;
    while begun.elapsed() < Duration::from_secs(5) {
        put(&cluster, leader, &format!("by two/{acknowledged}")).await;
        acknowledged += 1;
    }
    assert_eq!(cluster.leader_among(&[leader, helper]).await, leader);

    // Kill the leader too, and restart two of the others. These three are a majority, but must not elect a
    // leader: the two missing members might be the only ones that have accepted a write.
    cluster.kill(leader);
    failed[..2].iter().for_each(|&at| cluster.launch_monitored(at));
    tokio::time::sleep(Duration::from_secs(5)).await;
    // A member counts its election timeout in ticks, so a stall delays the timeout. The member may thus still
    // name the old leader. Wait until it reports no leader.
    cluster.shows(helper, "etcd_server_has_leader 0");
    let status = raw::status(&cluster.endpoint(helper)).await;
    assert_eq!(status.map(|status| status.leader), Some(0), "member {helper} knows a leader");
    failed[..2].iter().for_each(|&at| shows(&cluster.spare_url(at), "etcd_server_has_leader 0"));
    for at in [helper, failed[0], failed[1]] {
        assert!(!puts(&cluster, at, "by three").await);
    }
    cluster.launch(failed[2]);
    let now = [helper, failed[0], failed[1], failed[2]];
    let second = cluster.leader_among(&now).await;
    put(&cluster, second, "by four").await;
    cluster.agree_among(&now).await;
    let range = raw::range("by two/", "by two0");
    let answer = cluster.raw(second).call(range).await.expect("a range");
    assert_eq!(answer.kvs.len(), acknowledged, "what two had accepted is there");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_and_a_cluster_keep_their_protocol() {
    let protocols = ["raft", "paxos", "zab"];
    for (own, other) in protocols.into_iter().zip(protocols.into_iter().cycle().skip(1)) {
        let mut cluster = Cluster::found(setup(2).protocol(own), 1);
        let other_flag = format!("--protocol={other}");
        cluster.ok(0, &["put", "kept", own]);
        // Member 1 is started with the other protocol, and tries to found a cluster with member 0. It exits
        // with a message that names the protocol to use.
        cluster.launch_among(1, &[0, 1], &[&other_flag]);
        cluster
            .member_mut(1)
            .ends_with(1, &[&format!("run --protocol {own}, this one was started with --protocol {other}")]);
        cluster.stop(0);
        cluster.launch_among(0, &[0], &[&other_flag]);
        cluster.member_mut(0).ends_with(
            1,
            &[&format!("was written under --protocol {own}"), &format!("start it with --protocol {own}")],
        );
        cluster.launch_among(0, &[0], &[]);
        cluster.await_ready(0);
        assert_eq!(cluster.ok(0, &["get", "kept"]), format!("kept\n{own}\n"));
    }
}

#[test]
fn quorums_that_do_not_intersect_are_refused() {
    let cluster =
        "--initial-cluster=m0=http://localhost:2380,m1=http://b:1,m2=http://c:1,m3=http://d:1,m4=http://e:1";
    for (flags, words) in [
        ("--protocol=raft --write-quorum=2", "does not go with --protocol raft"),
        ("--protocol=zab --write-quorum=2", "found the cluster with --protocol paxos"),
        ("--protocol=paxos --write-quorum=0", "--write-quorum 0 is out of range"),
        ("--protocol=paxos --write-quorum=6", "5 founding voters"),
        ("--protocol=paxos --write-quorum=2 --election-quorum=3", "need not intersect among 5 voters"),
        ("--protocol=paxos --write-quorum=2 --election-quorum=5", "4 of 5 voters elect"),
        ("--protocol=paxos --election-quorum=4", "--election-quorum follows from --write-quorum"),
    ] {
        let line: Vec<&str> = ["serve", "--name=m0", cluster].into_iter().chain(flags.split(' ')).collect();
        let said = refused(&line, 1);
        assert!(said.contains(words), "{flags}: {said}");
    }
    let said = refused(&["dev", "--nodes", "3", "--protocol", "paxos", "--write-quorum", "4"], 1);
    assert!(said.contains("--write-quorum 4 is out of range"), "{said}");
}

/// Members that were configured with different quorums belong to different clusters.
#[test]
fn founders_with_other_quorums_do_not_found_together() {
    let mut cluster = Cluster::prepare(setup(3).flag("--protocol=paxos"));

    [0, 1].iter().for_each(|&at| cluster.launch_with(at, &["--write-quorum=2"]));
    [0, 1].iter().for_each(|&at| cluster.member_mut(at).says("have not answered yet: 1"));
    cluster.launch_with(2, &["--write-quorum=3"]);
    cluster.member_mut(2).ends_with(1, &["was not founded with these flags"]);
    cluster.launch_with(2, &["--write-quorum=2"]);
    cluster.await_ready(2);
}
