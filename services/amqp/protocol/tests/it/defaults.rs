//! The default arguments of queues.

use quorate_amqp_wire::Value::{self, I32};
use quorate_queues::{Action, DefaultsChange};

use crate::client::{declare, declare_with, error, get, names, reject, short};
use crate::cluster::Cluster;

fn change(
    cluster: &mut Cluster,
    prefix: &str,
    arguments: Option<&[(&str, Value)]>,
    is_forced: bool,
) -> Result<(), String> {
    let arguments = arguments.map(|fields| fields.iter().copied().collect());
    let change = DefaultsChange { prefix: short(prefix), arguments, is_forced };
    cluster.operate(Action::SetDefaults { channel: 1, change })
}

pub fn set(cluster: &mut Cluster, prefix: &str, arguments: &[(&str, Value)]) -> Result<(), String> {
    change(cluster, prefix, Some(arguments), false)
}

fn remove(cluster: &mut Cluster, prefix: &str) {
    change(cluster, prefix, None, false).unwrap();
}

#[test]
fn a_queue_has_its_own_arguments_and_then_those_of_its_longest_prefix() {
    let own = declare_with("a-own", [("x-max-length", I32(4))]);
    let (mut cluster, client) = Cluster::with_queues([declare("a-early"), declare("b")]);
    set(&mut cluster, "a", &[("x-max-length", I32(2))]).unwrap();
    set(&mut cluster, "", &[("x-max-length", I32(1))]).unwrap();
    set(&mut cluster, "a-exempt", &[]).unwrap();
    for queue in [declare("a-early"), declare("a-late"), declare("a-exempt"), own] {
        assert_eq!(names(&cluster.call(client, queue)), ["queue.declare_ok"]);
    }
    let depths = |cluster: &mut Cluster| {
        ["b", "a-early", "a-late", "a-own", "a-exempt"].map(|queue| {
            cluster.publish(client, queue, ["m"; 5]);
            cluster.take_all(client, queue).len()
        })
    };
    assert_eq!(depths(&mut cluster), [1, 2, 2, 4, 5]);
    cluster.check_replicas();
    remove(&mut cluster, "a");
    assert_eq!(depths(&mut cluster), [1, 1, 1, 4, 5]);
    remove(&mut cluster, "");
    assert_eq!(depths(&mut cluster), [5, 5, 5, 4, 5]);
    cluster.check_replicas();
}

#[test]
fn only_a_forced_change_drops_ready_messages() {
    let (mut cluster, client) = Cluster::with_queues([declare("queue")]);
    cluster.publish(client, "queue", ["1", "2"]);
    let too_short = ("x-max-length", I32(1));
    set(&mut cluster, "qu", &[too_short, ("x-overflow", "reject-publish".into())]).unwrap();
    set(&mut cluster, "q", &[too_short]).unwrap();
    let before = cluster.members[0].state.defaults();
    for arguments in [
        None,
        Some(&[too_short][..]),
        Some(&[("x-max-length-bytes", I32(1))]),
        Some(&[("x-expires", I32(9))]),
    ] {
        let refusal = change(&mut cluster, "qu", arguments, false).unwrap_err();
        assert!(refusal.contains("could drop messages of queue 'queue'"), "{refusal}");
    }
    assert_eq!((cluster.members[0].state.defaults(), cluster.depth(client, "queue")), (before, 2));
    change(&mut cluster, "qu", None, true).unwrap();
    assert_eq!(cluster.take_bodies(client, "queue"), ["2"]);
}

#[test]
fn a_new_limit_makes_dead_letters_of_waiting_messages() {
    let (mut cluster, client) = Cluster::at_level_7(1).and_queues(["q", "dead"].map(declare));
    cluster.publish(client, "q", ["1", "2", "3"]);
    let route = [("x-dead-letter-exchange", "".into()), ("x-dead-letter-routing-key", "dead".into())];
    change(&mut cluster, "q", Some(&[route[0], route[1], ("x-max-length", I32(1))]), true).unwrap();
    assert_eq!(cluster.take_bodies(client, "dead"), ["1", "2"]);
    assert!(change(&mut cluster, "q", None, false).is_err(), "it would lose its dead-letter exchange");
    for mistyped in [
        &[("x-dead-letter-exchange", "typo".into())][..],
        &[route[0], ("x-dead-letter-routing-key", "typo".into())],
        &[route[0]],
    ] {
        assert!(change(&mut cluster, "q", Some(mistyped), false).is_err(), "{mistyped:?}");
    }
    change(&mut cluster, "q", Some(&[("x-dead-letter-exchange", "amq.direct".into())]), false).unwrap();
    assert_eq!(cluster.take_bodies(client, "q"), ["3"]);
}

