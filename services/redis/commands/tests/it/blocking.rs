//! Clients that wait for keys.

use quorate_commands::{Origin, Outgoing, Response, new_session};

use crate::common::{Driver, OPERATOR, show_all};
use crate::scenario::{play, run, three_clients};

fn replies(outgoing: &Outgoing) -> &[u8] {
    let Response::Answer(answer) = &outgoing.response else { panic!("{outgoing:?}") };
    &answer.replies
}

fn tick(driver: &mut Driver, ms: u64) -> Vec<Outgoing> {
    driver.conditions.monotonic_ms += ms;
    driver.engine.tick(driver.conditions);
    driver.engine.responses().collect()
}

#[test]
fn clients_are_served_after_the_whole_command_or_transaction() {
    play(
        "a PING; BLPOP j k k 0; PING => a: PONG
         b BLMPOP 0 1 k RIGHT COUNT 2 =>
         c MULTI; RPUSH k 0; DEL k; BLPOP k 0; EXEC => c: OK QUEUED QUEUED QUEUED [1 1 *nil]
         c SET k text; DEL k => c: OK 1
         c RPUSH k 1 2 3 4; LLEN k => a: ['k' '1'] PONG | b: ['k' ['4' '3']] | c: 4 1
         a BLMOVE x y LEFT LEFT 0 =>
         b BRPOP y 0 =>
         c RENAME k x; DBSIZE => a: '2' | b: ['y' '2'] | c: OK 0
         a BLPOP k 0 =>
         c SELECT 1; RPUSH k 5 => c: OK 1
         c SWAPDB 0 1 => a: ['k' '5'] | c: OK",
    );
}

#[test]
fn each_client_waits_for_its_own_type() {
    play(
        "a BLPOP k 0 =>
         b BZPOPMIN k 0 =>
         c ZADD k 1 m => b: ['k' 'm' '1'] | c: 1
         c RPUSH k 1; XGROUP CREATE k g 0 MKSTREAM => a: ['k' '1'] | c: 1 OK
         b XREADGROUP GROUP g b BLOCK 0 STREAMS k > =>
         c XGROUP CREATE k h 0 => c: OK
         c XADD k 1-1 f v => b: [['k' [['1-1' ['f' 'v']]]]] | c: '1-1'
         b XREAD BLOCK 0 STREAMS k $ =>
         c XADD k 1-2 f v => b: [['k' [['1-2' ['f' 'v']]]]] | c: '1-2'
         b XGROUP SETID k g $; XREADGROUP GROUP g b BLOCK 0 STREAMS k > => b: OK
         c FLUSHALL => b: -NOGROUP No such key 'k' or consumer group 'g' in XREADGROUP with GROUP option \
             | c: OK",
    );
}

#[test]
fn a_wait_ends_by_timeout_unblock_or_kill() {
    play(
        "a BLMOVE k j LEFT LEFT 0.2 =>
         b CLIENT REPLY SKIP; BLPOP k 0.2; PING =>
         sleep 400 => a: *nil | b: PONG
         a BLPOP k 0 =>
         c CLIENT UNBLOCK $a; CLIENT UNBLOCK $a => a: *nil | c: 1 0
         a BLPOP k 0 =>
         c CLIENT UNBLOCK $a ERROR => a: -UNBLOCKED client unblocked via CLIENT UNBLOCK | c: 1
         a BLPOP k 0 =>
         c CLIENT KILL ID $a; RPUSH k 1; LLEN k => c: 1 1 1",
    );
}

#[test]
fn answers_wait_for_the_mutations_that_they_have_seen() {
    let (mut driver, [a, b, c]) = three_clients();
    assert_eq!(replies(&run(&mut driver, b, "PING; BLPOP k 0", 0)[0]), b"+PONG\r\n");
    assert!(run(&mut driver, b, "BLPOP k 0", 0).is_empty());
    assert!(run(&mut driver, a, "BLPOP k 1", 700).is_empty());
    let served = run(&mut driver, c, "RPUSH k 1; LPOP k", 0);
    let position = driver.engine.table().position();
    assert!(served.iter().map(|it| (it.client, it.needs)).eq([(c, position), (b, position)]));
    driver.conditions.is_throttled = true;
    assert_eq!(driver.engine.wake_ms(driver.conditions), Some(300));
    assert!(tick(&mut driver, 299).is_empty());
    assert!(tick(&mut driver, 1).iter().map(|it| (it.client, it.needs)).eq([(a, position)]));
    assert_eq!(driver.engine.wake_ms(driver.conditions), None);
}

#[test]
fn a_slow_repetition_keeps_its_place_for_a_while() {
    for is_late in [false, true] {
        let (mut driver, [a, b, c]) = three_clients();
        let request = "BLMPOP 0 1 k LEFT COUNT 20000";
        driver.ask(c, &format!("RPUSH j {} last", "x ".repeat(20_000)));
        run(&mut driver, a, request, 0);
        driver.ask(b, "BLPOP k 0");
        let responses = run(&mut driver, c, "RENAME j k", 0);
        assert!(responses.iter().map(replies).eq([&b"+OK\r\n"[..], b""]));
        driver.advance(if is_late { 1_000 } else { 999 });
        assert_eq!(driver.ask(a, request).contains("last"), is_late);
        driver.advance(0);
        assert_eq!(show_all(&driver.replies(b)), if is_late { "['k' 'x']" } else { "['k' 'last']" });
    }
}

#[test]
fn a_crowd_is_served_in_order_and_in_portions() {
    let group = ("XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS s >", "XADD s * f v");
    for (request, addition) in [("BLPOP k 0", "RPUSH k x"), group] {
        let mut driver = Driver::new();
        driver.ask(OPERATOR, "XGROUP CREATE s g 0 MKSTREAM");
        for id in (100..10_100).rev() {
            driver.engine.attach(id, new_session(Origin::default()), 0).unwrap();
            run(&mut driver, id, request, 0);
        }
        assert!(driver.ask(OPERATOR, "INFO clients").contains("blocked_clients:10000"));
        for id in (2_100..10_100).rev() {
            assert_eq!(run(&mut driver, OPERATOR, addition, 0)[1].client, id);
            assert_eq!(driver.engine.wake_ms(driver.conditions), None, "the others are not visited");
            driver.engine.commit(driver.engine.table().position());
        }
        driver.ask(OPERATOR, "MULTI");
        (0..2_000).for_each(|_| drop(driver.ask(OPERATOR, addition)));
        driver.conditions.may_take_long = true;
        let mut served = run(&mut driver, OPERATOR, "EXEC", 0);
        assert!(served.len() < 1_000);
        while driver.engine.wake_ms(driver.conditions).is_some() {
            driver.engine.commit(driver.engine.table().position());
            served.extend(tick(&mut driver, 0));
        }
        assert!(served[1..].iter().map(|it| it.client).eq((100..2_100).rev()));
        assert!(driver.ask(OPERATOR, "INFO memory").contains("mem_clients_normal:0"));
    }
}
