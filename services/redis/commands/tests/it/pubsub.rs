//! Publish and subscribe.

use quorate_commands::{Response, SessionUpdate};

use crate::common::{Driver, show_all};
use crate::scenario::{play, run, three_clients};

#[test]
fn messages_reach_channels_patterns_and_shard_channels() {
    play(
        "a SUBSCRIBE x x; SSUBSCRIBE x => a: ['subscribe' 'x' 1] ['subscribe' 'x' 1] ['ssubscribe' 'x' 1]
         b HELLO 3 =>
         b PSUBSCRIBE x*; SUBSCRIBE y; PING => b: >['psubscribe' 'x*' 1] >['subscribe' 'y' 2] PONG
         c PUBLISH x 1 => a: ['message' 'x' '1'] | b: >['pmessage' 'x*' 'x' '1'] | c: 2
         c SPUBLISH x 2 => a: ['smessage' 'x' '2'] | c: 1
         b PUBLISH y 3 => b: 1 >['message' 'y' '3']
         b MULTI; PUBLISH y 4; PING; EXEC => b: OK QUEUED QUEUED [1 PONG] >['message' 'y' '4']
         b PUBSUB CHANNELS y*; PUBSUB NUMSUB x z; PUBSUB NUMPAT => b: ['y'] ['x' 1 'z' 0] 1
         c PUBSUB SHARDCHANNELS; PUBSUB SHARDNUMSUB x y => c: ['x'] ['x' 1 'y' 0]
         b PUNSUBSCRIBE; PUNSUBSCRIBE => b: >['punsubscribe' 'x*' 1] >['punsubscribe' nil 1]
         a SUNSUBSCRIBE x; UNSUBSCRIBE z => a: ['sunsubscribe' 'x' 0] ['unsubscribe' 'z' 1]
         c CLIENT KILL TYPE pubsub; PUBSUB CHANNELS; PUBLISH x 5 => c: 2 [] 0",
    );
}

#[test]
fn a_subscriber_in_resp2_is_restricted() {
    play(
        "a SUBSCRIBE x; PING; PING p => a: ['subscribe' 'x' 1] ['pong' ''] ['pong' 'p']
         a CLIENT ID => a: -ERR Can't execute 'client|id': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / \
             QUIT / RESET are allowed in this context
         a RESET; PUBLISH x 1 => a: RESET 0
         a MULTI; SSUBSCRIBE x; EXEC => a: OK QUEUED [-ERR SSUBSCRIBE isn't allowed for a DENY \
             BLOCKING client]
         a MULTI; SUBSCRIBE x; GET k; EXEC => a: OK QUEUED QUEUED [['subscribe' 'x' 1] nil]
         b CLIENT REPLY OFF; SUBSCRIBE x; PING => b: ['subscribe' 'x' 1]
         c PUBLISH x 1 => a: ['message' 'x' '1'] | b: ['message' 'x' '1'] | c: 2",
    );
}

#[test]
fn a_message_is_shared_and_waits_for_the_writes_before_it() {
    let (mut driver, [a, b, _]) = three_clients();
    for client in [a, b] {
        run(&mut driver, client, "HELLO 3; SUBSCRIBE x", 0);
    }
    let outgoing = run(&mut driver, a, "SET k v; PUBLISH x 1; PING", 0);
    assert!(outgoing.iter().all(|it| it.needs == driver.engine.table().position()));
    let responses: Vec<_> = outgoing.iter().map(|it| &it.response).collect();
    let [Response::Answer(answer), Response::Push(first), Response::Push(second)] = responses[..] else {
        panic!("{responses:?}")
    };
    assert!(answer.is_subscribed && answer.replies == "+OK\r\n:2\r\n");
    assert_eq!(first.as_ptr(), second.as_ptr());
}

#[test]
fn a_transaction_that_is_repeated_publishes_once() {
    let (mut driver, [a, b, _]) = three_clients();
    driver.ask(a, "SUBSCRIBE x");
    for line in ["MULTI", "PUBLISH x 1", "SETRANGE k 5000000 v", "EXEC"] {
        driver.ask(b, line);
    }
    assert!(driver.slow_calls > 0);
    assert_eq!(show_all(&driver.pushes(a)), "['message' 'x' '1']");
}

#[test]
fn subscriptions_are_saved_as_changes_and_are_limited() {
    let (mut driver, [a, b, _]) = three_clients();
    driver.conditions.memory_limit = 1 << 20;
    driver.ask(a, "HELLO 3");
    let mut sent = 0;
    for line in (0..2_000).flat_map(|at| [format!("SUBSCRIBE {at}; MULTI; PING"), "EXEC".into()]) {
        if let Response::Answer(answer) = &run(&mut driver, a, &line, 0)[0].response
            && let SessionUpdate::Append(bytes) | SessionUpdate::Replace(bytes) = &answer.session
        {
            sent += bytes.len();
        }
    }
    assert!(sent < 2_000 * 500, "{sent}");
    let large = format!("SUBSCRIBE {}", "x".repeat(600_000));
    assert!(driver.ask(b, &large).starts_with("-OOM"));
    driver.disconnect(a);
    assert!(driver.ask(b, &large).starts_with("['subscribe'"));
}

#[test]
fn a_subscriber_that_may_have_missed_a_message_is_closed() {
    for (epoch, line, is_closed) in [(2, "SET x 1", false), (2, "PUBLISH x 1", true), (3, "PING", true)] {
        let mut driver = Driver::new();
        let client = driver.connect();
        driver.ask(client, "PUBLISH x 0");
        driver.ask(client, "SUBSCRIBE x");
        driver.change_leader_after(epoch, line);
        driver.ask(client, "PING");
        assert_eq!(driver.is_closed(client), is_closed, "{line}");
    }
}

#[test]
fn a_subscriber_whose_pattern_is_too_costly_is_closed() {
    let (mut driver, [a, b, _]) = three_clients();
    driver.ask(a, &format!("PSUBSCRIBE *{}b", "a".repeat(300)));
    assert_eq!(driver.ask(b, &format!("PUBLISH {}b x", "a".repeat(1_000))), "0");
    assert!(driver.is_closed(a));
}

#[test]
fn a_key_that_only_a_pattern_of_sort_reads_is_tracked() {
    let (mut driver, [a, b, _]) = three_clients();
    for line in ["HELLO 3", "RPUSH l 1", "CLIENT TRACKING ON", "SORT_RO l GET w*"] {
        driver.ask(a, line);
    }
    driver.ask(b, "SET w1 x");
    assert_eq!(show_all(&driver.pushes(a)), ">['invalidate' ['w1']]");
}