#[test]
fn only_a_forced_change_endangers_unacknowledged_messages() {
    let (mut cluster, client) = Cluster::with_queues(["q", "dead"].map(declare));
    let exchange = ("x-dead-letter-exchange", Value::from(""));
    let key = ("x-dead-letter-routing-key", Value::from("dead"));
    let at_most_once = ("x-dead-letter-strategy", Value::from("at-most-once"));
    set(&mut cluster, "q", &[exchange, key]).unwrap();
    cluster.publish(client, "q", ["1", "2", "3"]);
    (0..3).for_each(|_| _ = cluster.call(client, get("q")));
    for arguments in [
        &[][..],
        &[("x-max-length", I32(1))],
        &[exchange, key, ("x-max-length", I32(2))],
        &[exchange, key, ("x-max-length-bytes", I32(2))],
        &[exchange, key, ("x-expires", I32(9))],
        &[("x-dead-letter-exchange", "amq.direct".into()), key, at_most_once],
    ] {
        let result = set(&mut cluster, "q", arguments);
        assert!(result.is_err_and(|why| why.contains("could drop messages")), "{arguments:?}");
    }
    let enough = [exchange, key, at_most_once, ("x-max-length", I32(3)), ("x-max-length-bytes", I32(3))];
    set(&mut cluster, "q", &enough).unwrap();
    change(&mut cluster, "q", Some(&[exchange, key, ("x-max-length", I32(1))]), true).unwrap();
    // A higher limit makes nothing worse.
    set(&mut cluster, "q", &[exchange, key, ("x-max-length", I32(2))]).unwrap();
    (1..=3).for_each(|tag| _ = cluster.call(client, reject(tag, true)));
    assert_eq!(["q", "dead"].map(|queue| cluster.depth(client, queue)), [2, 1]);
}

#[test]
fn a_default_expiry_begins_when_it_is_set_and_ends_when_it_is_removed() {
    let (mut cluster, client) = Cluster::with_queues(["expiring", "spared"].map(declare));
    for prefix in ["expiring", "spared"] {
        set(&mut cluster, prefix, &[("x-expires", I32(2_000))]).unwrap();
    }
    cluster.run_for(2);
    remove(&mut cluster, "spared");
    cluster.run_for(10);
    assert_eq!(cluster.depth(client, "spared"), 0);
    assert_eq!(error(&cluster.call(client, get("expiring"))).0, 404);
}

#[test]
fn invalid_defaults_change_nothing() {
    let (mut cluster, client) = Cluster::with_queues([]);
    for (argument, why) in [
        (("x-max-priority", I32(1)), "'x-max-priority' cannot have a default"),
        (("x-max-length", I32(-1)), "value_negative"),
        (("x-dead-letter-routing-key", "k".into()), "routing_key_but_no_dlx_defined"),
    ] {
        let refusal = set(&mut cluster, "", &[argument]).unwrap_err();
        assert!(refusal.contains(why), "{refusal}");
    }
    assert_eq!(cluster.members[0].state.defaults(), []);

    (0..100).for_each(|number| set(&mut cluster, &number.to_string(), &[]).unwrap());
    assert!(set(&mut cluster, "further", &[]).unwrap_err().contains("100 prefixes"));
    set(&mut cluster, "7", &[("x-dead-letter-exchange", "dead".into())]).unwrap();
    let dependent = declare_with("7", [("x-dead-letter-routing-key", "k".into())]);
    assert!(error(&cluster.call(client, dependent)).1.ends_with("routing_key_but_no_dlx_defined"));
}

#[test]
fn with_the_precedence_of_a_policy_the_lower_limit_wins() {
    let lower = ("x-precedence", Value::from("lower"));
    let own = |name, limit| declare_with(name, [("x-max-length", I32(limit))]);
    let (mut cluster, client) = Cluster::at_level_7(1).and_queues([own("low", 1), own("high", 4)]);
    let policy = [("x-max-length", I32(2)), ("x-message-ttl", I32(500)), lower];
    assert!(set(&mut cluster, "", &policy).unwrap_err().contains("cannot have a default"));
    cluster.raise_level();
    assert!(set(&mut cluster, "", &[("x-precedence", "mine".into())]).unwrap_err().contains("expected"));
    cluster.publish(client, "high", ["m"; 3]);
    assert!(set(&mut cluster, "", &policy).unwrap_err().contains("could drop messages"));
    cluster.take_all(client, "high");
    set(&mut cluster, "", &policy).unwrap();
    cluster.call(client, declare_with("slow", [("x-message-ttl", I32(60_000))]));
    let queues = ["low", "high", "slow"];
    queues.into_iter().for_each(|queue| cluster.publish(client, queue, ["m"; 5]));
    assert_eq!(queues.map(|queue| cluster.depth(client, queue)), [1, 2, 2]);
    let shown = |queue| cluster.members[0].state.queues(queue, 0).next().unwrap().defaults.fields().count();
    assert_eq!(queues.map(shown), [1, 2, 2]);
    cluster.run_for(2);
    assert_eq!(cluster.depth(client, "slow"), 0);
}
