//! The limits and the sandbox of scripts, and the replication of their texts.

use std::cell::Cell;

use quorate_commands::{Engine, Environment, Interpreter};
use quorate_protocol::Random;
use quorate_scripts::Lua;
use quorate_table::Table;

use crate::common::{Driver, OPERATOR, show};

const TOO_LONG: &str = "may run for 5 seconds";
const TOO_LARGE: &str = "more than 64 MiB";

fn eval(driver: &mut Driver, script: &str) -> String {
    show(&driver.call(OPERATOR, &["EVAL", script, "0"]))
}

#[track_caller]
fn expect(driver: &mut Driver, script: &str, part: &str) {
    let reply = eval(driver, script);
    assert!(reply.contains(part), "{script:.200} => {reply:.300}");
}

fn assert_rolled_back(mut driver: Driver, reason: &str, scripts: &str) {
    let digest = driver.engine.table().digest();
    for script in scripts.lines() {
        expect(&mut driver, &format!("redis.call('incr', 'n') {script}"), reason);
        assert_eq!(driver.engine.table().digest(), digest, "{script}");
    }
    assert_eq!(eval(&mut driver, "return redis.call('incr', 'n')"), "1");
    driver.assert_replicated();
}

#[test]
fn endless_scripts_change_nothing() {
    let scripts = "while true do end
        while true do redis.pcall('incr', 'n') end
        while true do pcall(function() while true do end end) end
        local function f() while true do xpcall(f, f) end end f()
        local function f() while true do pcall(f) end end f()
        local function f() while true do coroutine.resume(coroutine.create(f)) end end f()
        return coroutine.resume(coroutine.create(function() while true do end end))
        local function f() return f() end f()
        return pcall(string.find, ('a'):rep(40), ('a*'):rep(40) .. 'b')
        local t = {} for i = 1, 90 do t = {t, t} end return t";
    assert_rolled_back(Driver::with_stopwatch(5_000), TOO_LONG, scripts);
}

#[test]
fn growing_scripts_change_nothing() {
    let scripts = "local s = 'x' while true do s = s .. s end
        local s = 'x' while true do pcall(function() s = s .. s .. s .. s .. s .. s .. s .. s end) end
        return pcall(string.rep, 'x', 2^31)
        local t, s = {}, ('x'):rep(2^20) for i = 1, 200 do t[i] = s .. i end
        local t, s = {}, ('x'):rep(2^20) for i = 1, 200 do t[i] = s end return t
        local t, s = {}, ('x'):rep(2^20) for i = 1, 200 do t[i] = s end redis.call('mset', unpack(t))
        local function f(...) f(...) end f(unpack({}, 1, 7000))";
    assert_rolled_back(Driver::new(), TOO_LARGE, scripts);
}

#[test]
fn memory_is_limited_where_the_stack_has_no_room_for_the_hook() {
    for catch in ["pcall(g)", "xpcall(g, type)", "coroutine.resume(coroutine.create(g))"] {
        let script = format!(
            "local t, e = {{}}, {{}} local function g() while true do t[#t + 1] = {{unpack(e, 1, 7000)}} end end \
            local function f(n) if n > 0 then pcall(f, n - 1) else for _ = 1, 50 do {catch} end t = #t end end \
            f(197) return t"
        );
        // Each attempt ends when the hook is due, which must be ever sooner as the memory grows.
        let arrays: usize = eval(&mut Driver::new(), &script).parse().expect(catch);
        assert!((1 << 20..64 << 20).contains(&(arrays * 7000 * 16)), "{catch}: {arrays}");
    }
}

#[test]
fn arrays_that_have_shrunk_still_count() {
    let script = |end| {
        format!(
            "local ballast, t = ('x'):rep(2^10):rep(60 * 2^10), {{}} collectgarbage() \
            for i = 1, 50 do t[i] = {{unpack({{}}, 1, 7000)}} {end} end collectgarbage() \
            for i = 1, 999 do end return 1"
        )
    };
    assert_rolled_back(Driver::new(), TOO_LARGE, &script("t[i].x = 1"));
    assert_eq!(eval(&mut Driver::new(), &script("t[i] = nil")), "1");
}

