//! `WAIT`, reads at a follower, and Sentinel's answers.

use quorate_commands::{LocalCall, Origin, new_session};
use quorate_resp::encode_request;

use crate::common::{Driver, OPERATOR, START_MS, words};

fn configured(settings: &str) -> Driver {
    let mut driver = Driver::locked();
    assert_eq!(driver.ask(OPERATOR, &format!("CONFIG SET {settings}")), "OK");
    driver
}

fn commit(driver: &mut Driver) {
    driver.engine.commit(driver.engine.table().position());
    driver.advance(0);
}

/// Turns the engine into a follower, and offers it a new connection's requests, which `;` separates in
/// `lines`. Returns the raw replies, with spaces for line breaks.
pub fn offer(driver: &mut Driver, has_leader: bool, lines: &str) -> String {
    let mut requests = Vec::new();
    lines.split(';').for_each(|line| encode_request(&words(line), &mut requests));
    let session = new_session(Origin::default());
    let call = LocalCall { client: 9, session: &session, requests: &requests, has_leader };
    driver.engine.follow();
    let position = driver.engine.table().position();
    let answer = driver.engine.run_locally(call, driver.conditions, &mut |_| false).unwrap_or_default();
    assert_eq!(driver.engine.table().position(), position, "{lines} writes");
    String::from_utf8_lossy(&answer.replies).trim().replace("\r\n", " ")
}

#[test]
fn writes_at_an_earlier_leader_stay_in_doubt_until_that_is_reported_and_the_client_writes_again() {
    let mut driver = configured("durability async requirepass ''");
    let careful = driver.connect();
    driver.ask(careful, "SET a 1");
    driver.ask(OPERATOR, "SET b 1");
    commit(&mut driver);
    assert_eq!(driver.ask(careful, "WAITAOF 1 0 0"), "[1 0]");
    driver.change_leader_after(2, "PING");
    assert_eq!(driver.ask(careful, "WAITAOF 1 0 0"), "[1 0]");
    for expected in ["[0 0]", "[1 0]"] {
        driver.ask(OPERATOR, "SET b 2");
        commit(&mut driver);
        (0..2).for_each(|_| assert_eq!(driver.ask(OPERATOR, "WAITAOF 1 0 0"), expected));
    }
}

#[test]
fn a_wait_that_cannot_block_claims_nothing() {
    let mut driver = configured("durability async");
    let replies = ["MULTI", "SET a 1", "WAITAOF 1 0 0", "EXEC"].map(|line| driver.ask(OPERATOR, line));
    assert_eq!(replies[3], "[OK [0 0]]");
    let mut driver = configured("durability none");
    assert_eq!(driver.ask(OPERATOR, "WAIT 1 0"), "0");
    assert_eq!(driver.ask(OPERATOR, "WAIT 1 -1"), "-ERR timeout is negative");
    assert!(driver.ask(OPERATOR, "WAITAOF 1 0 0").contains("appendonly is disabled"));
}

#[test]
fn a_follower_hides_expired_keys_and_answers_only_quick_reads() {
    let mut driver = configured("reads any requirepass ''");
    for line in ["SET brief 1 PX 5", "SELECT 1", "SETRANGE large 9000000 x"] {
        driver.ask(OPERATOR, line);
    }
    assert_eq!(offer(&mut driver, true, "GET brief; DEL brief; GET brief"), "$1 1");
    driver.set_time(START_MS + 10);
    assert_eq!(offer(&mut driver, true, "GET brief; RANDOMKEY; SCAN 0"), "$-1 $-1 *2 $1 0 *0");
    assert_eq!(offer(&mut driver, false, "SELECT 1; GET large").len(), "+OK".len());
    for line in ["MULTI", "WATCH a", "EVAL_RO return 0", "XREAD BLOCK 0 STREAMS a $", "SUBSCRIBE a"] {
        assert_eq!(offer(&mut driver, false, line), "", "{line}");
    }
}

#[test]
fn a_follower_checks_logins_only_without_a_leader() {
    let mut driver = configured("reads any requirepass secret");
    assert_eq!(offer(&mut driver, true, "AUTH secret"), "");
    assert_eq!(offer(&mut driver, false, "AUTH secret; PING; GET a"), "+OK +PONG $-1");
    assert!(offer(&mut driver, false, "AUTH wrong; GET a").ends_with("-NOAUTH Authentication required."));
}

#[test]
fn readonly_applies_to_one_connection_and_only_the_operator_chooses_for_all() {
    let mut driver = Driver::new();
    let client = driver.connect();
    assert!(driver.ask(client, "CONFIG SET reads any").contains("quorate cache set"));
    assert!(driver.ask(OPERATOR, "CONFIG SET reads bounded=-1").contains("bounded=MS"));
    assert_eq!(offer(&mut driver, false, "PING"), "");
    // A password may have been set since this replica was cut off.
    assert_eq!(offer(&mut driver, false, "READONLY; GET a"), "");
    assert_eq!(offer(&mut configured("durability none reads any requirepass ''"), false, "GET a"), "");
}

#[test]
fn sentinel_knows_no_other_master() {
    let mut driver = Driver::new();
    assert_eq!(driver.ask(OPERATOR, "SENTINEL GET-MASTER-ADDR-BY-NAME other"), "*nil");
    for query in ["MASTER", "REPLICAS", "SLAVES", "SENTINELS", "CKQUORUM"] {
        assert!(driver.ask(OPERATOR, &format!("SENTINEL {query} other")).contains("No such master"));
    }
}

#[test]
fn a_follower_describes_the_server_only_without_a_leader() {
    let mut driver = configured("reads any requirepass ''");
    for line in ["INFO", "ROLE", "COMMAND", "COMMAND DOCS get"] {
        assert_eq!(offer(&mut driver, true, line), "");
        assert!(offer(&mut driver, false, line).starts_with(['$', '*']), "{line}");
    }
    assert!(offer(&mut driver, false, "INFO").contains("quorate_leader: "));
}

#[test]
fn a_follower_counts_a_hyperloglog_without_caching_the_count() {
    let mut driver = configured("reads any requirepass ''");
    driver.ask(OPERATOR, "PFADD log a b c");
    commit(&mut driver);
    assert_eq!(offer(&mut driver, true, "PFCOUNT log"), ":3");
}
