//! Tests clusters in which some members have no replica, are drained, are behind, or run an older release.

use quorate_amqp_wire::{Properties, Value};
use quorate_harness::Cluster;

use super::deadlines::declare_with;
use super::{CONNECTION_FORCED, assert_holds, await_count, connect, json, replicas, start};

#[test]
fn every_member_of_five_serves_every_queue() {
    let mut cluster = start(5);
    let mut clients = Vec::from_iter((0..5).map(|at| connect(&cluster, at)));
    let holders = replicas(&cluster);
    assert_eq!(holders.len(), 3);
    for (at, client) in clients.iter_mut().enumerate() {
        let queue = &format!("from-{at}");
        // The sizes range from no body frame to more than a connection's credit.
        let bodies = [0, 1, 1_000, 200_000, 3 << 20, 2].map(|bytes| vec![b'a' + at as u8; bytes]);
        client.declare(queue).expect("a queue");
        for body in &bodies {
            client.publish("", queue, &Properties::default(), body).expect("sent");
        }
        client.await_confirms().expect("confirmed");
        let mut consumer = connect(&cluster, (at + 1) % 5);
        consumer.consume(queue, 0).expect("a consumer");
        for body in &bodies {
            let delivery = consumer.delivery().expect("a delivery");
            assert!(delivery.body == *body && !delivery.is_redelivered, "{queue}: {} bytes", body.len());
            consumer.ack(delivery.tag).expect("sent");
        }
        consumer.close().expect("closed");
        assert_eq!(json(&cluster, at, &format!("queue show {queue}"))["unacknowledged"], 0);
        assert_holds(client, queue, &[]);
    }
    let relays = Vec::from_iter((0..5).filter(|at| !holders.contains(at)));
    the_end_of_a_relay_returns_its_deliveries(&mut cluster, holders[0], [relays[0], relays[1]]);
}

fn the_end_of_a_relay_returns_its_deliveries(cluster: &mut Cluster, holder: usize, relays: [usize; 2]) {
    let mut direct = connect(cluster, holder);
    declare_with(&mut direct, "held", [("x-delivery-limit", Value::I32(0))]);
    ["first", "second"].into_iter().for_each(|body| direct.put("held", body).expect("confirmed"));
    let mut relayed = relays.map(|at| connect(cluster, at));
    relayed.iter_mut().for_each(|client| _ = client.get("held").expect("an answer"));
    cluster.kill(relays[0]);
    await_count(&mut direct, "held", 1);
    cluster.stop(relays[1]);
    assert_holds(&mut direct, "held", &["first*", "second*"]);
    let failure = relayed[1].delivery().expect_err("the connection ends");
    assert_eq!(failure.code(), CONNECTION_FORCED, "{failure}");
}

mod long {
    use quorate_harness::amqp::Amqp;
    use quorate_harness::{Setup, TIMEOUT, wait_until};

    use super::*;
    use crate::common::{program, refused};
    use crate::queues::load::Load;
    use crate::queues::{assert_refused, await_state, fill, leader, others, setup, words};
    use crate::released::{folder, program_of};

    /// Two of the three first replicas are drained, and the third is killed. So only copies remain.
    #[test]
    fn drained_members_pass_their_replicas_on() {
        let mut cluster = start(5);
        fill(&mut connect(&cluster, 0), "kept", &["held", "ready"]);
        let first = replicas(&cluster);
        let mut holder = connect(&cluster, first[0]);
        holder.get("kept").expect("an answer");
        let load = Load::start(&cluster, "work", &first, &[first[1], first[0], first[2]]);
        for at in &first[..2] {
            cluster.ok(first[2], &words(&format!("node drain m{at}")));
            assert!(!replicas(&cluster).contains(at));
            load.await_progress();
        }
        let failure = holder.delivery().expect_err("the connection ends");
        assert_eq!(failure.code(), CONNECTION_FORCED, "{failure}");
        assert_eq!(load.finish().check(), Ok(()));
        await_state(&cluster, first[0], "healthy");
        cluster.kill(first[2]);
        assert_holds(&mut connect(&cluster, first[0]), "kept", &["held*", "ready"]);
    }