#[test]
fn comparisons_of_strings_count_as_work() {
    let script = r"local a = ('\0'):rep(2000) for i = 1, 2000 do local _ = a <= a end";
    assert_rolled_back(Driver::with_stopwatch(5_000), TOO_LONG, script);
    let script =
        r"local a, b, x, y = 'a\0a', 'a\0\255', 1, 2 return {a < b, a >= b, a <= a, a < a, x < y, a > 'a'}";
    assert_eq!(eval(&mut Driver::new(), script), "[1 nil 1 nil 1 1]");
}

#[test]
fn errors_keep_their_bytes_and_are_cut_only_in_the_reply() {
    let mut driver = Driver::new();
    for throw in ["error(text)", "assert(false, text)"] {
        let script = format!(r"local text = '\255' return select(2, pcall(function() {throw} end))");
        assert_eq!(eval(&mut driver, &script), r"'user_script:1: \xff'");
        assert!(eval(&mut driver, &format!("local text = ('x'):rep(1e5) {throw}")).len() < 5_000);
    }
}

#[test]
fn sources_that_would_compile_for_seconds_are_refused() {
    let mut driver = Driver::new();
    expect(&mut driver, &format!("local a return a{}", " or a".repeat(20_000)), "too complex");
    let nested = format!("{}{}{}", "return function() ".repeat(50), "a() ".repeat(9_999), "end ".repeat(50));
    expect(&mut driver, &nested, "too complex");
    expect(&mut driver, &format!("local a {} return 7", "a = function() return a end ".repeat(5_000)), "7");
}

#[test]
fn nothing_is_inserted_into_a_library() {
    expect(&mut Driver::new(), "table.insert(math, 1)", "readonly table");
}

#[test]
fn a_panic_in_the_interpreter_ends_only_the_script() {
    struct Faulty(Cell<u32>);

    impl Environment for Faulty {
        fn stopwatch_us(&self) -> u64 {
            assert_ne!(self.0.replace(self.0.get() + 1), 500, "a planted panic");
            0
        }

        fn interpreter(&self) -> Option<Box<dyn Interpreter>> {
            Some(Box::new(Lua::default()))
        }
    }

    let mut driver = Driver::locked();
    driver.engine = Engine::new(Table::new([3, 4]), Box::new(Faulty(Cell::new(0))), Random::new(1));
    driver.change_leader();
    assert_rolled_back(driver, "interpreter", "pcall(function() while true do end end)");
}

#[test]
fn garbage_does_not_count() {
    let script = "local s, t = ('x'):rep(2^20) for i = 1, 200 do t = s .. i end return #t";
    assert_eq!(eval(&mut Driver::new(), script), "1048579");
}

#[test]
fn writes_far_beyond_the_memory_are_rolled_back() {
    let mut driver = Driver::new();
    driver.conditions.memory_limit = 1 << 20;
    assert_rolled_back(
        driver,
        "-OOM the script",
        "for i = 1, 999 do redis.pcall('set', i, ('x'):rep(9999)) end",
    );
}

#[test]
fn nothing_overflows_the_native_stack() {
    let mut driver = Driver::new();
    let recursions = "f()
        assert(pcall(f))
        coroutine.wrap(f)()
        for _ in f do end
        string.gsub('a', '.', f)
        table.sort({1, 2, 3}, f)
        loadstring('return' .. ('{'):rep(199)) tostring(setmetatable({}, {__tostring=f}))";
    for body in recursions.lines() {
        expect(&mut driver, &format!("local function f() {body} end f()"), "stack overflow");
    }
    expect(&mut driver, &format!("return {}", "(".repeat(9_999)), "too many syntax levels");
    for link in ["+a", ".a", "()", "''"] {
        expect(&mut driver, &format!("local a return a{}", link.repeat(20_000)), "attempt to");
    }
    expect(&mut driver, &format!("return 1{}", "+1".repeat(50_000)), "too long");
    expect(&mut driver, "local t = {} t[1] = t return t", "reached lua stack limit");
}

