//! No single call of a Lua library escapes the limits of time, memory or the native stack.

use crate::common::{Driver, OPERATOR, show};

/// Evaluates a Lua `expression`, which may use two helpers: `shared(t)` makes a small table that unfolds into
/// 8^15 leaves, and the table `long` has a length of 2^40.
fn run(driver: &mut Driver, expression: &str) -> String {
    let powers: String = (0..=40).map(|exponent| format!("[2^{exponent}] = 1,")).collect();
    let script = format!(
        "local function shared(t) for _ = 1, 15 do t = {{t, t, t, t, t, t, t, t}} end return t end
        local long = {{{powers}}}
        local function a(count) return ('a'):rep(count) end
        return select(2, pcall(function() return {expression} end))"
    );
    show(&driver.call(OPERATOR, &["EVAL", &script, "0"]))
}

fn assert_all_give(mut driver: Driver, expected: &str, expressions: &[&str]) {
    for expression in expressions {
        let reply = run(&mut driver, expression);
        assert!(reply.contains(expected), "{expression}: {reply:.200}");
        assert_eq!(run(&mut driver, "#shared(a(1e6))"), "8");
    }
}

#[test]
fn endless_calls_run_out_of_time() {
    let expressions = [
        "a(50):find(('a*'):rep(50) .. 'b')",
        "a(50):match(('a?'):rep(50) .. a(50))",
        "a(50):gmatch(('.-'):rep(50) .. 'b')()",
        "a(1e6):gsub('%bab', '')",
        "a(1e5):gsub('', ('%0'):rep(1e5))",
        "a(1e6):find('[^' .. ('b'):rep(1e4) .. ']*')",
        "a(1e6):find(a(1e5) .. 'b', 1, true)",
        "cjson.encode(shared(1))",
        "cjson.encode_sparse_array(nil, 0), cjson.encode(long)",
        "cjson.encode_max_depth(2e9), cjson.encode((function(t) t[1] = t return t end){})",
        "cmsgpack.pack(shared(1))",
        "table.insert({}, -2^40, 1)",
        "table.remove(long, 1)",
        "table.foreachi(long, math.randomseed)",
        "table.sort(long, rawequal)",
    ];
    assert_all_give(Driver::with_stopwatch(20_000), "5 seconds", &expressions);
}

#[test]
fn growing_strings_run_out_of_memory() {
    let expressions = [
        "a(1e9)",
        "a(1e6):rep(1e300)",
        "a(1e6):gsub('.', {a = a(1e6)})",
        "table.concat({a(999):byte(1, -1)}, a(1e6))",
        "('%s'):rep(8):format(unpack((function(s) return {s, s, s, s, s, s, s, s} end)(a(3e7))))",
        "cmsgpack.pack(shared(a(1e6)))",
    ];
    assert_all_give(Driver::new(), "64 MiB", &expressions);
}

#[test]
fn extreme_arguments_are_answered_at_once() {
    for (expression, expected) in [
        ("(''):rep(1e300)", "''"),
        ("unpack({}, -1e300, 1e300)", "too many results"),
        ("a(1e4):match(('a?'):rep(1e4))", "pattern too complex"),
        ("('%999999999d'):format(1)", "too long"),
        ("cjson.decode(('['):rep(1e5))", "too many nested"),
        ("cjson.encode((function(t) t[1] = t return t end){})", "excessive nesting"),
        ("cjson.decode_max_depth(1e6) and #cjson.decode(('['):rep(3e4) .. (']'):rep(3e4)) + 76", "77"),
        ("cmsgpack.unpack(('\\145'):rep(1e5))", "too many nested"),
        ("cmsgpack.unpack(a(1e5))", "too many return values"),
        ("struct.unpack('dc0', struct.pack('d', 1e300))", "too short"),
        ("bit.tohex(255, -2^31)", "000000FF"),
    ] {
        assert_all_give(Driver::new(), expected, &[expression]);
    }
}

#[test]
fn recursion_through_callbacks_fits_a_small_stack() {
    let test = || {
        for call in [
            "('a'):gsub('.', f)",
            "('a'):gsub('.', setmetatable({}, {__index = f}))",
            "table.sort({1, 2}, f)",
            "table.foreach({1}, f)",
        ] {
            let expression = format!("(function() local function f() {call} end f() end)()");
            assert_all_give(Driver::new(), "stack overflow", &[&expression]);
        }
    };
    std::thread::Builder::new().stack_size(2 << 20).spawn(test).unwrap().join().unwrap();
}

#[test]
fn values_become_the_texts_of_redis() {
    for (expression, expected) in [
        ("tostring(cjson.null)", "'userdata: (nil)'"),
        ("tonumber('nan') .. ('%d'):format(1e30)", "'nan-9223372036854775808'"),
        ("server == redis and server.call('echo', 1700000000.992679)", "'1.7000000009926791e+9'"),
    ] {
        assert_eq!(run(&mut Driver::new(), expression), expected);
    }
}

#[test]
fn the_settings_of_cjson_end_with_their_script() {
    let mut driver = Driver::new();
    assert_eq!(run(&mut driver, "cjson.encode_number_precision(2) and cjson.encode(1.234)"), "'1.2'");
    assert_eq!(run(&mut driver, "cjson.encode(1.234)"), "'1.234'");
}
