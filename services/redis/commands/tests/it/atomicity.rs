//! A transaction or script is whole or absent at every limit.

use quorate_commands::{Response, SessionUpdate, may_remove};

use crate::common::{Driver, OPERATOR};
use crate::scenario::run;

fn cache(mebibytes: u64, lines: &str) -> Driver {
    let mut driver = Driver::new();
    driver.conditions.memory_limit = mebibytes << 20;
    lines.split(';').for_each(|line| assert!(!driver.ask(OPERATOR, line).starts_with('-'), "{line:.80}"));
    driver
}

fn transact(driver: &mut Driver, lines: &str) -> String {
    driver.ask(OPERATOR, "MULTI");
    lines.split(';').for_each(|line| assert_eq!(driver.ask(OPERATOR, line), "QUEUED"));
    driver.ask(OPERATOR, "EXEC")
}

#[track_caller]
fn assert_absent(driver: &mut Driver, error: &str, act: impl FnOnce(&mut Driver) -> String) {
    let digest = driver.engine.table().digest();
    let reply = act(driver);
    assert!(reply.starts_with('-') && reply.contains(error), "{error}: {reply:.300}");
    assert_eq!(driver.engine.table().digest(), digest, "{reply}");
}

#[test]
fn a_congested_cache_removes_only_what_has_a_small_reply() {
    let job = "x".repeat(100_000);
    let mut driver = cache(8, &format!("RPUSH jobs {job} small;SET value {job}"));
    driver.conditions.is_congested = true;
    for line in [
        "LPOP jobs",
        "BLPOP jobs 0",
        "GETDEL value",
        "SET value 1 GET",
        "EVAL return(redis.call(ARGV[1],KEYS[1])) 1 jobs lpop",
    ] {
        assert_absent(&mut driver, "have not read", |driver| driver.ask(OPERATOR, line));
    }
    assert_absent(&mut driver, "have not read", |driver| transact(driver, "GET value;DEL value"));
    assert!(driver.ask(OPERATOR, "RPOP jobs").contains("small"));
    assert!(transact(&mut driver, "GET value").contains(&job));
}

#[test]
fn a_result_needs_no_room_for_the_value_that_it_replaces() {
    let members = |from| String::from_iter((from..from + 160).map(|at| format!(" 1 {at:01000}")));
    let mut driver = cache(1, &format!("ZADD total{};ZADD today{}", members(0), members(100)));
    assert_eq!(driver.ask(OPERATOR, "ZUNIONSTORE total 2 total today"), "260");
    assert_eq!(driver.ask(OPERATOR, "COPY today total REPLACE"), "1");
}

#[test]
fn memory_is_decided_once_before_a_transaction() {
    for policy in ["noeviction", "allkeys-lru"] {
        let mut driver = cache(1, &format!("CONFIG SET maxmemory-policy {policy};SETRANGE a 600000 x"));
        let push = r#"EVAL 'return redis.call("rpush", "q", 1)' 0"#;
        let lines = format!("SET b {};{push};SETBIT c 99 1;DBSIZE", "x".repeat(600_000));
        assert_eq!(transact(&mut driver, &lines), "[OK 1 0 4]");
    }
}

