//! Runs many sequences, and shrinks those that show a difference.

use std::collections::BTreeSet;
use std::env;

use quorate_protocol::Random;

use super::compare::Pair;
use super::draw::{Generator, STEPS, Sequence};
use super::exceptions::{Excuse, is_drawn};
use super::grammar::Grammar;
use super::request::Request;
use super::servers::Server;

#[derive(Default)]
pub struct Options {
    pub steps: u64,
    pub seed: u64,
    pub groups: Option<String>,
    pub excuse: Option<Excuse>,
}

impl Options {
    pub fn from_environment() -> Self {
        let number = |name, default| env::var(name).map_or(default, |text| text.parse().expect(name));
        Options {
            steps: number("DIFFERENTIAL_STEPS", 20_000),
            seed: number("DIFFERENTIAL_SEED", 1),
            groups: env::var("DIFFERENTIAL_GROUPS").ok(),
            excuse: None,
        }
    }

    fn selects(&self, grammar: &Grammar) -> bool {
        self.groups.as_ref().is_none_or(|groups| groups.split(',').any(|group| grammar.is_in(group)))
    }
}

/// Returns one example for each command that differs. Such a command is not sent again, so that it hides no
/// other differences.
pub fn search(subject: &mut dyn Server, oracle: &mut dyn Server, options: &Options) -> Vec<String> {
    let mut grammars = Grammar::read_all(oracle);
    grammars.retain(|grammar| subject.serves(&grammar.name));
    let allowed: BTreeSet<_> = grammars.iter().map(|grammar| grammar.name.clone()).collect();
    grammars.retain(|grammar| is_drawn(grammar) && options.selects(grammar));
    assert!(!grammars.is_empty(), "no command is selected");
    let mut generator = Generator { random: Random::new(options.seed), grammars, allowed };
    let mut pair = Pair::new(subject, oracle, options.excuse);
    let mut findings = Vec::new();
    for _ in (0..options.steps).step_by(STEPS) {
        let Some(sequence) = generator.sequence() else { break };
        let Some(difference) = pair.difference(&sequence) else { continue };
        let mut example = Example { sequence, difference };
        example.shrink(&mut pair);
        findings.push(example.describe());
        if !generator.allowed.remove(&example.culprit()) {
            break;
        }
    }
    println!("seed {}: {} commands have succeeded; {:?}", options.seed, pair.successes.len(), pair.counts);
    if findings.is_empty() {
        assert!(!pair.counts.requests.contains(&0), "a version of the protocol was never drawn");
        let untested = generator.grammars.iter().filter(|grammar| !pair.successes.contains(&grammar.name));
        findings.extend(untested.map(|grammar| format!("{} never succeeded", grammar.name)));
    }
    findings.sort();
    findings
}

struct Example {
    sequence: Sequence,
    difference: String,
}

impl Example {
    /// One step of shrinking: applies `edit` to the sequence, and keeps the result if the servers still
    /// differ.
    fn attempt(&mut self, pair: &mut Pair, edit: &dyn Fn(&mut Sequence)) {
        let mut sequence = self.sequence.clone();
        edit(&mut sequence);
        if let Some(difference) = pair.difference(&sequence) {
            *self = Example { sequence, difference };
        }
    }

    fn shrink(&mut self, pair: &mut Pair) {
        for width in [64, 16, 4, 1, 1] {
            for at in (0..self.sequence.steps.len()).step_by(width).rev() {
                self.attempt(pair, &|it| drop(it.steps.drain(at..it.steps.len().min(at + width))));
            }
        }
        for step in 0..self.sequence.steps.len() {
            for at in (1..self.sequence.steps[step].requests.len() - 1).rev() {
                self.attempt(pair, &|it| drop(it.steps[step].requests.remove(at)));
            }
            let bare = match &self.sequence.steps[step].requests[..] {
                [request] | [_, request, _] if !request.needs_transaction() => request.unwrapped(),
                _ => continue,
            };
            self.attempt(pair, &|it| it.steps[step].requests = vec![bare.clone()]);
        }
    }

    /// Returns the last command, apart from those that only enclose a transaction.
    fn culprit(&self) -> String {
        let names = self.sequence.steps.iter().flat_map(|step| &step.requests).map(Request::name);
        names
            .rev()
            .find(|name| !matches!(name.as_str(), "multi" | "exec" | "discard"))
            .unwrap_or("exec".into())
    }

    fn describe(&self) -> String {
        let mut text = format!("{} differs in RESP{}\n", self.culprit(), self.sequence.protocol);
        for step in &self.sequence.steps {
            text.extend(step.requests.iter().map(|request| format!("  {}>{request}\n", step.client)));
        }
        text + &self.difference
    }
}
