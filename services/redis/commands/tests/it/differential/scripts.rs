//! Compares the results of the scripts in `scripts.txt`, where `¶` stands for a line break.
//! In `functions.txt`, `§` begins to load a library, and `®` registers a function.

use super::request::Request;
use super::servers::{Process, Quorate, Server};
use crate::common::{show, words};

const REQUESTS: &str = "EVAL '' -1; EVAL '' 1; EVAL '' x; EVALSHA a x; SCRIPT LOAD +; \
    SCRIPT LOAD 'return 1'; EVALSHA $ 0; EVALSHA_RO $ 0; SCRIPT EXISTS a; SCRIPT FLUSH now; \
    SCRIPT FLUSH ASYNC; EVALSHA $ 0; SCRIPT KILL";

#[test]
fn scripts_have_the_results_of_redis() {
    let Some(mut oracle) = Process::start("REDIS_SERVER") else { return };
    let mut subject = Quorate::new();
    let mut findings = Vec::new();
    let mut compare = |words: &[&str]| {
        let request = Request(words.iter().map(|word| word.replace('¶', "\n")).collect());
        let ours = show(&subject.call(0, &request));
        let theirs = show(&oracle.call(0, &request));
        if ours != theirs && words[0] != "HELLO" {
            findings.push(format!("{words:?}\n  ours:   {ours}\n  theirs: {theirs}"));
        }
    };
    for (protocol, command) in [("2", "EVAL"), ("3", "EVAL"), ("2", "EVAL_RO")] {
        compare(&["HELLO", protocol]);
        include_str!("scripts.txt")
            .lines()
            .for_each(|script| compare(&[command, script, "1", "key", "word"]));
    }
    let requests = REQUESTS.replace('$', "E0E1F9FABFC9D4800C877A703B823AC0578FF8DB");
    requests.split(';').for_each(|line| compare(&words(line)));
    for protocol in ["2", "3"] {
        compare(&["HELLO", protocol]);
        let lines = include_str!("functions.txt").replace('§', "FUNCTION LOAD REPLACE '#!lua name=l¶");
        let lines = lines.replace('®', "redis.register_function");
        lines.lines().flat_map(|line| line.split(';')).for_each(|request| compare(&words(request)));
    }
    assert!(findings.is_empty(), "{}", findings.join("\n"));
}
