//! Tests that deadlines pass in a virtual host without clients, also under another leader.

use quorate_amqp_wire::method::{ExchangeDeclare, QueueBind, QueueDeclare};
use quorate_amqp_wire::{Properties, Table, Value};
use quorate_harness::amqp::{Amqp, short};
use quorate_harness::cluster::metrics;
use quorate_harness::{Cluster, TIMEOUT, wait_until};

use super::{assert_holds, connect, leader, others, start};

const DELAY_MS: i64 = 2_000;

pub fn declare_with<const N: usize>(client: &mut Amqp, queue: &str, arguments: [(&str, Value); N]) {
    let arguments = Table::from_iter(arguments);
    client.call(QueueDeclare { queue: short(queue), arguments, ..Default::default() }).expect("a queue");
}

/// Leaves a message that expires into the queue `dead`, one that is delayed for `due`, and an unused queue.
fn set_deadlines(mut client: Amqp) {
    ["dead", "due"].into_iter().for_each(|queue| client.declare(queue).expect("a queue"));
    let dead_letters = [
        ("x-message-ttl", Value::I64(DELAY_MS)),
        ("x-dead-letter-exchange", "".into()),
        ("x-dead-letter-routing-key", "dead".into()),
    ];
    declare_with(&mut client, "expiring", dead_letters);
    declare_with(&mut client, "unused", [("x-expires", Value::I64(DELAY_MS))]);
    let exchange = ExchangeDeclare {
        exchange: short("later"),
        kind: short("x-delayed-message"),
        arguments: Table::from_iter([("x-delayed-type", Value::from("fanout"))]),
        ..Default::default()
    };
    let bind = QueueBind { queue: short("due"), exchange: short("later"), ..Default::default() };
    client.call(exchange).and_then(|_| client.call(bind)).expect("a binding");
    let delayed = Properties::default().with_headers(&Table::from_iter([("x-delay", Value::I64(DELAY_MS))]));
    client.publish("later", "", &delayed, b"delayed").expect("sent");
    client.put("expiring", "expired").and_then(|()| client.close()).expect("confirmed");
}

/// Reads only metrics, because an entry of a client would bring the time along.
fn await_deadlines(cluster: &Cluster) {
    let has_passed = || {
        let metrics = metrics(&cluster.endpoint(leader(cluster))).unwrap_or_default();
        let is_ready = |queue| metrics.contains(&format!("ready{{queue=\"{queue}\",vhost=\"default\"}} 1\n"));
        is_ready("dead") && is_ready("due") && !metrics.contains("queue=\"unused\"")
    };
    wait_until!(has_passed(), TIMEOUT, "a deadline does not pass");
}

#[test]
fn a_new_leader_expires_messages_and_queues_and_ends_delays() {
    let mut cluster = start(3);
    set_deadlines(connect(&cluster, 0));
    let victim = leader(&cluster);
    cluster.kill(victim);
    await_deadlines(&cluster);
    let mut client = connect(&cluster, others(victim)[0]);
    assert_holds(&mut client, "dead", &["expired"]);
    assert_holds(&mut client, "due", &["delayed"]);
    assert_holds(&mut client, "expiring", &[]);
}

mod long {
    use quorate_harness::cluster::Host;

    use super::*;
    use crate::queues::{await_count, setup};

    const HOUR_MS: i64 = 3_600_000;

    /// Starts members whose clocks are shifted by what [`shift_clock`] writes.
    fn start_with_own_clocks(library: &str) -> Cluster {
        let mut cluster = Cluster::prepare(setup(3).with_stable_leader());
        for at in 0..3 {
            shift_clock(&cluster, at, "+0");
            let file = format!("FAKETIME_TIMESTAMP_FILE={}/clock-{at}", cluster.home().display());
            let preload = format!("LD_PRELOAD={library}");
            let launcher = ["env", "DONT_FAKE_MONOTONIC=1", "FAKETIME_CACHE_DURATION=1", &preload, &file];
            cluster.set_host(at, Host { launcher: launcher.map(String::from).into(), ..Host::default() });
        }
        cluster.start_all();
        cluster.await_level();
        cluster
    }

    fn shift_clock(cluster: &Cluster, at: usize, offset: &str) {
        let new = cluster.home().join("clock-new");
        std::fs::write(&new, offset).expect("written");
        std::fs::rename(new, cluster.home().join(format!("clock-{at}"))).expect("renamed");
    }

    #[test]
    fn a_leader_whose_clock_jumps_expires_nothing_early_or_late() {
        let Some(library) = quorate_harness::libfaketime() else {
            return quorate_harness::skip("libfaketime is not installed");
        };
        let cluster = &start_with_own_clocks(&library);
        connect(cluster, 0);
        let wrong = leader(cluster);
        let mut client = connect(cluster, wrong);
        declare_with(&mut client, "hour", [("x-message-ttl", Value::I64(HOUR_MS))]);
        declare_with(&mut client, "unused", [("x-expires", Value::I64(HOUR_MS))]);
        declare_with(&mut client, "brief", [("x-message-ttl", Value::I64(DELAY_MS))]);
        client.put("hour", "before").expect("confirmed");
        for (number, offset) in ["+2h", "-2h", "+0"].into_iter().enumerate() {
            shift_clock(cluster, wrong, offset);
            let jumps = || cluster.log(wrong).matches("clock has jumped").count();
            wait_until!(jumps() > number, TIMEOUT, "the member does not notice the jump to {offset}");
            client.put("hour", offset).and_then(|()| client.put("brief", offset)).expect("confirmed");
            await_count(&mut client, "brief", 0);
        }
        assert_holds(&mut client, "hour", &["before", "+2h", "-2h", "+0"]);
        assert_holds(&mut client, "unused", &[]);
    }
}