    #[test]
    fn a_relayed_connection_ends_when_the_member_that_serves_it_hangs_or_dies() {
        let mut cluster = start(3);
        json(&cluster, 0, "vhost create / --replicas 1");
        let holder = replicas(&cluster)[0];
        let relay = others(holder)[0];
        let mut client = connect(&cluster, relay);
        fill(&mut client, "work", &["held"]);
        assert_holds(&mut client, "work", &["held"]);
        cluster.hang(holder, true);
        assert!(!client.delivery().expect_err("the connection ends").is_timeout());
        cluster.hang(holder, false);

        let mut client = connect(&cluster, relay);
        assert_holds(&mut client, "work", &["held*"]);
        cluster.kill(holder);
        assert!(!client.delivery().expect_err("the connection ends").is_timeout());
        let failure = Amqp::connect(cluster.amqp_port(relay)).err().expect("a refusal");
        assert!(failure.to_string().contains("is unavailable"), "{failure}");
        cluster.restart(holder);
        assert_holds(&mut connect(&cluster, relay), "work", &["held*"]);
    }

    #[test]
    fn a_follower_serves_from_a_snapshot() {
        let mut cluster = Cluster::start(setup(3).flag("--snapshot-count=10"));
        connect(&cluster, 0);
        await_state(&cluster, 0, "healthy");
        let [behind, other] = others(leader(&cluster));
        let mut client = connect(&cluster, other);
        cluster.kill(behind);
        // That member may have led the default keyspace, which `await_checkpoint` writes to.
        cluster.await_write(&others(behind));
        fill(&mut client, "kept", &["held", "ready"]);
        let tag = client.get("kept").expect("an answer").expect("a message").tag;
        client.declare("filler").expect("a queue");
        // The log is truncated only after a checkpoint.
        for _ in 0..3 {
            (0..200).for_each(|_| client.put("filler", [b'x'; 10_000]).expect("confirmed"));
            quorate_harness::run_async(cluster.await_checkpoint(&others(behind)));
        }
        cluster.restart(behind);
        let is_it = |line: &str| line.contains("receiving a snapshot") && line.contains("vhost default");
        wait_until!(cluster.log(behind).lines().any(is_it), TIMEOUT, "m{behind} gets no snapshot");

        let mut late = connect(&cluster, behind);
        assert_holds(&mut late, "kept", &["ready"]);
        client.ack(tag).and_then(|()| client.close()).expect("the tag is still valid");
        assert_holds(&mut late, "kept", &[]);
        let filler = late.get_all("filler").expect("messages");
        assert!(filler.len() == 600 && filler.iter().all(|it| it.body == [b'x'; 10_000]));
    }

    #[test]
    fn a_cluster_of_release_0_4_takes_queues_once_it_is_upgraded() {
        let Some(release) = folder("-0.4") else { return };
        let directory = tempfile::tempdir().expect("a directory");
        let old = Setup::new(program_of(&release, directory.path()), 3).protocol("raft");
        let mut cluster = Cluster::start(Setup { level: Some(6), ..old });
        let upgrade = |cluster: &mut Cluster, at| {
            cluster.stop(at);
            cluster.set_binary(at, program().as_ref());
            cluster.launch_with(at, &[&cluster.amqp_flag(at)]);
            cluster.await_ready(at);
        };
        upgrade(&mut cluster, 0);
        upgrade(&mut cluster, 1);
        cluster.await_write(&[0]);
        let failure = Amqp::connect(cluster.amqp_port(0)).err().expect("a refusal");
        assert!(failure.to_string().contains("see `quorate upgrade`"), "{failure}");
        assert_refused(&cluster, 0, "vhost create jobs", "release 0.5");
        let through_old = refused(&["vhost", "list", "--endpoints", &cluster.endpoint(2)], 1);
        assert!(through_old.contains("release 0.5"), "{through_old}");
        // The member of the old release would have stopped if it had received an unknown command.
        cluster.await_write(&[2]);

        upgrade(&mut cluster, 2);
        fill(&mut connect(&cluster, 0), "work", &["first"]);
        assert_holds(&mut connect(&cluster, 2), "work", &["first"]);
    }
}
