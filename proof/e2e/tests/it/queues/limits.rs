//! Tests the quota, full disks, and consumers that read nothing.

use quorate_harness::amqp::{Amqp, Failure};
use quorate_harness::{TIMEOUT, wait_until};

use super::{assert_refused, await_finding, connect, json, start};

/// Publishes until the publisher is blocked. Returns the number of confirmed messages, and the reason.
fn publish_until_blocked(amqp: &mut Amqp, queue: &str, body: &[u8]) -> (usize, String) {
    let mut confirmed = 0;
    let mut reason = None;
    let mut is_blocked = || {
        match amqp.put(queue, body) {
            Ok(()) => confirmed += 1,
            Err(Failure::Blocked(why)) => reason = Some(why),
            Err(failure) => panic!("{failure}"),
        }
        reason.is_some()
    };
    wait_until!(is_blocked(), TIMEOUT, "the publisher is not blocked");
    (confirmed, reason.expect("a reason"))
}

/// Acknowledges this many messages, with a new consumer.
fn consume(mut amqp: Amqp, queue: &str, count: usize) -> Result<(), Failure> {
    amqp.consume(queue, 10)?;
    (0..count).try_for_each(|_| amqp.delivery().and_then(|it| amqp.ack(it.tag)))?;
    amqp.close()
}

#[test]
fn the_quota_blocks_publishers_until_consumers_make_room() {
    let cluster = start(1);
    json(&cluster, 0, "vhost create / --quota 1MB");
    let mut publisher = connect(&cluster, 0);
    publisher.declare("work").expect("a queue");
    let (confirmed, reason) = publish_until_blocked(&mut publisher, "work", &[0; 100_000]);
    assert!(confirmed >= 10 && reason.contains("quota"), "{confirmed} messages: {reason}");
    await_finding(&cluster, 0, "Full, and may refuse new data: vhost default");
    cluster.shows(0, "quorate_amqp_blocked{vhost=\"default\"} 1");
    assert_eq!(json(&cluster, 0, "vhost list")["vhosts"][0]["usage"]["blocked"], reason);
    assert_refused(&cluster, 0, "queue publish work more", "quota");

    consume(connect(&cluster, 0), "work", confirmed).expect("all are delivered");
    publisher.await_confirms().expect("the publisher is released");
    assert_eq!(publisher.count("work").expect("a count"), 1);
    cluster.shows(0, "quorate_amqp_blocked{vhost=\"default\"} 0");

    publish_until_blocked(&mut publisher, "work", &[0; 100_000]);
    json(&cluster, 0, "vhost set / --quota 1GB");
    publisher.await_confirms().expect("a higher quota releases the publisher, too");
}

mod long {
    use std::time::Duration;

    use quorate_amqp_wire::Properties;
    use quorate_amqp_wire::method::{BasicConsume, QueueBind};
    use quorate_harness::Cluster;
    use quorate_harness::amqp::short;
    use quorate_harness::tmpfs::Tmpfs;

    use super::*;
    use crate::detection::leave_free;
    use crate::files::space::RESERVE_BYTES;
    use crate::queues::load::Load;
    use crate::queues::{
        CONNECTION_FORCED, assert_holds, await_count, await_state, connect_to, fill, leader, others, setup,
    };

    const DISK_BYTES: u64 = 256 << 20;

    fn start_on_small_disks() -> Option<(Cluster, Vec<Tmpfs>)> {
        let mut cluster = Cluster::prepare(setup(3));
        let disks = (0..3).map(|at| Tmpfs::mount(&cluster.data_dir(at), DISK_BYTES));
        let disks = disks.collect::<Option<Vec<_>>>()?;
        cluster.start_all();
        cluster.await_level();
        connect(&cluster, 0);
        await_state(&cluster, 0, "healthy");
        Some((cluster, disks))
    }

    #[test]
    fn one_full_disk_stops_nobody_and_two_low_ones_only_publishers() {
        let Some((mut cluster, disks)) = start_on_small_disks() else { return };
        let full = leader(&cluster);
        let [first, second] = others(full);
        fill(&mut connect(&cluster, full), "kept", &["kept"]);
        let load = Load::start(&cluster, "work", &[first], &[second]);
        disks[full].fill();
        await_state(&cluster, first, "under-replicated");
        assert_eq!(load.finish().check(), Ok(()));
        disks[full].free();
        if cluster.member_mut(full).ended().is_some() {
            cluster.restart(full);
        }
        await_state(&cluster, first, "healthy");
        assert_holds(&mut connect(&cluster, full), "kept", &["kept"]);

        let mut publisher = connect(&cluster, full);
        fill(&mut publisher, "small", &["first"]);
        others(full).iter().for_each(|&at| leave_free(&cluster, at, &disks[at], RESERVE_BYTES / 2));
        let (confirmed, reason) = publish_until_blocked(&mut publisher, "small", b"more");
        assert!(reason.contains("disk"), "{reason}");
        consume(connect(&cluster, full), "small", confirmed + 1).expect("all are delivered");
        disks.iter().for_each(|disk| disk.resize(DISK_BYTES));
        publisher.await_confirms().expect("the publisher is released");
    }

