//! Sessions, commits, limits and settings: all that a single Redis cannot be an oracle for.

use quorate_commands::{ClientId, Engine, Postponed};
use quorate_protocol::Random;
use quorate_resp::encode_request;
use quorate_table::Table;

use crate::common::{Driver, OPERATOR, START_MS, words};

/// Runs lines of the form `request => reply`. An expected reply that ends with `...` is matched as a prefix.
#[track_caller]
fn expect(driver: &mut Driver, client: ClientId, script: &str) {
    for line in script.lines() {
        let (request, expected) = line.split_once("=>").unwrap();
        let reply = driver.ask(client, request);
        match expected.trim().strip_suffix("...") {
            Some(prefix) => assert!(reply.starts_with(prefix), "{request:.80}: {reply}"),
            None => assert_eq!(reply, expected.trim(), "{request:.80}"),
        }
    }
}

fn connected() -> (Driver, ClientId) {
    let mut driver = Driver::new();
    let client = driver.connect();
    (driver, client)
}

fn move_to_another_engine(driver: &mut Driver) {
    let table = std::mem::replace(driver.engine.table_mut(), Table::new([0, 0]));
    driver.engine = Engine::new(table, Box::new(()), Random::new(2));
    driver.change_leader();
}

/// Runs a request without a commit, and returns the position that its answer waits for.
fn needs(driver: &mut Driver, client: ClientId, line: &str) -> Result<u64, Postponed> {
    let mut request = Vec::new();
    encode_request(&words(line), &mut request);
    driver.engine.run(client, &request, 0, driver.conditions)?;
    Ok(driver.engine.responses().next().unwrap().needs)
}

#[test]
fn a_session_moves_to_another_engine_within_a_transaction() {
    let (mut driver, client) = connected();
    expect(&mut driver, OPERATOR, "CONFIG SET requirepass secret => OK");
    let script = "HELLO 3 AUTH default secret SETNAME worker => {'server'...
        SELECT 3 => OK
        MULTI => OK";
    expect(&mut driver, client, script);
    for round in 1..=200 {
        expect(&mut driver, client, "INCR a => QUEUED");
        if round % 50 == 0 {
            move_to_another_engine(&mut driver);
        }
    }
    expect(&mut driver, client, "EXEC => [1 2 3...");
    move_to_another_engine(&mut driver);
    let script = "CLIENT GETNAME => 'worker'
        CONFIG GET databases => {'databases' '16'}
        MULTI => OK
        EXEC => []";
    expect(&mut driver, client, script);
    expect(&mut driver, OPERATOR, "SELECT 3 => OK\n GET a => '200'");
    driver.assert_replicated();
}

#[test]
fn lost_watches_fail_one_transaction() {
    let (mut driver, client) = connected();
    expect(&mut driver, client, "WATCH a => OK");
    move_to_another_engine(&mut driver);
    expect(&mut driver, client, "WATCH b => OK\n MULTI => OK\n INCR a => QUEUED\n EXEC => *nil");
    expect(&mut driver, client, "WATCH a => OK\n MULTI => OK\n INCR a => QUEUED\n EXEC => [1]");
}

#[test]
fn a_slow_transaction_is_rolled_back_and_takes_effect_once() {
    let (mut driver, client) = connected();
    let script = "SETRANGE long 999 x => 1000
        WATCH a => OK
        MULTI => OK
        INCR a => QUEUED
        LCS long long LEN => QUEUED";
    expect(&mut driver, client, script);
    assert_eq!(needs(&mut driver, client, "EXEC"), Err(Postponed::Slow));
    expect(&mut driver, OPERATOR, "GET a => nil");
    expect(&mut driver, client, "EXEC => [1 1000]");
    driver.assert_replicated();
}

#[test]
fn an_answer_waits_for_the_mutations_that_it_has_seen() {
    let (mut driver, client) = connected();
    expect(&mut driver, OPERATOR, "SELECT 1 => OK\n SET a 1 => OK");
    let written = needs(&mut driver, client, "SET a 2").unwrap();
    assert_eq!(written, driver.engine.table().position());
    assert!(needs(&mut driver, client, "GET b").unwrap() < written);
    for line in ["GET a", "SETNX a 3", "MEMORY USAGE a", "DBSIZE", "SCAN 0", "KEYS *", "RANDOMKEY"] {
        assert_eq!(needs(&mut driver, client, line), Ok(written), "{line}");
    }
    for line in ["MOVE a 0", "COPY a a DB 0"] {
        assert_eq!(needs(&mut driver, OPERATOR, line), Ok(written), "{line}");
    }
    for line in ["DEL a", "GET a", "FLUSHDB"] {
        assert_eq!(needs(&mut driver, client, line), Ok(written + 1), "{line}");
    }
    let configured = needs(&mut driver, OPERATOR, "CONFIG SET durability async");
    assert_eq!(configured, Ok(driver.engine.table().position()));
    assert_eq!(needs(&mut driver, client, "SET a 3"), Ok(0));
}

#[test]
fn a_full_cache_refuses_or_evicts() {
    let (mut driver, client) = connected();
    let set = |key: u32| format!("SET {key} {key:01000}");
    expect(&mut driver, client, "CONFIG SET maxmemory 100k => OK");
    let taken = (0..200).take_while(|key| driver.ask(client, &set(*key)) == "OK").count();
    assert!((50..100).contains(&taken), "{taken}");
    let script = "CONFIG SET maxmemory-policy volatile-lru => OK
        SET a 1 => -OOM...
        CONFIG SET maxmemory-policy allkeys-lru => OK";
    expect(&mut driver, client, script);
    (200..500).for_each(|key| assert_eq!(driver.ask(client, &set(key)), "OK"));
    assert!(driver.engine.counters().evicted > 250 && driver.engine.table().memory() < 110_000);
    driver.assert_replicated();
}