#[test]
fn a_script_leaves_nothing_for_the_next() {
    let mut driver = Driver::new();
    for name in "io os debug package require dofile loadfile load print setfenv getfenv newproxy".split(' ') {
        expect(&mut driver, &format!("return {name}"), "nonexistent global variable");
    }
    assert_eq!(eval(&mut driver, "return {not string.dump, not loadstring('\\27Lua')}"), "[1 1]");
    let tables =
        "_G string cjson KEYS getmetatable('') getmetatable('').__index getmetatable(_G) rawget(_G,'redis')";
    for table in tables.split(' ') {
        for write in ["t[1] = 1", "rawset(t, 1, 1)", "table.insert(t, 1)", "setmetatable(t, {__index={1}})"] {
            eval(&mut driver, &format!("local t = {table} {write}"));
            let read = format!("return select(2, pcall(function() return {table}[1] end)) ~= 1");
            assert_eq!(eval(&mut driver, &read), "1", "{table}: {write}");
        }
    }
}

#[test]
fn a_slow_script_has_its_effects_once() {
    let mut driver = Driver::with_stopwatch(100);
    let subscriber = driver.connect();
    driver.ask(subscriber, "SUBSCRIBE c");
    let script = "local n = redis.call('incr', 'n') redis.call('publish', 'c', n) redis.call('select', 1) \
        for i = 1, 9999 do end return n";
    driver.ask(OPERATOR, "MULTI");
    driver.ask(OPERATOR, "INCR n");
    eval(&mut driver, script);
    assert_eq!(driver.ask(OPERATOR, "EXEC"), "[1 2]");
    assert_eq!(eval(&mut driver, script), "3");
    assert_eq!((driver.slow_calls, driver.pushes(subscriber).len()), (2, 2));
    driver.assert_replicated();
}

#[test]
fn the_scripts_of_a_transaction_share_their_time() {
    let mut driver = Driver::with_stopwatch(5_000);
    let script = "EVAL 'for i = 1, 1.5e5 do end' 0";
    assert_eq!(driver.ask(OPERATOR, script), "nil");
    for request in ["MULTI", script, script] {
        driver.ask(OPERATOR, request);
    }
    let reply = driver.ask(OPERATOR, "EXEC");
    assert!(reply.starts_with("-EXECABORT") && reply.contains(TOO_LONG), "{reply}");
}

#[test]
fn a_full_cache_refuses_only_the_first_write() {
    let mut driver = Driver::new();
    driver.ask(OPERATOR, "CONFIG SET maxmemory 1");
    expect(&mut driver, "return redis.call('set', 'a', 1)", "-OOM");
    expect(&mut driver, "redis.call('del', 'a') return redis.call('set', 'a', 1)", "OK");
    expect(&mut driver, "#!lua\nreturn 1", "-OOM");
    expect(&mut driver, "#!lua flags=no-writes\nreturn redis.call('get', 'a')", "'1'");
    expect(&mut driver, "#!lua flags=allow-oom\nreturn redis.call('set', 'a', 1)", "OK");
    driver.conditions.is_throttled = true;
    assert_eq!(driver.ask(OPERATOR, "EVAL 'return 1' 0"), "");
}

