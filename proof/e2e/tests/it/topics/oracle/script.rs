//! Parses `conversation.txt`, the script of the requests to send. That file explains its own notation.

use quorate_kafka::messages::APIS;
use yaml_rust2::{Yaml, YamlLoader};

use super::entries;
use super::layout::{Versions, parse_versions};

/// A sequence of requests (*steps*), each of which may depend on the earlier ones.
pub struct Scene {
    pub name: String,
    /// The calls that this scene restricts to some API versions, each with those versions.
    limits: Vec<(String, Versions)>,
    pub steps: Vec<Step>,
}

pub struct Step {
    pub label: String,
    pub call: String,
    /// The API versions in which this step is sent. In other versions it is skipped.
    pub versions: Versions,
    options: Vec<String>,
    pub request: Yaml,
}

pub fn parse_value(text: &str) -> Yaml {
    YamlLoader::load_from_str(text).unwrap_or_else(|error| panic!("{text}: {error}")).remove(0)
}

impl Scene {
    pub fn parse_all(text: &str) -> Vec<Scene> {
        let mut scenes: Vec<Scene> = Vec::new();
        for entry in entries(text) {
            if let Some(heading) = entry.strip_prefix("== ") {
                let mut parts = heading.split(", ");
                let name = parts.next().expect("a name").into();
                let limits = parts.map(|part| part.split_once(' ').expect("a call and versions"));
                let limits = limits.map(|(call, versions)| (call.into(), parse_versions(versions))).collect();
                scenes.push(Scene { name, limits, steps: Vec::new() });
                continue;
            }
            let step = Step::parse(&entry).unwrap_or_else(|| panic!("`{entry}` is not a step"));
            let steps = &mut scenes.last_mut().expect("a scene").steps;
            assert!(steps.iter().all(|other| other.label != step.label), "two steps are `{}`", step.label);
            steps.push(step);
        }
        scenes
    }

    fn versions(&self, call: &str) -> Versions {
        let api = APIS.iter().find(|api| api.name == call).unwrap_or_else(|| panic!("{call} is not served"));
        let limit = self.limits.iter().find(|(name, _)| name == call).map_or(&api.versions, |(_, it)| it);
        *api.versions.start().max(limit.start())..=*api.versions.end().min(limit.end())
    }

    /// Returns how often the scene must be played so that each of its calls is sent in each API version.
    pub fn plays(&self) -> usize {
        self.steps.iter().map(|step| self.versions(&step.call).len()).max().unwrap_or(0)
    }

    /// Returns the API version that `call` uses in run number `play` of this scene. Each run uses the next
    /// version, until the latest version is reached.
    pub fn version(&self, call: &str, play: usize) -> i16 {
        let versions = self.versions(call);
        (versions.start() + play as i16).min(*versions.end())
    }
}

impl Step {
    fn parse(entry: &str) -> Option<Step> {
        let (label, rest) = entry.split_once(": ")?;
        let (head, request) = rest.split_at(rest.find('{')?);
        let mut words = head.split_whitespace().peekable();
        let call = words.next()?.into();
        let versions = words.next_if(|word| word.starts_with(|first: char| first.is_ascii_digit()));
        let versions = parse_versions(versions.unwrap_or("0+"));
        let options: Vec<String> = words.map(String::from).collect();
        let is_known = |word: &String| {
            matches!(word.split('=').next(), Some("as" | "without" | "until" | "waits" | "frees" | "silent"))
        };
        let is_valid = options.iter().all(is_known);
        is_valid.then(|| Step { label: label.into(), call, versions, options, request: parse_value(request) })
    }

    /// Returns the value of an option written as `name=value`, or an empty string for a bare `name`.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().find_map(|word| Some(word.strip_prefix(name)?.trim_start_matches('=')))
    }
}
