//! Sends the requests of `conversation.txt` to a broker, and masks the parts of the answers that differ from
//! run to run. A *play* is one run of a [`Scene`], with one API version for each call.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Write};
use std::thread;
use std::time::{Duration, Instant};

use quorate_harness::TIMEOUT;
use yaml_rust2::Yaml;

use super::answers::{Answers, key_of, show};
use super::layout::Layouts;
use super::script::{Scene, Step};
use crate::topics::client::{Connection, RETRIABLE};

/// Kafka's controller answers these calls before the broker has applied their changes. A client cannot tell
/// when the broker has caught up, so the test pauses after these calls when it records Kafka's answers.
const ASYNCHRONOUS: [&str; 6] = [
    "CreateTopics",
    "DeleteTopics",
    "CreatePartitions",
    "AlterConfigs",
    "IncrementalAlterConfigs",
    "Metadata",
];
const RECORDING_PAUSE: Duration = Duration::from_millis(700);

const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The fields with ids that the broker chooses. A step can name such an id, so that later steps can use it.
const IDS: [&str; 5] = ["TopicId", "MemberId", "Leader", "ProducerId", "SessionId"];

/// The fields whose values are not compared. It only matters whether they are set.
const OPAQUE: [&str; 13] = [
    "ClusterId",
    "Port",
    "LogAppendTimeMs",
    "LastTimestamp",
    "LastFetchTimestamp",
    "LastCaughtUpTimestamp",
    "TransactionStartTimeMs",
    "LogDir",
    "TotalBytes",
    "UsableBytes",
    "ErrorMessage",
    "BatchIndexErrorMessage",
    "Documentation",
];

/// Plays all scenes (sequences of requests) in turn. A scene is played several times, to cover all API
/// versions of its calls. These plays run at the same time, each with its own names for topics and consumer
/// groups.
pub fn all(scenes: &[Scene], layouts: &Layouts, port: u16, is_recording: bool) -> Answers {
    let mut answers = Answers::default();
    let mut count = 0;
    for (at, scene) in scenes.iter().enumerate() {
        thread::scope(|scope| {
            let start = |number| {
                count += 1;
                let prefix = format!("p{count:03}-");
                let play = Play { layouts, port, is_recording, prefix, ids: BTreeMap::new() };
                scope.spawn(move || play.run(scene, number))
            };
            let plays = Vec::from_iter((0..scene.plays()).map(start));
            for (step, version, answer) in plays.into_iter().flat_map(|play| play.join().expect("a play")) {
                let other = answers.0.entry((at, step)).or_default().entry(version).or_insert(answer.clone());
                let label = &scene.steps[step].label;
                assert_eq!(show(other), show(&answer), "`{label}` has two answers in version {version}");
            }
        });
    }
    answers
}

struct Play<'a> {
    layouts: &'a Layouts,
    port: u16,
    is_recording: bool,
    /// The text that replaces `$` in the topic and consumer group names of the scripted requests.
    prefix: String,
    ids: BTreeMap<String, Yaml>,
}

