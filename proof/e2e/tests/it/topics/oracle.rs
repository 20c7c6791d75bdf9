//! Compares a member's answers with those that genuine Kafka gave to the same requests.
//!
//! | file in `oracle` | has | written by |
//! |---|---|---|
//! | `conversation.txt` | the requests | editing it |
//! | `layouts.txt` | Kafka's definitions of the messages | `record.py` |
//! | `answers.txt` | Kafka's answers | `record.py` |
//! | `differences.txt` | where a member may answer otherwise, and why | editing it |
//!
//! Messages are encoded and decoded by Kafka's definitions, not by the product's codec, so the test checks
//! that codec too. To add a call, add its requests to the conversation and run `record.py`.

mod answers;
mod batches;
mod layout;
mod play;
mod script;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use quorate_harness::Cluster;
use quorate_kafka::messages::APIS;

use self::answers::Answers;
use self::layout::Layouts;
use self::script::Scene;

/// The environment variable in which `record.py` passes the loopback port of a freshly started Kafka broker.
const RECORD_PORT: &str = "QUORATE_RECORD_KAFKA_PORT";

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/topics/oracle").join(name)
}

fn read(name: &str) -> String {
    fs::read_to_string(path(name)).expect(name)
}

/// Returns the lines of a file, without empty ones and comments. An indented line continues the one before.
fn entries(text: &str) -> Vec<String> {
    let mut entries: Vec<String> = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match entries.last_mut().filter(|_| line.starts_with(' ')) {
            Some(last) => *last += &format!(" {}", line.trim()),
            None => entries.push(line.into()),
        }
    }
    entries
}

#[test]
fn every_version_of_every_call_gets_kafkas_answer() {
    let layouts = Layouts::parse(&read("layouts.txt"));
    let scenes = Scene::parse_all(&read("conversation.txt"));
    if let Ok(port) = std::env::var(RECORD_PORT) {
        let answers = play::all(&scenes, &layouts, port.parse().expect("a port"), true);
        fs::write(path("answers.txt"), answers.format(&scenes, &layouts)).expect("written");
    }
    let recorded = Answers::parse(&read("answers.txt"), &scenes, &layouts);
    let cluster = Cluster::start(super::setup(1).at_highest_level());
    super::client(&cluster, &[0]).create_topic("p000-first", 12, &[]);
    let own = play::all(&scenes, &layouts, cluster.kafka_port(0), false);

    let mut found = recorded.compare(&own, &scenes);
    for api in APIS {
        let kafkas = &layouts.request(api.name).versions;
        found.extend(
            (api.versions != *kafkas).then(|| format!("{}: {kafkas:?} -> {:?}", api.name, api.versions)),
        );
        let unasked = api.versions.clone().find(|version| !own.has(&scenes, api.name, *version));
        assert_eq!(unasked, None, "the conversation lacks a version of {}", api.name);
    }
    let problems = problems(&found, &Vec::from_iter(differences().into_values().flatten()));
    assert!(problems.is_empty(), "see {}\n{}", path("differences.txt").display(), problems.join("\n"));
}

/// Returns the patterns of allowed differences in `differences.txt`, grouped by the reason given there.
fn differences() -> BTreeMap<String, Vec<String>> {
    let mut all: Vec<(String, Vec<String>)> = Vec::new();
    for entry in entries(&read("differences.txt")) {
        match entry.strip_prefix("== ") {
            Some(reason) => all.push((reason.into(), Vec::new())),
            None => all.last_mut().expect("a reason").1.push(entry),
        }
    }
    all.into_iter().collect()
}

/// Returns a message for each difference that matches no pattern, and for each unused pattern.
fn problems(found: &[String], patterns: &[String]) -> Vec<String> {
    let unlisted = found.iter().filter(|line| !patterns.iter().any(|pattern| is_match(pattern, line)));
    let unused = patterns.iter().filter(|pattern| !found.iter().any(|line| is_match(pattern, line)));
    let unlisted = unlisted.map(|line| format!("not listed: {line}"));
    unlisted.chain(unused.map(|pattern| format!("listed, but not found: {pattern}"))).collect()
}

/// Returns true if `text` matches `pattern`, in which `*` stands for any text.
fn is_match(pattern: &str, text: &str) -> bool {
    let Some((head, tail)) = pattern.split_once('*') else { return pattern == text };
    let Some(rest) = text.strip_prefix(head) else { return false };
    (0..=rest.len()).any(|at| rest.get(at..).is_some_and(|rest| is_match(tail, rest)))
}

#[test]
fn unlisted_differences_and_unused_patterns_are_found() {
    let layouts = Layouts::parse(&read("layouts.txt"));
    let scenes = Scene::parse_all("== a\nb: Heartbeat {}");
    let answers = |text| Answers::parse(text, &scenes, &layouts);
    let kafkas = answers("== a\nb: 0-4 {ErrorCode: 25}");
    let found = kafkas.compare(&answers("== a\nb: 2-4 {ErrorCode: 25}\nb: 0-1 {}"), &scenes);
    assert_eq!(found, ["Heartbeat 0-1 (b) ErrorCode: 25 -> default"]);
    assert_eq!(problems(&found, &["Heartbeat * 25 -> default".into()]).len(), 0);
    assert_eq!(problems(&found, &["Heartbeat * 25 -> 27".into()]).len(), 2);
}

#[test]
fn the_manual_lists_the_same_differences() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/kafka/reference.md");
    let page = fs::read_to_string(page).expect("the reference");
    let section = page.split("\n## ").find(|it| it.starts_with("Differences from Kafka")).expect("a section");
    let reason = |entry: &String| Some(entry.strip_prefix("* **")?.split_once("**")?.0.to_owned());
    assert_eq!(
        entries(section).iter().filter(|entry| entry.starts_with("* ")).map(reason).collect::<BTreeSet<_>>(),
        differences().into_keys().map(Some).collect()
    );
}