#[test]
fn a_limit_that_redis_lacks_undoes_the_whole_transaction_or_script() {
    let mut driver = cache(1, "SET job 1;SETRANGE a 900000 x;SADD s 1;XADD x 1 f v");
    for (lines, error) in [
        ("COPY a b;COPY a c", "OOM"),
        ("SETBIT b 99999999 1", "OOM"),
        ("SRANDMEMBER s -2000000", "at least"),
        (&format!("XGROUP CREATE x {} 0", "g".repeat(2000)), "1024 bytes"),
        (&format!("RENAME a a1;SORT s{}", " GET a*".repeat(80)), "SORT needs"),
    ] {
        let lines = format!("INCR n;{lines};DEL job");
        assert_absent(&mut driver, error, |driver| transact(driver, &lines));
        let script = format!("EVAL 'redis.pcall(\"{}\")' 0", lines.replace(' ', "\",\""));
        let script = script.replace(';', "\") redis.pcall(\"");
        assert_absent(&mut driver, error, |driver| driver.ask(OPERATOR, &script));
        assert_absent(&mut driver, error, |driver| transact(driver, &format!("DEL job;{script}")));
    }
    for (script, error) in [
        ("string.rep(1, 2^30)", "MiB"),
        (&"a=1 ".repeat(40_000), "too long"),
        ("loadstring(([[a=1 ]]):rep(4e4))", "too long"),
        ("local t = {} t[1] = t return t", "stack limit"),
        ("string.rep(1, 2000):match(([[1?]]):rep(2000))", "too complex"),
    ] {
        assert_absent(&mut driver, error, |driver| transact(driver, &format!("DEL job;EVAL '{script}' 0")));
    }
    driver.ask(OPERATOR, "CONFIG SET maxmemory 1");
    let lines = r#"EVAL 'redis.call("set", "done", 1)' 0;DEL job"#;
    assert_absent(&mut driver, "OOM", |driver| transact(driver, lines));
    driver.assert_replicated();
}

#[test]
fn a_rollback_also_restores_the_session_the_settings_and_the_users() {
    let mut driver = cache(1, "SET job 1");
    let lines = "DEL job;SELECT 1;CONFIG SET maxmemory 1;ACL SETUSER new;SUBSCRIBE c;SETBIT b 99999999 1";
    assert_absent(&mut driver, "EXECABORT", |driver| transact(driver, lines));
    for _ in 0..2 {
        let replies = ["SET job 1 GET", "ACL USERS", "PUBLISH c m"].map(|line| driver.ask(OPERATOR, line));
        assert_eq!(replies, ["'1'", "['default']", "0"]);
        driver.change_leader();
    }
}

#[test]
fn all_commands_and_scripts_of_a_transaction_share_one_limit_on_mutations() {
    let mut driver = cache(256, &format!("RPUSH a {}", "x".repeat(1 << 20)));
    for line in ["LMOVE a a LEFT RIGHT", r#"EVAL 'redis.call("rpoplpush", "a", "a")' 0"#] {
        let lines = [line, "SORT a ALPHA STORE b"].repeat(40).join(";");
        assert_absent(&mut driver, "writes too much", |driver| transact(driver, &lines));
    }
}

#[test]
fn nothing_is_removed_for_a_reply_that_is_too_large() {
    let mut driver = cache(128, "SETRANGE a 68000000 x;SET job 1");
    driver.conditions.memory_limit = 8 << 20;
    assert!(driver.ask(OPERATOR, "GETDEL a").contains("nothing was changed"));
    assert!(transact(&mut driver, "SELECT 0;GETDEL job;GET a").contains("nothing was changed"));
    assert_eq!(driver.ask(OPERATOR, "EXISTS a job"), "2");
}

#[test]
fn a_rollback_restores_the_protocol_and_leaves_no_client_with_stale_keys() {
    let mut driver = cache(1, "HELLO 3;CLIENT TRACKING ON;GET a");
    driver.conditions.may_take_long = true;
    let responses =
        run(&mut driver, OPERATOR, "MULTI;CLIENT TRACKING OFF;HELLO 2;SETBIT b 99999999 1;EXEC", 0);
    assert!(
        matches!(&responses[1].response, Response::Push(bytes) if bytes.ends_with(b"invalidate\r\n_\r\n"))
    );
    assert!(driver.ask(OPERATOR, "HGETALL a").starts_with('{'));
}

#[test]
fn exec_may_remove_data_only_if_a_queued_command_may() {
    for (line, removes) in [("MULTI;GETEX a;EXPIRE a 9", false), ("MULTI;LPOP a", true)] {
        let Response::Answer(answer) = run(&mut Driver::new(), OPERATOR, line, 0).remove(0).response else {
            panic!()
        };
        let SessionUpdate::Append(session) = answer.session else { panic!() };
        assert_eq!(may_remove(&session, b"*1\r\n$4\r\nEXEC\r\n"), removes);
    }
}
