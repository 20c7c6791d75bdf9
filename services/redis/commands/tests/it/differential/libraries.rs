//! Compares the results and errors of Lua's libraries with those in Redis.

mod draw;

use quorate_protocol::Random;
use quorate_resp::Frame;

use super::request::Request;
use super::search::Options;
use super::servers::{Process, Quorate, Server};
use crate::common::show;

fn assert_agree(expressions: &mut dyn Iterator<Item = String>) {
    let Some(mut oracle) = Process::start("REDIS_SERVER") else { return };
    let mut subject = Quorate::new();
    let findings = expressions.filter_map(|expression| {
        let request =
            Request(["EVAL", include_str!("libraries/show.lua"), "0", &expression].map(String::from).into());
        let theirs = oracle.call(0, &request);
        assert!(matches!(theirs, Frame::Bulk(_)), "{expression} is invalid: {}", show(&theirs));
        let ours = subject.call(0, &request);
        (ours != theirs)
            .then(|| format!("{expression}\n  ours   {}\n  theirs {}", show(&ours), show(&theirs)))
    });
    let findings: Vec<_> = findings.take(20).collect();
    assert!(findings.is_empty(), "\n{}", findings.join("\n"));
}

#[test]
fn listed_expressions_give_the_results_of_redis() {
    assert_agree(&mut include_str!("libraries/expressions.txt").lines().map(String::from));
}

#[test]
fn random_expressions_give_the_results_of_redis() {
    let options = Options::from_environment();
    let mut random = Random::new(options.seed);
    assert_agree(&mut (0..options.steps / 4).map(|_| draw::expression(&mut random)));
}