    #[test]
    fn a_publisher_is_blocked_before_it_fills_the_disks() {
        let Some((cluster, _disks)) = start_on_small_disks() else { return };
        let mut publisher = connect(&cluster, 0);
        publisher.declare("work").expect("a queue");
        let (confirmed, reason) = publish_until_blocked(&mut publisher, "work", &[7; 500_000]);
        assert!(reason.contains("disk"), "{reason}");
        cluster.await_write(&[0]);
        // The disks recover one by one. After the second, the third member may withdraw its replica until its
        // own disk has recovered, and that closes its connections.
        for outcome in [consume(connect(&cluster, 0), "work", confirmed), publisher.await_confirms()] {
            outcome.unwrap_or_else(|failure| assert_eq!(failure.code(), CONNECTION_FORCED, "{failure}"));
        }
        await_state(&cluster, 0, "healthy");
        wait_until!(connect(&cluster, 0).put("work", "later").is_ok(), TIMEOUT, "publishers stay blocked");
    }

    /// Together, the unfinished messages exceed the memory for connections. Half of them are relayed.
    #[test]
    fn many_publishers_of_the_largest_messages_all_finish() {
        const PUBLISHERS: u8 = 10;
        const BYTES: usize = 16 << 20;
        let cluster = &Cluster::start(setup(2).flag("--memory-limit=512MiB"));
        json(cluster, 0, "vhost create / --replicas 1");
        let mut consumer = connect(cluster, 0);
        consumer.declare("large").expect("a queue");
        std::thread::scope(|scope| {
            for number in 0..PUBLISHERS {
                let mut publisher = connect(cluster, usize::from(number % 2));
                scope.spawn(move || publisher.put("large", vec![number; BYTES]).expect("confirmed"));
            }
        });
        consumer.consume("large", 0).expect("a consumer");
        let mut numbers = Vec::from_iter((0..PUBLISHERS).map(|_| {
            let body = consumer.delivery().expect("a delivery").body;
            assert!(body == vec![body[0]; BYTES], "a message is damaged");
            body[0]
        }));
        numbers.sort_unstable();
        assert_eq!(numbers, Vec::from_iter(0..PUBLISHERS));
    }

    #[test]
    fn stalled_consumers_of_one_large_message_do_not_each_hold_a_copy() {
        const CONSUMERS: usize = 70;
        const LIMIT_BYTES: u64 = 512 << 20;
        let mut cluster = Cluster::start(setup(1).flag(&format!("--memory-limit={LIMIT_BYTES}")));
        json(&cluster, 0, "vhost create large");
        let queues = Vec::from_iter((0..CONSUMERS).map(|number| number.to_string()));
        let mut publisher = connect_to(&cluster, 0, "large");
        for queue in &queues {
            publisher.declare(queue).expect("a queue");
            let bind = QueueBind { queue: short(queue), exchange: short("amq.fanout"), ..Default::default() };
            publisher.call(bind).expect("a binding");
        }
        publisher.publish("amq.fanout", "", &Properties::default(), &vec![7; 16 << 20]).expect("sent");
        publisher.await_confirms().expect("confirmed");
        // After a restart, each delivery reads the body from the disk.
        cluster.stop(0);
        cluster.restart(0);

        let stall = |queue: &String| {
            let mut consumer = connect_to(&cluster, 0, "large");
            consumer.send(BasicConsume { queue: short(queue), ..Default::default() }).expect("sent");
            consumer
        };
        let _stalled = Vec::from_iter(queues.iter().map(stall));
        cluster.shows(0, &format!("quorate_amqp_consumers{{vhost=\"large\"}} {CONSUMERS}"));
        let load = Load::start(&cluster, "work", &[0], &[0]);
        // A member that copies the body for each consumer needs a moment for that.
        std::thread::sleep(Duration::from_secs(5));
        assert_eq!(load.finish().check_undisturbed(), Ok(()));
        let peak_bytes = cluster.member(0).peak_memory_bytes();
        assert!(peak_bytes <= LIMIT_BYTES, "the member has taken {peak_bytes} bytes");
    }

    /// A blocked connection is not read, and these have no heartbeats. One of them is relayed.
    #[test]
    fn a_blocked_publisher_that_has_gone_is_noticed() {
        let cluster = start(2);
        json(&cluster, 0, "vhost create / --replicas 1 --quota 1MB");
        let mut observer = connect(&cluster, 0);
        fill(&mut observer, "held", &["first", "second"]);
        observer.declare("work").expect("a queue");
        for at in 0..2 {
            let mut publisher = connect(&cluster, at);
            publisher.get("held").expect("an answer");
            publish_until_blocked(&mut publisher, "work", &[0; 100_000]);
            drop(publisher);
            await_count(&mut observer, "held", 2);
        }
    }

    #[test]
    fn a_hundred_stalled_consumers_cost_little_memory_and_stop_nobody() {
        const MESSAGES: usize = 4_000;
        const MAX_GROWTH_BYTES: u64 = 150_000_000;
        let cluster = start(1);
        let mut client = connect(&cluster, 0);
        client.declare("backlog").expect("a queue");
        (0..MESSAGES).for_each(|_| client.put("backlog", [7; 100_000]).expect("confirmed"));
        let before = cluster.member(0).memory_bytes();
        let stall = |_| {
            let mut consumer = connect(&cluster, 0);
            consumer.consume("backlog", 0).expect("a consumer");
            consumer
        };
        let stalled = Vec::from_iter((0..100).map(stall));
        assert_eq!(Load::start(&cluster, "work", &[0], &[0]).finish().check_undisturbed(), Ok(()));
        let growth = cluster.member(0).memory_bytes().saturating_sub(before);
        assert!(growth <= MAX_GROWTH_BYTES, "the member has grown by {growth} bytes");
        assert!(client.count("backlog").expect("a count") > 0, "the stalled consumers hold everything");
        drop(stalled);
        await_count(&mut client, "backlog", MESSAGES);
    }
}
