//! Draws sequences of requests from the grammar.

use std::collections::BTreeSet;

use quorate_protocol::Random;

use super::canonical::is_exact;
use super::grammar::{Argument, Grammar};
use super::request::{Method, Request};
use super::values::{self, JUNK, KEYS, one_of, pick};

/// The number of drawn steps in a sequence.
pub const STEPS: usize = 50;

const SCRIPTS: &str = "return redis.pcall(unpack(ARGV))|\
    return redis.call(unpack(ARGV))|\
    redis.setresp(3) return redis.pcall(unpack(ARGV))";

/// A placeholder for one end of a range, whose syntax depends on later arguments.
const BOUND: &str = "<bound>";

#[derive(Clone)]
pub struct Step {
    pub client: usize,
    /// One request, or a whole transaction.
    pub requests: Vec<Request>,
}

#[derive(Clone)]
pub struct Sequence {
    pub protocol: u64,
    /// The number of steps at the start that only fill keys.
    pub fills: usize,
    pub steps: Vec<Step>,
}

pub struct Generator {
    pub random: Random,
    pub grammars: Vec<Grammar>,
    /// The commands that may be sent. Even one that is not drawn for testing may be used to fill keys, or to
    /// wrap other commands, as `EVAL` does.
    pub allowed: BTreeSet<String>,
}

impl Generator {
    /// Returns a sequence that mostly stays with one type of value, or `None` if no command is left.
    pub fn sequence(&mut self) -> Option<Sequence> {
        let Generator { random, grammars, allowed } = self;
        grammars.retain(|grammar| allowed.contains(&grammar.name));
        if grammars.is_empty() {
            return None;
        }
        let group = &pick(random, grammars).group;
        let (theme, keys) = KEYS.iter().find(|keys| keys.0 == group).unwrap_or_else(|| pick(random, KEYS));
        let mut steps = Vec::new();
        for key in keys.split('|').chain(["text", "weight1", "weight2", "hash1"]).collect::<BTreeSet<_>>() {
            if random.percent(85) {
                let requests =
                    values::fill(random, key).into_iter().filter(|it| allowed.contains(&it.name()));
                steps.extend(requests.map(|request| Step { client: 0, requests: vec![request] }));
            }
        }
        let fills = steps.len();
        let favourites = grammars.iter().filter(|it| it.group == *group || it.group == *theme).collect();
        let mut draw = Draw { random, grammars, favourites, allowed, theme };
        (0..STEPS).for_each(|_| draw.step(&mut steps));
        Some(Sequence { protocol: *pick(random, &[2, 3]), fills, steps })
    }
}

struct Draw<'a> {
    random: &'a mut Random,
    grammars: &'a [Grammar],
    favourites: Vec<&'a Grammar>,
    allowed: &'a BTreeSet<String>,
    theme: &'a str,
}

impl Draw<'_> {
    fn step(&mut self, steps: &mut Vec<Step>) {
        let client = usize::from(self.random.percent(20));
        let request = self.request();
        let is_watched = self.random.percent(8) && self.allowed.contains("watch");
        if is_watched {
            steps.push(Step { client: 1, requests: vec![Request::on("WATCH _", request.word(1))] });
        }
        if request.needs_transaction() || self.random.percent(5) {
            let mut body = vec![request];
            body.extend((0..self.random.below(4)).map(|_| self.request()));
            steps.extend(self.transaction(client, body));
        } else {
            steps.push(Step { client, requests: vec![self.wrap(request)] });
        }
        if is_watched {
            steps.extend(self.transaction(1, Vec::new()));
        }
    }

    fn transaction(&mut self, client: usize, mut requests: Vec<Request>) -> Option<Step> {
        requests
            .retain(|it| it.method() == Method::Plain && !matches!(it.name().as_str(), "exec" | "discard"));
        requests.insert(0, Request::new("MULTI"));
        requests.push(Request::new(if self.random.percent(90) { "EXEC" } else { "DISCARD" }));
        self.allowed.contains("exec").then_some(Step { client, requests })
    }

    /// Sometimes wraps the request in an `EVAL` whose script executes it.
    fn wrap(&mut self, mut request: Request) -> Request {
        let can_wrap =
            self.allowed.contains("eval") && request.method() == Method::Plain && is_exact(&request);
        // Requests that return a map are not wrapped, because a map loses its order in Lua.
        let returns_map = request.has("STREAMS") || request.has("XINFO");
        if can_wrap && !returns_map && self.random.percent(6) {
            request.0.splice(..0, ["EVAL".into(), one_of(self.random, SCRIPTS), "0".into()]);
        }
        request
    }

    fn request(&mut self) -> Request {
        let grammar = match self.random.percent(80) {
            true => *pick(self.random, &self.favourites),
            false => pick(self.random, self.grammars),
        };
        loop {
            let mut request = Request(grammar.name.split('|').map(str::to_uppercase).collect());
            let name_words = request.0.len();
            // All lists of arguments have the same length, so that each key gets a weight or an id.
            let count = *pick(self.random, &[1, 1, 2, 2, 3]);
            grammar.arguments.iter().for_each(|it| self.argument(grammar, it, count, &mut request.0));
            while let Some(at) = request.position(BOUND) {
                request.0[at] = values::bound(self.random, &request);
            }
            if self.random.percent(10) {
                self.damage(&mut request.0, name_words);
            }
            if request.is_usable() {
                return request;
            }
        }
    }

    fn argument(&mut self, grammar: &Grammar, argument: &Argument, count: usize, words: &mut Vec<String>) {
        if argument.is_optional && self.random.percent(if argument.is_repeated { 25 } else { 60 }) {
            return;
        }
        let count = if argument.name == "polygon" { count + 2 } else { count };
        let has_bounds = grammar.group == "sorted-set";
        for round in 0..if argument.is_repeated { count } else { 1 } {
            let token = &argument.token;
            if !token.is_empty() && (round == 0 || argument.repeats_token) {
                words.push(if self.random.percent(10) { token.to_lowercase() } else { token.clone() });
            }
            match (argument.kind.as_str(), argument.name.as_str()) {
                ("pure-token", _) => {}
                ("block", _) => {
                    argument.parts.iter().for_each(|part| self.argument(grammar, part, count, words))
                }
                ("oneof", _) => {
                    let part = pick(self.random, &argument.parts);
                    self.argument(grammar, part, count, words);
                }
                ("key", _) => words.push(values::key(self.random, grammar, self.theme)),
                (_, "numkeys" | "numfields" | "num-vertices") => words.push(count.to_string()),
                (_, "min" | "max") | ("string", "start" | "stop") if has_bounds => words.push(BOUND.into()),
                _ => words.push(values::value(self.random, grammar, argument)),
            }
        }
    }

    /// Adds, removes, replaces or repeats words from the position `first` on.
    fn damage(&mut self, words: &mut Vec<String>, first: usize) {
        let at = first + self.random.below((words.len() - first + 1) as u64) as usize;
        match self.random.below(5) {
            _ if at == words.len() => words.push(one_of(self.random, JUNK)),
            0 => drop(words.remove(at)),
            1 => words.truncate(at),
            2 => words.extend_from_within(at..),
            _ => words[at] = one_of(self.random, JUNK),
        }
    }
}
