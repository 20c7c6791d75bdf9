//! Writes, reads and compares a broker's answers to the requests in `conversation.txt`.

use std::collections::{BTreeMap, BTreeSet};

use yaml_rust2::Yaml;

use super::entries;
use super::layout::{Layouts, parse_versions};
use super::script::{Scene, parse_value};

const HEADING: &str = "\
# What Kafka answers to conversation.txt. Written by record.py; do not edit.
# Fields that have their default are left out. Each version has only those of the fields that it knows.
";

/// The fields that can identify an item of a list, in order of preference.
const KEYS: [&str; 13] = [
    "Name",
    "Topic",
    "ResourceName",
    "GroupId",
    "TransactionalId",
    "Key",
    "User",
    "MemberId",
    "GroupInstanceId",
    "TopicId",
    "PartitionIndex",
    "Partition",
    "Index",
];

/// A broker's answers. The outer key is the index of a [`Scene`] and the index of a step within that scene.
/// The inner key is the API version of the request.
#[derive(Default)]
pub struct Answers(pub BTreeMap<(usize, usize), BTreeMap<i16, Yaml>>);

impl Answers {
    pub fn has(&self, scenes: &[Scene], call: &str, version: i16) -> bool {
        let mut steps = self.0.iter().filter(|((scene, step), _)| scenes[*scene].steps[*step].call == call);
        steps.any(|(_, answers)| answers.contains_key(&version))
    }

    /// Returns the text of `answers.txt`. Consecutive API versions share a line if their answers are equal,
    /// apart from fields that the older versions lack. The line shows the answer of the newest version.
    pub fn format(&self, scenes: &[Scene], layouts: &Layouts) -> String {
        let mut text = String::from(HEADING);
        let mut last_scene = None;
        for (&(scene, step), answers) in &self.0 {
            if last_scene.replace(scene) != Some(scene) {
                text += &format!("\n== {}\n", scenes[scene].name);
            }
            let step = &scenes[scene].steps[step];
            let layout = layouts.response(&step.call);
            let mut rest = answers.iter().rev().peekable();
            while let Some((&last, answer)) = rest.next() {
                let mut first = last;
                while rest
                    .next_if(|(at, it)| **at == first - 1 && layout.project(**at, answer) == **it)
                    .is_some()
                {
                    first -= 1;
                }
                text += &format!("{}: {} {}\n", step.label, range(first, last), show(answer));
            }
        }
        text
    }

    pub fn parse(text: &str, scenes: &[Scene], layouts: &Layouts) -> Answers {
        let mut answers = Answers::default();
        let mut scene = 0;
        for entry in entries(text) {
            let stale = format!("`{entry}` is not in the conversation: record anew");
            if let Some(name) = entry.strip_prefix("== ") {
                scene = scenes.iter().position(|scene| scene.name == name).expect(&stale);
                continue;
            }
            let (label, rest) = entry.split_once(": ").expect("a label");
            let (versions, answer) = rest.split_once(' ').expect("versions");
            let step = scenes[scene].steps.iter().position(|step| step.label == label).expect(&stale);
            let layout = layouts.response(&scenes[scene].steps[step].call);
            let answer = parse_value(answer);
            let each = parse_versions(versions).map(|version| (version, layout.project(version, &answer)));
            answers.0.entry((scene, step)).or_default().extend(each);
        }
        answers
    }

    /// Returns a line for each difference: `Call versions (step) path: this value -> the other value`.
    pub fn compare(&self, other: &Answers, scenes: &[Scene]) -> Vec<String> {
        let mut lines = Vec::new();
        for at in BTreeSet::from_iter(self.0.keys().chain(other.0.keys())) {
            let step = &scenes[at.0].steps[at.1];
            let sides = [self, other].map(|answers| answers.0.get(at).cloned().unwrap_or_default());
            assert!(sides[0].keys().eq(sides[1].keys()), "`{}` has other versions: record anew", step.label);
            let mut found: BTreeMap<String, Vec<i16>> = BTreeMap::new();
            for (version, answer) in &sides[0] {
                for line in BTreeSet::from_iter(compare("", answer, &sides[1][version])) {
                    found.entry(line).or_default().push(*version);
                }
            }
            for (line, versions) in found {
                let runs = versions.chunk_by(|a, b| a + 1 == *b).map(|run| range(run[0], run[run.len() - 1]));
                lines.extend(runs.map(|run| format!("{} {run} ({}) {line}", step.call, step.label)));
            }
        }
        lines
    }
}

fn range(first: i16, last: i16) -> String {
    if first == last { first.to_string() } else { format!("{first}-{last}") }
}

fn compare(path: &str, this: &Yaml, other: &Yaml) -> Vec<String> {
    let items = |list: &Yaml| {
        let mut by_key = BTreeMap::new();
        for item in list.as_vec().into_iter().flatten() {
            let key = (0..).map(|count| (key_of(item), count)).find(|key| !by_key.contains_key(key));
            by_key.insert(key.expect("a free key"), item.clone());
        }
        by_key
    };
    match (this, other) {
        _ if this == other => Vec::new(),
        (Yaml::Hash(a), Yaml::Hash(b)) => {
            let names = BTreeSet::from_iter(a.keys().chain(b.keys()).filter_map(Yaml::as_str));
            names.into_iter().flat_map(|it| compare(&format!("{path}.{it}"), &this[it], &other[it])).collect()
        }
        (Yaml::Array(list), Yaml::Array(_)) if list.iter().any(Yaml::is_hash) => {
            let [a, b] = [this, other].map(items);
            let each = BTreeSet::from_iter(a.keys().chain(b.keys())).into_iter().flat_map(|key| {
                let [a, b] =
                    [&a, &b].map(|items| items.get(key).cloned().unwrap_or(Yaml::from_str("absent")));
                compare(&format!("{path}[{}]", key.0), &a, &b)
            });
            each.collect()
        }
        _ => vec![format!("{}: {} -> {}", path.trim_start_matches('.'), show(this), show(other))],
    }
}

/// Returns the value that identifies an item of a list: the first of its [`KEYS`] fields that is set. Returns
/// an empty string if none is set. That includes partition 0, since fields with default values are omitted.
pub fn key_of(item: &Yaml) -> String {
    let value = KEYS.iter().map(|key| &item[*key]).find(|value| !value.is_badvalue() && !value.is_null());
    value.map(|value| value.as_str().map_or_else(|| show(value), String::from)).unwrap_or_default()
}

/// Returns a value as one line of YAML. A field that is left out is shown as `default`.
pub fn show(value: &Yaml) -> String {
    let is_plain = |text: &str| {
        text.starts_with(|first: char| first.is_alphabetic() || first == '$')
            && text.chars().all(|it| it.is_alphanumeric() || "$.-_*".contains(it))
            && Yaml::from_str(text).as_str().is_some()
    };
    match value {
        Yaml::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(show)).join(", ")),
        Yaml::Hash(map) => {
            let fields = map.iter().map(|(name, value)| format!("{}: {}", show(name), show(value)));
            format!("{{{}}}", Vec::from_iter(fields).join(", "))
        }
        Yaml::String(text) if is_plain(text) => text.clone(),
        Yaml::String(text) => format!("\"{text}\""),
        Yaml::Integer(number) => number.to_string(),
        Yaml::Boolean(value) => value.to_string(),
        Yaml::Null => "null".into(),
        _ => "default".into(),
    }
}
