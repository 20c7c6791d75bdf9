//! Where rights are checked, and what becomes of clients when their user changes.

use quorate_resp::Frame;
use quorate_table::{Edit, SYSTEM};

use crate::common::OPERATOR;
use crate::scenario::{play, three_clients};

#[test]
fn rights_are_checked_when_a_request_is_executed() {
    play(
        "a ACL SETUSER u on >p +@all ~k* '(~x) +get)' => a: OK
        b AUTH u p;ACL WHOAMI;GET x);GET x => b: OK 'u' nil -NOPERM No permissions to access a key
        b EVAL 'return {redis.acl_check_cmd(\"get\",\"k\"),redis.acl_check_cmd(\"get\",\"x\")}' 0 => b: [1 nil]
        b EVAL 'return redis.pcall(\"get\",\"x\")' 0 => \
            b: -ERR ACL failure in script: No permissions to access a key
        b EVAL 'return redis.acl_check_cmd(\"zunionstore\")' 0 => b: 1
        b MULTI;GET k => b: OK QUEUED
        c AUTH u p;BLPOP k 0 => c: OK
        a ACL SETUSER u resetkeys;LPUSH k 1 => a: OK 1 | c: -NOPERM No permissions to access a key
        b EXEC => b: [-NOPERM ACLs rules changed between the moment the transaction was accumulated and the \
            EXEC call. This command is no longer allowed for the following reason: no permission to touch \
            the specified keys]",
    );
}

#[test]
fn clients_that_lose_their_user_or_channel_are_closed() {
    for (change, closed) in [("ACL SETUSER u resetchannels &a", [false, true]), ("ACL DELUSER u", [true; 2])]
    {
        for is_absent in [false, true] {
            let (mut driver, [admin, a, b]) = three_clients();
            driver.ask(admin, "ACL SETUSER u on nopass +@all &a &b");
            for (client, line) in [(a, "SUBSCRIBE a"), (b, "SUBSCRIBE b")] {
                driver.ask(client, "AUTH u p");
                driver.ask(client, line);
                if is_absent {
                    driver.engine.detach(client);
                }
            }
            driver.ask(admin, change);
            driver.ask(admin, "ACL SETUSER u on nopass +@all &a");
            if is_absent {
                driver.change_leader();
                assert_eq!([a, b].map(|client| driver.ask(client, "PING").is_empty()), closed);
            }
            assert_eq!([a, b].map(|client| driver.is_closed(client)), closed);
            driver.assert_replicated();
        }
    }
}

#[test]
fn the_operators_new_password_ends_the_logins_of_the_default_user() {
    let (mut driver, [a, b, other]) = three_clients();
    driver.ask(other, "ACL SETUSER u on >p +@all");
    driver.ask(other, "AUTH u p");
    driver.ask(a, "PSUBSCRIBE *");
    driver.ask(OPERATOR, "CONFIG SET requirepass old");
    assert!(driver.is_closed(a), "it came in while the cache was open");
    assert_eq!(driver.ask(b, "AUTH old"), "OK");
    driver.ask(OPERATOR, "CONFIG SET requirepass old");
    driver.ask(other, "CONFIG SET requirepass as-in-redis");
    assert_eq!(driver.ask(b, "PING"), "PONG");
    driver.engine.detach(b);
    driver.ask(OPERATOR, "CONFIG SET requirepass new");
    driver.change_leader();
    assert_eq!([b, other].map(|client| driver.ask(client, "PING")), ["", "PONG"]);
    driver.assert_replicated();
}

#[test]
fn a_new_password_does_not_enable_the_default_user() {
    for rules in ["off", "reset"] {
        let (mut driver, [a, b, _]) = three_clients();
        driver.ask(a, "ACL SETUSER admin on >secret +@all");
        driver.ask(a, "AUTH admin secret");
        driver.ask(a, &format!("ACL SETUSER default {rules}"));
        for client in [a, OPERATOR] {
            assert_eq!(driver.ask(client, "CONFIG SET requirepass new"), "OK");
            assert!(driver.ask(b, "AUTH new").starts_with("-WRONGPASS"));
        }
    }
}

#[test]
fn stored_rules_are_read_or_fail_closed() {
    for (rule, is_read) in [("-later", true), ("\n%R~a -@all", true), ("-@later", false), ("\ndb=1", false)] {
        let (mut driver, [a, b, _]) = three_clients();
        driver.ask(a, "PING");
        let text = format!("0\non nopass ~* &* +@all {rule}");
        let edit = Edit::SetField { field: b"default", value: text.as_bytes() };
        driver.engine.table_mut().write(SYSTEM, b"users", edit);
        driver.advance(0);
        driver.change_leader();
        assert_eq!([a, b].map(|client| driver.ask(client, "GET k") == "nil"), [is_read; 2]);
    }
}

#[test]
fn the_log_groups_denials_and_is_bounded() {
    let (mut driver, [a, ..]) = three_clients();
    (0..400).for_each(|round| drop(driver.ask(a, &format!("AUTH u{} p", round / 2))));
    let newest = "[['count' 2 'reason' 'auth' 'context' 'toplevel' 'object' 'AUTH' 'username' 'u199'";
    assert!(driver.ask(a, "ACL LOG 1").starts_with(newest));
    assert!(matches!(driver.call(a, &["ACL", "LOG", "999"]), Frame::Array(all) if all.len() == 128));
}

#[test]
fn passwords_come_from_the_environment() {
    play("a ACL GENPASS 9 => a: 'a5a'");
}
