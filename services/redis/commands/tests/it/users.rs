//! Where rights are checked, and what becomes of clients when their user changes.

use quorate_resp::Frame;
use quorate_table::{Edit, SYSTEM};

use crate::common::{OPERATOR, START_MS, show_all};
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
fn a_withdrawn_right_ends_the_stream_that_it_began() {
    for (stream, harmless, withdrawal) in [
        ("MONITOR", "-get", "-monitor"),
        ("SUBSCRIBE c", "-psubscribe", "-@all"),
        ("PSUBSCRIBE c*", "-subscribe", "-psubscribe"),
        ("SSUBSCRIBE c", "-subscribe", "-ssubscribe"),
        ("CLIENT TRACKING ON", "-client|kill", "-client|tracking"),
        ("CLIENT TRACKING ON BCAST", "-get", "resetkeys ~a*"),
        ("CLIENT TRACKING ON BCAST PREFIX a PREFIX b", "resetkeys ~a* ~b*", "resetkeys ~a*"),
    ] {
        let (mut driver, [admin, a, _]) = three_clients();
        driver.ask(admin, "ACL SETUSER u on nopass +@all ~* &*");
        driver.ask(a, "AUTH u p");
        assert!(!driver.ask(a, stream).starts_with('-'));
        let closed = [harmless, withdrawal].map(|rules| {
            assert_eq!(driver.ask(admin, &format!("ACL SETUSER u {rules}")), "OK");
            driver.is_closed(a)
        });
        assert_eq!(closed, [false, true], "{stream}");
    }
}

#[test]
fn a_withdrawn_password_ends_all_logins_but_the_callers() {
    for (before, change, ends) in [
        ("", "CONFIG SET requirepass p", true),
        ("", "ACL SETUSER default >p", true),
        (">p", "CONFIG SET requirepass q", true),
        (">p >q", "CONFIG SET requirepass p", true),
        (">p >q", "ACL SETUSER default <q", true),
        (">p", "ACL SETUSER default off", true),
        (">p", "CONFIG SET requirepass p", false),
        (">p", "CONFIG SET requirepass ''", false),
        (">p", "ACL SETUSER default >q", false),
        (">p", "ACL SETUSER default reset on >p +@all", false),
    ] {
        let (mut driver, clients @ [caller, present, absent]) = three_clients();
        driver.ask(OPERATOR, &format!("ACL SETUSER default {before}"));
        assert_eq!(clients.map(|client| driver.ask(client, "AUTH default p")), ["OK"; 3]);
        driver.engine.detach(absent);
        assert_eq!(driver.ask(caller, change), "OK");
        assert_eq!(driver.is_closed(present), ends, "{change}");
        driver.change_leader();
        assert_eq!([caller, absent].map(|it| driver.ask(it, "PING") == "PONG"), [true, !ends], "{change}");

        assert_eq!(driver.ask(caller, "ACL SETUSER default on resetpass >second"), "OK");
        let later = driver.connect();
        assert_eq!(driver.ask(later, "AUTH second"), "OK");
        assert_eq!(driver.ask(caller, "CONFIG SET requirepass third"), "OK");
        assert_eq!([caller, later].map(|client| driver.is_closed(client)), [false, true]);
        driver.ask(OPERATOR, "CONFIG SET requirepass fourth");
        assert!(driver.is_closed(caller));
        driver.assert_replicated();
    }
}

#[test]
fn a_user_lists_only_keys_that_it_may_read() {
    let (mut driver, [admin, a, _]) = three_clients();
    driver.ask(admin, "ACL SETUSER u on nopass +@all ~mail:* %W~s* ~?*x");
    driver.ask(admin, "MSET mail:1 a secret b");
    driver.ask(a, "AUTH u p");
    let refused = "KEYS *;KEYS mail*;KEYS s*;KEYS [ms]*;SCAN 0;SCAN 0 MATCH mail:* MATCH *;SCAN 0 TYPE match;\
        RANDOMKEY;CLUSTER GETKEYSINSLOT 1 1;CLIENT TRACKING ON BCAST;\
        CLIENT TRACKING ON BCAST PREFIX mail: PREFIX s;EVAL 'return redis.call(\"keys\",\"*\")' 0";
    for line in refused.split(';') {
        assert!(driver.ask(a, line).contains("no permissions to read all keys"), "{line}");
    }
    assert_eq!(driver.ask(a, "KEYS mail:*"), "['mail:1']");
    assert_eq!(driver.ask(a, "SCAN 0 COUNT 99 MATCH mail:?"), "['0' ['mail:1']]");
    assert_eq!(driver.ask(a, "CLIENT TRACKING ON BCAST PREFIX mail:"), "OK");
    driver.ask(admin, "ACL SETUSER u %R~*");
    assert_eq!(driver.ask(a, "KEYS s*"), "['secret']");
}

#[test]
fn a_user_hears_only_of_keys_that_it_may_read() {
    let (mut driver, [admin, a, other]) = three_clients();
    driver.ask(admin, "ACL SETUSER u on nopass +@all ~mail:* &*");
    driver.ask(admin, "CONFIG SET notify-keyspace-events KEA");
    driver.ask(other, "SUBSCRIBE __keyspace@0__:secret __keyspace@0__:mail:1");
    driver.ask(a, "HELLO 3 AUTH u p");
    driver.ask(a, "PSUBSCRIBE *");
    driver.ask(admin, "MSET mail:1 a secret b");
    driver.change_leader_after(2, "MSET mail:2 a secret b");
    // Its own command finds the expired key.
    driver.ask(admin, "PEXPIRE secret 1");
    driver.set_time(START_MS + 10);
    driver.ask(a, "SCAN 0 MATCH mail:* COUNT 99");
    let heard = show_all(&driver.pushes(a));
    assert!(heard.contains("mail:1") && heard.contains("mail:2") && !heard.contains("secret"), "{heard}");
    assert!(show_all(&driver.pushes(other)).contains("'expired'"));
    assert_eq!(driver.ask(a, "PUBSUB CHANNELS"), "['__keyspace@0__:mail:1']");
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
