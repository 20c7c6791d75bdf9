//! No message is delivered after its TTL, however late the leader's next tick is, and none is dropped before.

use quorate_amqp_wire::Method;
use quorate_amqp_wire::Value::I32;
use quorate_amqp_wire::method::*;
use quorate_group::Replicated;
use quorate_queues::limits::ENTRY_WORK;

use crate::client::{
    Received, ack, consume, declare, declare_with, get, message, names, properties, reject, to,
};
use crate::cluster::{Cluster, START_MS, TICK_MS};

fn bodies(answers: &[Received]) -> Vec<String> {
    answers.iter().filter(|it| it.content.is_some()).map(|it| it.body().escape_ascii().to_string()).collect()
}

/// Publishes `first` with a TTL, and a millisecond later `second`. Returns what a request gets at `age_ms`.
fn delivered(cluster: Cluster, ttl_ms: u64, age_ms: u64, is_own: bool, request: Method) -> Vec<String> {
    let queue =
        if is_own { declare("q") } else { declare_with("q", [("x-message-ttl", I32(ttl_ms as i32))]) };
    let (mut cluster, client) = cluster.and_queues([queue]);
    let properties = properties(None, is_own.then_some(&ttl_ms.to_string()));
    for body in ["first", "second"] {
        cluster.exchange(client, &message(1, to("", "q"), &properties, body.as_bytes()));
        cluster.wall_ms += 1;
    }
    cluster.run_for((ttl_ms > TICK_MS).into());
    cluster.wall_ms = START_MS + age_ms;
    let answers = cluster.call(client, request);
    cluster.check_replicas();
    bodies(&answers)
}

#[test]
fn a_request_is_judged_by_its_own_time_and_a_fast_clock_costs_no_message() {
    for (ttl_ms, is_own) in [(100, false), (100, true), (60_000, false), (60_000, true)] {
        for skew_ms in [0, 4_000] {
            for request in [Method::from(get("q")), consume("q").into()] {
                let first = [ttl_ms - 1, ttl_ms, ttl_ms + 1].map(|age_ms| {
                    let mut cluster = Cluster::new(1);
                    cluster.skew_ms = skew_ms;
                    delivered(cluster, ttl_ms, age_ms, is_own, request.clone()).into_iter().next()
                });
                let expected = [Some("first".into()), Some("second".into()), None];
                assert_eq!(first, expected, "{ttl_ms} {is_own} {skew_ms} {request:?}");
            }
        }
    }
    assert_eq!(delivered(Cluster::at_level_7(1), 100, 101, true, get("q").into()), ["first"]);
}

#[test]
fn nothing_that_frees_a_consumer_or_returns_a_message_delivers_an_expired_one() {
    for cause in ["ack", "requeue", "end of a feed"] {
        let (mut cluster, client) =
            Cluster::new(2).and_queues([declare_with("q", [("x-message-ttl", I32(100))])]);
        let holder = cluster.connect(1);
        cluster.call(holder, BasicQos { prefetch_count: 1, ..Default::default() });
        cluster.call(holder, consume("q"));
        cluster.publish(client, "q", if cause == "ack" { &["held", "waiting"][..] } else { &["held"] });
        assert_eq!(bodies(&cluster.received(holder)), ["held"]);
        if cause != "ack" {
            cluster.call(client, consume("q"));
        }
        cluster.wall_ms += 100;
        match cause {
            "ack" => assert_eq!(cluster.call(holder, ack(1)), []),
            "requeue" => assert_eq!(cluster.call(holder, reject(1, true)), []),
            _ => cluster.abandon_feed(1),
        }
        assert_eq!((cluster.received(client), cluster.depth(client, "q")), (vec![], 0), "{cause}");
    }
}

#[test]
fn a_get_waits_until_the_time_is_known() {
    let (mut cluster, client) = Cluster::with_queues([declare_with("q", [("x-message-ttl", I32(100))])]);
    cluster.publish(client, "q", ["m"]);
    cluster.wall_ms = 0;
    assert_eq!(cluster.call(client, get("q")), []);
    cluster.run_for(2);
    cluster.check_replicas();
    cluster.wall_ms = START_MS + 100;
    cluster.run_for(1);
    assert_eq!(names(&cluster.received(client)), ["basic.get_empty"]);
}

#[test]
fn a_get_waits_for_the_end_of_a_mass_expiry() {
    let (mut cluster, client) = Cluster::with_queues([declare("q")]);
    let expiring = message(1, to("", "q"), &properties(None, Some("100")), b"");
    cluster.exchange(client, &expiring.repeat(5 * ENTRY_WORK));
    cluster.publish(client, "q", ["last"]);
    cluster.wall_ms += 100;
    assert_eq!(bodies(&cluster.call(client, get("q"))), ["last"]);
}

#[test]
fn the_times_of_arrivals_share_their_keys_and_end_with_their_messages() {
    const MESSAGES: u64 = 1_000;
    let (mut cluster, client) =
        Cluster::at_level_7(2).and_queues([declare_with("q", [("x-message-ttl", I32(60_000))])]);
    let keys = |cluster: &Cluster| {
        cluster.check_replicas();
        cluster.members[0].state.store().key_count()
    };
    let empty = keys(&cluster);
    cluster.publish(client, "q", ["before the upgrade"]);
    cluster.run_for(1);
    cluster.raise_level();
    let first_ms = cluster.wall_ms;
    for _ in 0..MESSAGES {
        cluster.publish(client, "q", ["m"]);
        cluster.wall_ms += 1;
    }
    cluster.run_for(1);
    assert!(keys(&cluster) < empty + MESSAGES + MESSAGES / 10, "{}", keys(&cluster));
    cluster.wall_ms = first_ms + 60_000 + 99 - TICK_MS;
    cluster.run_for(1);
    cluster.check_replicas();
    assert_eq!(cluster.members[0].state.usage().messages, MESSAGES - 100);
    cluster.run_for(3);
    assert_eq!(keys(&cluster), empty + 1, "only the level is new");
}