#[test]
fn a_new_leader_knows_the_loaded_scripts_and_the_newest_others() {
    let mut driver = Driver::new();
    let ids = [0, 1, 2].map(|number| eval(&mut driver, &format!("return redis.sha1hex('return {number}')")));
    eval(&mut driver, "return 0");
    assert_eq!(driver.ask(OPERATOR, "SCRIPT LOAD 'return 0'"), ids[0]);
    (1..=501).for_each(|number| _ = eval(&mut driver, &format!("return {number}")));
    driver.change_leader();
    assert_eq!(driver.ask(OPERATOR, &format!("SCRIPT EXISTS {}", ids.join(" "))), "[1 0 1]");
    assert_eq!(driver.ask(OPERATOR, &format!("EVALSHA {} 0", ids[2])), "2");
    driver.assert_replicated();
}

#[test]
fn a_script_in_use_outlasts_newer_ones_and_loaded_ones() {
    let mut driver = Driver::new();
    driver.conditions.memory_limit = 4 << 20;
    let call = format!("EVALSHA {} 0", eval(&mut driver, "return redis.sha1hex('return 0')"));
    eval(&mut driver, "return 0");
    for number in 1..1100 {
        eval(&mut driver, &format!("return {number}"));
        match number % 300 {
            0 => {
                assert_eq!(driver.ask(OPERATOR, &call), "0");
                let undone = ["MULTI", "EVAL 'return -1' 0", "SETBIT a 99999999 1", "EXEC"];
                assert!(undone.map(|line| driver.ask(OPERATOR, line))[3].starts_with("-EXECABORT"));
            }
            100 => driver.change_leader(),
            _ => {}
        }
    }
    let mut loads = (0..30).map(|number| driver.ask(OPERATOR, &format!("SCRIPT LOAD --{number:060000}")));
    assert!(loads.any(|reply| reply.contains("SCRIPT FLUSH")));
    assert_eq!(driver.ask(OPERATOR, &call), "0");
}

#[test]
fn the_time_of_scripts_is_a_setting() {
    let mut driver = Driver::with_stopwatch(5_000);
    let script = "for i = 1, 4e5 do end return 'done'";
    assert_eq!(driver.ask(OPERATOR, "CONFIG SET lua-time-limit 0"), "OK");
    expect(&mut driver, script, "5 seconds; see CONFIG SET busy-reply-threshold");
    assert_eq!(driver.ask(OPERATOR, "CONFIG SET lua-time-limit 60000"), "OK");
    driver.change_leader();
    assert_eq!(driver.ask(OPERATOR, "CONFIG GET busy-*"), "['busy-reply-threshold' '60000']");
    expect(&mut driver, script, "done");
}

#[test]
fn the_memory_of_scripts_follows_the_cache_and_is_a_setting() {
    let mut driver = Driver::new();
    let script = "return #('x'):rep(2^20):rep(65) / 2^20";
    expect(&mut driver, script, "script-memory-limit");
    assert!(driver.ask(OPERATOR, "CONFIG SET script-memory-limit 1gb").contains("twice"));
    driver.conditions.memory_limit = 1 << 30;
    assert_eq!(eval(&mut driver, script), "65");
    assert_eq!(driver.ask(OPERATOR, "CONFIG SET script-memory-limit 32mb"), "OK");
    expect(&mut driver, script, "more than 32 MiB");
}

#[test]
fn time_without_a_processor_does_not_count() {
    struct Starved(Cell<u64>);

    impl Environment for Starved {
        fn stopwatch_us(&self) -> u64 {
            self.0.replace(self.0.get() + 1_000_000)
        }

        fn processor_us(&self) -> u64 {
            self.0.get() / 100
        }

        fn interpreter(&self) -> Option<Box<dyn Interpreter>> {
            Some(Box::new(Lua::default()))
        }
    }

    let mut driver = Driver::locked();
    driver.engine = Engine::new(Table::new([3, 4]), Box::new(Starved(Cell::new(0))), Random::new(1));
    driver.change_leader();
    expect(&mut driver, "for i = 1, 1e4 do end return 'done'", "done");
    expect(&mut driver, "while true do end", TOO_LONG);
}
