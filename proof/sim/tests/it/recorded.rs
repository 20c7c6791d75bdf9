//! Tests that trace files have the documented format, by reading them with an independent JSON parser.

use std::collections::{BTreeMap, BTreeSet};

use quorate_sim::{FORMAT_VERSION, Options, Plant, Recorder, Report, TraceEntry, TraceEvent, run};
use serde_json::Value;

fn recorded(options: &Options) -> (Report, String) {
    let mut file = Vec::new();
    let mut recorder = Recorder::begin(&mut file, options);
    let report = run(options, Some(&mut |entry| recorder.write(entry)));
    recorder.end(&report).expect("memory does not fail");
    (report, String::from_utf8(file).expect("text"))
}

fn lines(file: &str) -> Vec<Value> {
    file.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
}

fn word<'a>(line: &'a Value, key: &str) -> &'a str {
    line[key].as_str().unwrap_or_else(|| panic!("{key} in {line}"))
}

fn number(line: &Value, key: &str) -> u64 {
    line[key].as_u64().unwrap_or_else(|| panic!("{key} in {line}"))
}

#[test]
fn recording_does_not_change_the_run_and_is_deterministic() {
    let options = Options { seed: 7, ..Options::default() };
    let (report, file) = recorded(&options);
    assert_eq!(report, run(&options, None));
    assert_eq!(file, recorded(&options).1);
}

#[test]
fn the_header_identifies_the_run_and_the_end_has_its_result() {
    let options = Options { seed: u64::MAX, plant: Some(Plant::WatchResumesOneLate), ..Options::default() };
    let (report, file) = recorded(&options);
    let lines = lines(&file);
    let (header, end) = (&lines[0], &lines[lines.len() - 1]);
    assert_eq!((word(header, "kind"), word(header, "format")), ("header", "quorate-trace"));
    assert_eq!(number(header, "version"), FORMAT_VERSION);
    assert_eq!(word(header, "seed"), u64::MAX.to_string());
    assert_eq!(word(header, "plant"), "watch-resumes-one-late");
    assert_eq!(word(header, "command"), options.command());
    let swarm = options.swarm();
    assert_eq!(number(header, "nodes"), swarm.nodes as u64);
    assert_eq!(number(&header["swarm"], "load.keys"), swarm.load.keys);
    assert_eq!(word(end, "kind"), "end");
    assert_eq!(number(end, "t"), report.stats.virtual_us);
    assert_eq!(word(end, "trace_hash"), format!("{:016x}", report.trace_hash));
    assert_eq!(number(&end["stats"], "operations"), report.stats.operations);
    let property = report.failure.as_ref().map(|failure| failure.property.as_str());
    assert_eq!(end["property"].as_str(), property);
}

#[test]
fn time_never_goes_back_and_received_messages_were_sent() {
    let (report, file) = recorded(&Options { seed: 3, ..Options::default() });
    let lines = lines(&file);
    let (mut now, mut read, mut received, mut sent, mut kinds) = (0, 0, 0, BTreeMap::new(), BTreeSet::new());
    for line in &lines[1..] {
        assert!(number(line, "t") >= now, "{line}");
        now = number(line, "t");
        kinds.insert(word(line, "kind"));
        match word(line, "kind") {
            "send" => {
                // Skip messages without a name: they simulate a later release, and so cannot be decoded.
                if let Some(name) = line["message"]["name"].as_str() {
                    read += 1;
                    assert!(name == "SnapshotChunk" || line["message"]["term"].is_u64(), "{line}");
                }
                sent.insert(number(line, "id"), (number(line, "node"), number(line, "to"), now, line));
            }
            // A message without an `id` was corrupted, so it has no matching `send` event.
            "receive" if line["id"].is_null() => {}
            "receive" => {
                received += 1;
                let (from, to, at, send) = sent[&number(line, "id")];
                assert_eq!((from, to), (number(line, "from"), number(line, "node")), "{line}");
                assert!(at < now && send["message"] == line["message"], "{send} {line}");
            }
            _ => {}
        }
    }
    assert!(read > 1_000 && received > 1_000, "{read} messages are decoded, {received} arrive intact");
    let asked = lines.iter().filter(|line| line["kind"] == "request").count() as u64;
    assert_eq!(asked, report.stats.operations);
    for kind in ["role", "commit", "start", "crash", "reply", "fault", "faults-end"] {
        assert!(kinds.contains(kind), "{kinds:?}");
    }
}

mod long {
    use super::*;

    #[test]
    fn every_kind_is_documented() {
        let page = include_str!("../../../../docs/develop/trace.md");
        let mut kinds: BTreeSet<&str> = BTreeSet::new();
        for seed in 0..12 {
            let mut collect = |entry: &TraceEntry| {
                kinds.insert(entry.event.kind());
            };
            run(&Options { seed, ..Options::default() }, Some(&mut collect));
        }
        kinds.insert(TraceEvent::Log { text: String::new() }.kind());
        assert!(kinds.len() >= 17, "{kinds:?}");
        for kind in kinds {
            assert!(
                page.contains(&format!("| `{kind}` |")),
                "docs/develop/trace.md does not describe {kind:?}"
            );
        }
    }
}
