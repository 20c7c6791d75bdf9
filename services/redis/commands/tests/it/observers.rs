//! Keyspace events and invalidations across commits, rollbacks, limits and changes of the leader.

use quorate_commands::{ClientId, Response};

use crate::common::{Driver, show_all};
use crate::scenario::{play, run, three_clients};

fn ask_all(driver: &mut Driver, client: ClientId, lines: &str) {
    lines.split(';').for_each(|line| assert!(!driver.ask(client, line).starts_with('-'), "{line}"));
}

#[test]
fn expiry_and_eviction_are_events_and_a_repeated_transaction_has_them_once() {
    play(
        "a PSUBSCRIBE * => a: ['psubscribe' '*' 1]
         b CONFIG SET notify-keyspace-events Exel; SET k v PX 5 => b: OK OK
         wait 2000 => a: ['pmessage' '*' '__keyevent@0__:expired' 'k']
         b MULTI; LPUSH l x; SETRANGE k 5000000 v; DEL l => b: OK QUEUED QUEUED QUEUED
         b EXEC => a: ['pmessage' '*' '__keyevent@0__:lpush' 'l'] | b: [1 5000001 1]
         b CONFIG SET maxmemory-policy allkeys-lru maxmemory 1mb => b: OK
         wait 2000 => a: ['pmessage' '*' '__keyevent@0__:evicted' 'k']",
    );
}

#[test]
fn a_late_subscriber_gets_the_events_of_the_new_epoch_or_is_closed() {
    let (mut driver, [a, b, c]) = three_clients();
    ask_all(&mut driver, a, "SUBSCRIBE __keyevent@0__:expired");
    ask_all(&mut driver, b, "PSUBSCRIBE news*");
    ask_all(&mut driver, c, "CONFIG SET notify-keyspace-events EA; SET k v PXAT 1");
    driver.change_leader_after(2, "GET k");
    assert_eq!(show_all(&driver.pushes(a)), "['message' '__keyevent@0__:expired' 'k']");
    let closed = |driver: &mut Driver| [a, b].map(|client| driver.ask(client, "PING").is_empty());
    assert_eq!(closed(&mut driver), [false, false]);
    driver.change_leader_after(3, &format!("MSET{}", " k v".repeat(5_000)));
    assert_eq!(closed(&mut driver), [true, false]);
}

#[test]
fn an_invalidation_follows_the_reply_and_waits_for_the_commit() {
    let (mut driver, [a, ..]) = three_clients();
    ask_all(&mut driver, a, "HELLO 3; READONLY; CLIENT TRACKING ON OPTIN");
    // This also checks that the engine does not postpone the call as slow: `run` would panic if it did.
    let outgoing = run(&mut driver, a, "CLIENT CACHING YES; MULTI; PTTL k; GET k; EXEC; SET k v; GET k", 0);
    assert!(outgoing.iter().all(|it| it.needs == driver.engine.table().position()));
    let responses: Vec<_> = outgoing.iter().map(|it| &it.response).collect();
    let [Response::Answer(answer), Response::Push(_)] = responses[..] else { panic!("{responses:?}") };
    assert!(answer.is_tracking && !answer.reads_locally && answer.replies.ends_with(b"_\r\n+OK\r\n"));
}

#[test]
fn a_new_leader_invalidates_everything_whichever_client_attaches_first() {
    for target in 0..3 {
        let (mut driver, clients @ [_, b, _]) = three_clients();
        let target = clients[target];
        ask_all(&mut driver, target, "HELLO 3");
        let redirect = if target == b { String::new() } else { format!("REDIRECT {target}") };
        ask_all(&mut driver, b, &format!("CLIENT TRACKING ON OPTIN NOLOOP {redirect}; CLIENT CACHING YES"));
        driver.change_leader();
        assert_eq!(show_all(&driver.pushes(target)), ">['invalidate' nil]");
        ask_all(&mut driver, b, "MULTI; SET k v PX 5; GET k; EXEC");
        driver.advance(100);
        ask_all(&mut driver, b, "SWAPDB 0 1");
        assert_eq!(show_all(&driver.pushes(target)), ">['invalidate' ['k']] >['invalidate' nil]");
    }
}

#[test]
fn a_client_learns_that_its_target_has_left() {
    let (mut driver, [a, b, _]) = three_clients();
    ask_all(&mut driver, a, &format!("HELLO 3; CLIENT TRACKING ON REDIRECT {b}; GET k"));
    driver.disconnect(b);
    ask_all(&mut driver, a, "SET k v");
    assert_eq!(show_all(&driver.pushes(a)), format!(">['tracking-redir-broken' {b}]"));
}

#[test]
fn a_full_table_invalidates_each_key_that_it_forgets() {
    let (mut driver, [a, b, _]) = three_clients();
    driver.conditions.memory_limit = 8 << 20;
    ask_all(&mut driver, a, "HELLO 3; CLIENT TRACKING ON");
    (0..200).for_each(|at| ask_all(&mut driver, a, &format!("GET {at:010000}")));
    let forgotten = driver.pushes(a).len();
    (0..200).for_each(|at| ask_all(&mut driver, b, &format!("SET {at:010000} v")));
    assert!(forgotten > 90 && forgotten + driver.pushes(a).len() == 200, "{forgotten}");
}

#[test]
fn a_read_only_sort_is_tracked() {
    let (mut driver, [a, b, _]) = three_clients();
    ask_all(&mut driver, a, "HELLO 3; CLIENT TRACKING ON; SORT_RO l");
    ask_all(&mut driver, b, "RPUSH l 1");
    assert_eq!(show_all(&driver.pushes(a)), ">['invalidate' ['l']]");
}

#[test]
fn expiry_waits_for_many_patterns_and_a_command_loses_its_events() {
    let (mut driver, [a, b, _]) = three_clients();
    (0..1000).for_each(|at| ask_all(&mut driver, b, &format!("SET {at} v PX 5")));
    (0..2000).for_each(|at| ask_all(&mut driver, a, &format!("PSUBSCRIBE *:{at}")));
    ask_all(&mut driver, b, "CONFIG SET notify-keyspace-events KA");
    (0..200).for_each(|_| driver.advance(2000));
    assert_eq!((driver.pushes(a).len(), driver.is_closed(a)), (1000, false));
    ask_all(&mut driver, b, &format!("MSET{}", " k v".repeat(1000)));
    assert!(driver.is_closed(a));
}

#[test]
fn broadcasts_that_are_too_large_become_one_full_invalidation() {
    let mut driver = Driver::new();
    driver.conditions.memory_limit = 8 << 20;
    let clients = [(); 80].map(|()| driver.connect());
    let key = "k".repeat(1 << 20);
    for (at, client) in clients.into_iter().enumerate() {
        ask_all(&mut driver, client, &format!("HELLO 3; CLIENT TRACKING ON BCAST PREFIX {}", &key[..=at]));
    }
    driver.call(clients[0], &["SET", &key, "v"]);
    assert!(clients.iter().all(|client| show_all(&driver.pushes(*client)) == ">['invalidate' nil]"));
}
