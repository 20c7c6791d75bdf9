//! The undoing of pops whose replies were never written.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use quorate_commands::{Origin, Pops, Response, new_session};
use quorate_resp::{encode_request, split_request};

use crate::common::{Driver, OPERATOR};

const CLIENT: u64 = 77;

static NEXT_NUMBER: AtomicU64 = AtomicU64::new(1);

/// Executes requests as one call, and undoes the pops whose replies are not among the first `written` bytes.
/// Returns true if a reply is owed.
fn lose_replies(driver: &mut Driver, lines: &str, written: usize) -> bool {
    let session = new_session(Origin::default());
    let mut requests = Vec::new();
    lines.split("; ").for_each(|line| encode_request(&Vec::from_iter(line.split(' ')), &mut requests));
    driver.engine.attach(CLIENT, Bytes::clone(&session), 0).unwrap();
    driver.engine.run(CLIENT, &requests, 0, driver.conditions).unwrap();
    let Some(Response::Answer(answer)) = driver.engine.responses().next().map(|it| it.response) else {
        panic!("no answer to {lines}");
    };
    assert_eq!(answer.consumed as usize, requests.len());
    let mut pops = Pops::default();
    pops.note_answer(&session, &requests, &answer, 0);
    pops.on_written(written);
    let is_owed = pops.is_owed();
    for next in pops.into_returns() {
        let request = next.encode(7, NEXT_NUMBER.fetch_add(1, Relaxed));
        let mut args = Vec::new();
        split_request(&request, &mut args);
        driver.call(OPERATOR, &args);
    }
    is_owed
}

#[test]
fn each_kind_of_pop_is_undone_in_both_protocols() {
    let mut driver = Driver::new();
    for line in ["RPUSH l a b c d e f g h i j", "SADD s a b c", "ZADD z -inf a 0.1 b 2 c 3 d 4 e 5 f 6 g 7 h"]
    {
        driver.ask(OPERATOR, line);
    }
    let mut contents = |lines: &str| {
        assert!(!lose_replies(&mut driver, lines, 0), "{lines}");
        ["LRANGE l 0 -1", "SORT s ALPHA", "ZRANGE z 0 -1 WITHSCORES"].map(|line| driver.ask(OPERATOR, line))
    };
    let before = contents("PING");
    for lines in [
        "LPOP l; RPOP l 2; BLPOP x l 0; BRPOP l 0; LMPOP 2 x l LEFT COUNT 2; BLMPOP 0 1 l right",
        "RPOP l; LPOP l 99; LPOP l",
        "SPOP s; GET s; SPOP s 5; SPOP s 5",
        "ZPOPMIN z; ZPOPMAX z 2; BZPOPMIN z 0; BZPOPMAX x z 0; ZMPOP 1 z MIN COUNT 2; BZMPOP 0 1 z MAX",
    ] {
        for protocol in [2, 3] {
            assert_eq!(contents(&format!("HELLO {protocol}; {lines}")), before, "{lines}");
        }
    }
}

#[test]
fn only_unwritten_pops_outside_transactions_are_undone_and_in_their_database() {
    let mut driver = Driver::new();
    driver.ask(OPERATOR, "SELECT 3");
    driver.ask(OPERATOR, "RPUSH l a b c d");
    let written = "+OK\r\n$1\r\na\r\n$1\r\nb\r".len();
    driver.conditions.is_disk_full = true;
    lose_replies(&mut driver, "SELECT 3; LPOP l; LPOP l; MULTI; RPOP l; EXEC; SELECT 4", written);
    assert_eq!(driver.ask(OPERATOR, "LRANGE l 0 -1"), "['b' 'c']");
    let client = driver.connect();
    assert!(driver.ask(client, "TRANSFER RETURN 7 1 3 LPUSH l x").starts_with("-NOPERM"));
}

#[test]
fn what_cannot_be_put_back_is_owed_until_it_is_written() {
    let mut driver = Driver::new();
    for lines in [
        "SET k v; GETDEL k",
        "SET k v GET",
        "MULTI; LPOP l; EXEC",
        "EVAL return(redis.call('lpop','l')) 0",
        "SUBSCRIBE news; RESET; LPOP l",
    ] {
        driver.ask(OPERATOR, "RPUSH l a b");
        assert!(lose_replies(&mut driver, lines, 0) && !lose_replies(&mut driver, lines, 999), "{lines}");
    }
    assert!(!lose_replies(&mut driver, "SET get get; GET get", 0));
}

#[test]
fn a_key_that_expires_does_not_come_back_for_good() {
    let mut driver = Driver::new();
    for (fill, pop) in [("RPUSH k a", "BRPOP k 0"), ("SADD k a", "SPOP k"), ("ZADD k 1 a", "ZPOPMIN k")] {
        driver.ask(OPERATOR, fill);
        driver.ask(OPERATOR, "EXPIRE k 100");
        let is_owed = lose_replies(&mut driver, pop, 0);
        assert_eq!(driver.ask(OPERATOR, "TTL k"), "-2", "{pop}");
        assert!(is_owed, "{pop}");
    }
}

#[test]
fn a_return_that_is_repeated_at_the_next_leader_has_no_effect() {
    let mut driver = Driver::new();
    for id in [1, 2, 1, 2] {
        driver.ask(OPERATOR, &format!("TRANSFER RETURN 7 {id} 0 RPUSH l job{id}"));
        driver.change_leader();
    }
    assert_eq!(driver.ask(OPERATOR, "LRANGE l 0 -1"), "['job1' 'job2']");
    driver.assert_replicated();
}

#[test]
fn a_return_that_is_repeated_after_many_others_has_no_effect() {
    let mut driver = Driver::new();
    assert_eq!(driver.ask(OPERATOR, "TRANSFER RETURN 7 1 0 RPUSH l job"), "1");
    for number in 1..=5_000 {
        assert_eq!(driver.ask(OPERATOR, &format!("TRANSFER RETURN 8 {number} 0 SADD s {number}")), "1");
    }
    for chain in [7, 8] {
        driver.ask(OPERATOR, &format!("TRANSFER RETURN {chain} 1 0 RPUSH l job"));
    }
    assert_eq!(driver.ask(OPERATOR, "LLEN l"), "1");
}
