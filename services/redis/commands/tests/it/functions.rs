//! What libraries keep between calls, and across a change of the leader.

use quorate_commands::Interpreter;
use quorate_scripts::Lua;
use quorate_table::{SYSTEM, Value};

use crate::common::{Driver, OPERATOR, show};

/// Loads a function that counts its calls, and may keep values in `t`.
fn load(driver: &mut Driver, name: &str, body: &str) {
    let text = format!(
        "#!lua name={name}\nlocal n, t = 0, {{}} \
        redis.register_function('{name}', function(_, args) n = n + 1 {body} return n end)"
    );
    assert_eq!(show(&driver.call(OPERATOR, &["FUNCTION", "LOAD", "REPLACE", &text])), format!("'{name}'"));
}

fn call(driver: &mut Driver, name: &str) -> String {
    driver.ask(OPERATOR, &format!("FCALL {name} 0"))
}

#[test]
fn a_new_leader_has_the_libraries_but_not_their_variables() {
    let mut driver = Driver::new();
    load(&mut driver, "f", "redis.call('set', 'a', cjson.encode{n, ('x'):rep(9999)})");
    (1..=300).for_each(|count| assert_eq!(call(&mut driver, "f"), count.to_string()));
    driver.change_leader();
    assert_eq!(call(&mut driver, "f"), "1");
    driver.assert_replicated();
}

#[test]
fn the_record_of_a_function_keeps_its_encoding() {
    let mut driver = Driver::new();
    let text = "#!lua name=l\nredis.register_function{function_name='F', callback=function() end, \
        description='d', flags={'allow-oom'}}";
    driver.call(OPERATOR, &["FUNCTION", "LOAD", text]);
    let Value::Hash(records) = driver.engine.table().get(SYSTEM, b"registered").unwrap().value else {
        panic!("the records are no hash")
    };
    let id = Lua::default().identify(text.as_bytes());
    let expected =
        [b"*5\r\n$1\r\nl\r\n$40\r\n", &id[..], b"\r\n$1\r\nF\r\n$1\r\n\x02\r\n$1\r\nd\r\n"].concat();
    assert_eq!(records.get(b"f"), Some(&expected[..]));
}

#[test]
fn no_call_changes_a_variable_twice() {
    let mut driver = Driver::with_stopwatch(100);
    load(&mut driver, "f", "for _ = 1, args[1] or 0 do end");
    (1..=3).for_each(|count| assert_eq!(call(&mut driver, "f"), count.to_string()));
    assert_eq!(driver.ask(OPERATOR, "FCALL f 0 9999"), "1");
    for request in ["FCALL f 0", "MULTI", "FCALL f 0", "EVAL 'for _ = 1, 9999 do end' 0"] {
        driver.ask(OPERATOR, request);
    }
    assert_eq!(driver.ask(OPERATOR, "EXEC"), "[3 nil]");
}

#[test]
fn endless_libraries_and_functions_change_nothing() {
    let mut driver = Driver::with_stopwatch(5_000);
    load(&mut driver, "f", "while args[1] do redis.call('incr', 'n') end");
    let digest = driver.engine.table().digest();
    for request in ["FCALL f 0 forever", "FUNCTION LOAD REPLACE '#!lua name=f\nwhile true do end'"] {
        assert!(driver.ask(OPERATOR, request).contains("5 seconds"));
    }
    assert_eq!(driver.engine.table().digest(), digest);
    assert_eq!(call(&mut driver, "f"), "1");
}

#[test]
fn libraries_that_keep_too_much_begin_anew() {
    let mut driver = Driver::new();
    for body in ["t[n] = ('x'):rep(1e5) .. n", "t[n] = {unpack({}, 1, 7000)} t[n].x = 1"] {
        load(&mut driver, "f", body);
        let most = (0..100).map(|_| call(&mut driver, "f").parse::<u32>().unwrap()).max().unwrap();
        assert!((60..90).contains(&most), "{body}: {most}");
    }
    let names = Vec::from_iter((0..10).map(|number| format!("f{number}")));
    for name in &names {
        load(&mut driver, name, "t[1] = t[1] or ('x'):rep(1e3):rep(7e3)");
        assert_eq!(call(&mut driver, name), "1");
    }
    assert!(names.iter().any(|name| call(&mut driver, name) == "1"));
}