#[test]
fn small_requests_cannot_outgrow_the_memory() {
    let (mut driver, client) = connected();
    driver.conditions.memory_limit = 1_000_000;
    let script = "SETRANGE a 1000000 x => -OOM...
        SETRANGE a 600000 x => 600001
        SETRANGE b 600000 x => -OOM...
        COPY a b => -OOM...
        DBSIZE => 1";
    expect(&mut driver, client, script);
}

#[test]
fn transactions_and_watches_of_all_clients_share_a_budget() {
    let (mut driver, client) = connected();
    let greedy = driver.connect();
    let large = "x".repeat(40_000);
    driver.conditions.memory_limit = 100_000;
    expect(&mut driver, greedy, &format!("WATCH {large} => OK"));
    expect(&mut driver, client, &format!("WATCH {large} => -OOM...\n MULTI => OK\n EXEC => *nil"));
    expect(&mut driver, client, &format!("MULTI => OK\n SET a {large} => -OOM...\n EXEC => -EXECABORT..."));
    driver.disconnect(greedy);
    for end in ["DISCARD => OK", "RESET => RESET", "QUIT => OK"] {
        driver.conditions.memory_limit = 100_000;
        expect(&mut driver, client, &format!("MULTI => OK\n SET a {large} => QUEUED"));
        driver.conditions.memory_limit = 1;
        expect(&mut driver, client, end);
    }
    assert!(driver.ask(OPERATOR, "INFO memory").contains("mem_clients_normal:0"));
}

#[test]
fn nobody_gets_in_without_the_password() {
    let mut driver = Driver::locked();
    let client = driver.connect();
    expect(&mut driver, client, "PING => -NOAUTH...\n AUTH '' => -WRONGPASS...\n HELLO 3 => -NOAUTH...");
    expect(&mut driver, OPERATOR, "CONFIG SET requirepass secret => OK");
    let script = "AUTH wrong => -WRONGPASS...
        AUTH other secret => -WRONGPASS...
        GET a => -NOAUTH...
        AUTH secret => OK
        CONFIG GET requirepass => []
        SELECT 16 => -ERR DB index is out of range
        FLUSHALL => OK
        RESET => RESET";
    expect(&mut driver, client, script);
    move_to_another_engine(&mut driver);
    expect(&mut driver, client, "GET a => -NOAUTH...\n AUTH secret => OK");
}

#[test]
fn settings_change_together_or_not_at_all() {
    let (mut driver, client) = connected();
    for refused in ["maxmemory 2gb", "durability async", "databases 1", "dir /"] {
        expect(&mut driver, client, &format!("CONFIG SET maxmemory-policy allkeys-lru {refused} => -ERR..."));
    }
    expect(&mut driver, client, "CONFIG GET *-policy => ['maxmemory-policy' 'noeviction']");
    expect(&mut driver, OPERATOR, "CONFIG SET durability none => -ERR...");
    let mut driver = Driver::locked();
    expect(&mut driver, OPERATOR, "CONFIG SET requirepass '' durability none => OK\n SET a 1 => OK");
    driver.change_leader();
    expect(&mut driver, OPERATOR, "DBSIZE => 0\n CONFIG SET durability sync => -ERR...");
}

#[test]
fn a_clock_that_may_be_ahead_deletes_no_key() {
    let (mut driver, client) = connected();
    driver.conditions.time.now_us += 60_000_000;
    expect(&mut driver, client, &format!("SET a 1 => OK\n PEXPIREAT a {} => 1", START_MS + 1));
    expect(&mut driver, client, "PTTL a => 0\n EXPIRE a 0 => 1\n EXISTS a => 0");
}

#[test]
fn the_cost_of_a_pattern_is_bounded() {
    let (mut driver, client) = connected();
    expect(&mut driver, client, &format!("SET {} 1 => OK", "a".repeat(10_000)));
    expect(&mut driver, client, &format!("KEYS {}b => []", "a*".repeat(100)));
    expect(&mut driver, client, &format!("KEYS *{}b => -ERR the pattern...", "a".repeat(5_000)));
}

#[test]
fn a_client_can_be_muted_and_killed() {
    let (mut driver, client) = connected();
    expect(&mut driver, client, "CLIENT REPLY SKIP =>");
    move_to_another_engine(&mut driver);
    let script = "INCR a =>
        INCR a => 2
        CLIENT REPLY OFF =>
        INCR a =>
        CLIENT REPLY ON => OK
        CLIENT KILL TYPE normal => 0";
    expect(&mut driver, client, script);
    expect(&mut driver, OPERATOR, "CLIENT KILL TYPE normal => 1");
    assert!(driver.is_closed(client));
}

#[test]
fn searches_delete_the_expired_keys_that_they_meet() {
    let (mut driver, client) = connected();
    expect(&mut driver, client, "SET a 1 EXAT 1 => OK\n SCAN 0 => ['0' []]\n DBSIZE => 0");
    expect(&mut driver, client, "SET a 1 EXAT 1 => OK\n RANDOMKEY => nil\n DBSIZE => 0");
}