impl Play<'_> {
    /// Runs the steps of a scene. Returns the step's index, the API version and the answer for each request.
    fn run(mut self, scene: &Scene, number: usize) -> Vec<(usize, i16, Yaml)> {
        let mut answers = Vec::new();
        let mut connection = self.connect();
        let mut waiting = Vec::new();
        for (at, step) in scene.steps.iter().enumerate() {
            let version = scene.version(&step.call, number);
            if !step.versions.contains(&version) {
                continue;
            }
            if step.option("waits").is_some() {
                let mut own = self.connect();
                self.send(&mut own, step, at, version);
                waiting.push((own, at, version));
            } else if step.option("silent").is_some() {
                self.send(&mut connection, step, at, version);
            } else {
                let answer = self.ask(&mut connection, step, at, version);
                answers.push((at, version, answer));
            }
            if step.option("frees").is_some() {
                for (mut own, at, version) in waiting.drain(..) {
                    answers.push((at, version, self.receive(&mut own, &scene.steps[at], at, version)));
                }
            }
            if self.is_recording && ASYNCHRONOUS.contains(&&*step.call) {
                thread::sleep(RECORDING_PAUSE);
            }
        }
        assert!(waiting.is_empty(), "a request of `{}` still waits", scene.name);
        answers
    }

    fn connect(&self) -> Connection {
        Connection::open(self.port).expect("a connection")
    }

    /// Repeats a request until its answer has no retriable error. If the step has the option `until`, the
    /// answer must also contain that option's text.
    fn ask(&mut self, connection: &mut Connection, step: &Step, at: usize, version: i16) -> Yaml {
        let begun = Instant::now();
        loop {
            self.send(connection, step, at, version);
            let answer = self.receive(connection, step, at, version);
            let text = show(&answer);
            let mut codes = text.split("ErrorCode: ").skip(1).filter_map(|it| it.split([',', '}']).next());
            let is_passing = codes.any(|code| RETRIABLE.iter().any(|it| it.0.to_string() == code));
            if !is_passing && text.contains(step.option("until").unwrap_or_default()) {
                return answer;
            }
            assert!(begun.elapsed() < TIMEOUT, "`{}` keeps getting {text}", step.label);
            thread::sleep(RETRY_INTERVAL);
        }
    }

    fn send(&self, connection: &mut Connection, step: &Step, at: usize, version: i16) {
        let request = self.layouts.request(&step.call).encode(version, at as i32, &self.fill(&step.request));
        connection.socket.write_all(&request).expect("sent");
    }

    fn receive(&mut self, connection: &mut Connection, step: &Step, at: usize, version: i16) -> Yaml {
        match connection.read_frame() {
            Ok(frame) => {
                let (correlation_id, answer) = self.layouts.response(&step.call).decode(version, &frame);
                assert_eq!(correlation_id, at as i32, "`{}` gets the answer to another request", step.label);
                self.normalize(step, "", answer)
            }
            Err(error) if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => {
                *connection = self.connect();
                Yaml::String("closed".into())
            }
            Err(error) => panic!("`{}` in version {version}: {error}", step.label),
        }
    }

    /// Expands the placeholders in a request. The name of an id becomes that id, `$` becomes `self.prefix`,
    /// and `x*N` becomes a string of N times `x`.
    fn fill(&self, value: &Yaml) -> Yaml {
        match value {
            Yaml::Array(items) => Yaml::Array(items.iter().map(|item| self.fill(item)).collect()),
            Yaml::Hash(map) => {
                Yaml::Hash(map.iter().map(|(name, it)| (name.clone(), self.fill(it))).collect())
            }
            Yaml::String(text) => match (self.ids.get(text), text.strip_prefix("x*")) {
                (Some(id), _) => id.clone(),
                (_, Some(count)) => Yaml::String("x".repeat(count.parse().expect("a count"))),
                _ => Yaml::String(text.replace('$', &self.prefix)),
            },
            _ => value.clone(),
        }
    }

    /// Makes a field of an answer comparable between runs. Restores the placeholders that [`Self::fill`]
    /// expands, masks ids and times, and sorts lists of structs and numbers.
    fn normalize(&mut self, step: &Step, field: &str, value: Yaml) -> Yaml {
        let is_chosen = match &value {
            Yaml::String(text) => !text.is_empty() && !text.starts_with(&self.prefix),
            Yaml::Integer(number) => *number >= 0 && field != "TopicId",
            _ => false,
        };
        match value {
            Yaml::Array(items) => {
                let mut items = Vec::from_iter(items.into_iter().map(|it| self.normalize(step, field, it)));
                items.retain(|item| !is_of_another_play(&key_of(item)));
                items.sort_by_key(|item| (key_of(item), item["ResourceType"].as_i64(), item.as_i64()));
                Yaml::Array(items)
            }
            Yaml::Hash(map) => {
                let fields = map.into_iter().filter_map(|(key, value)| {
                    let name = key.as_str().expect("a name");
                    let is_left_out =
                        step.option("without").is_some_and(|it| it.split(',').any(|it| it == name));
                    // Omit a null error message. It means the same as an empty message, which is omitted too.
                    let is_kept = !(is_left_out || name == "ErrorMessage" && value.is_null());
                    is_kept.then(|| (key.clone(), self.normalize(step, name, value)))
                });
                Yaml::Hash(fields.collect())
            }
            _ if is_chosen && IDS.contains(&field) => Yaml::String(self.name_of(step, value)),
            Yaml::String(_) if OPAQUE.contains(&field) => Yaml::String("some".into()),
            _ if is_chosen && OPAQUE.contains(&field) => Yaml::String("some".into()),
            Yaml::String(text) if text.starts_with("xxxx") => Yaml::String(format!("x*{}", text.len())),
            Yaml::String(text) => Yaml::String(text.replace(&self.prefix, "$")),
            _ => value,
        }
    }

    fn name_of(&mut self, step: &Step, id: Yaml) -> String {
        if let Some((name, _)) = self.ids.iter().find(|(_, known)| **known == id) {
            return name.clone();
        }
        match step.option("as").filter(|name| !self.ids.contains_key(*name)) {
            Some(name) => {
                self.ids.insert(name.into(), id);
                name.into()
            }
            None => "some".into(),
        }
    }
}

fn is_of_another_play(name: &str) -> bool {
    matches!(name.as_bytes(), [b'p', b'0'..=b'9', _, _, b'-', ..])
}
