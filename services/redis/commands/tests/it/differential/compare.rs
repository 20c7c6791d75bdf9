//! Runs one sequence on both servers, up to the first difference.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::UNIX_EPOCH;

use quorate_resp::Frame;

use super::canonical::agree;
use super::draw::{Sequence, Step};
use super::exceptions::{Excuse, Watches, is_newer_form, is_same_score, respell_scores};
use super::frames::{blank, is_error, items, items_mut, leaves, text};
use super::request::{Method, Request};
use super::servers::Server;
use crate::common::{show, show_all};

/// A scan that takes more calls than this is considered endless.
const MAX_SCAN_CALLS: usize = 10_000;

/// The client that subscribes to the keyspace events.
const LISTENER: usize = 2;

pub enum Stop {
    Differs(String),
    /// The difference is a known one, but the data may differ from here on.
    Excused,
}

pub type Outcome<T = ()> = Result<T, Stop>;

#[derive(Debug, Default)]
pub struct Counts {
    /// The compared requests in RESP2 and in RESP3, without those that fill keys or read them at the end.
    pub requests: [usize; 2],
    respelled_scores: usize,
    /// The sequences that have ended at a known difference.
    excused_sequences: usize,
}

pub struct Pair<'a> {
    subject: &'a mut dyn Server,
    oracle: &'a mut dyn Server,
    excuse: Option<Excuse>,
    /// The commands that have had a reply other than an error or null.
    pub successes: BTreeSet<String>,
    pub counts: Counts,
    pub began_ms: u64,
    client: usize,
    watches: Watches,
    /// The events of the current step that have been taken from the oracle already.
    events: Vec<Frame>,
}

pub fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_millis() as u64
}

impl<'a> Pair<'a> {
    pub fn new(subject: &'a mut dyn Server, oracle: &'a mut dyn Server, excuse: Option<Excuse>) -> Self {
        Pair {
            subject,
            oracle,
            excuse,
            successes: BTreeSet::new(),
            counts: Counts::default(),
            began_ms: 0,
            client: 0,
            watches: Watches::default(),
            events: Vec::new(),
        }
    }

    /// Runs `sequence` on both servers, and describes the first difference, if any. A panic counts as one.
    pub fn difference(&mut self, sequence: &Sequence) -> Option<String> {
        self.began_ms = now_ms();
        self.subject.reset(self.began_ms);
        self.oracle.reset(self.began_ms);
        match catch_unwind(AssertUnwindSafe(|| self.run(sequence))) {
            Ok(Ok(())) => None,
            Ok(Err(Stop::Excused)) => {
                self.counts.excused_sequences += 1;
                None
            }
            Ok(Err(Stop::Differs(text))) => Some(text),
            Err(panic) => {
                let message = panic.downcast_ref().map(String::as_str).or(panic.downcast_ref().copied());
                Some(format!("  panic: {}", message.unwrap_or_default()))
            }
        }
    }

    fn run(&mut self, sequence: &Sequence) -> Outcome {
        self.events.clear();
        self.watches = Watches::default();
        self.client = LISTENER;
        // Leave out `expired`, whose timing varies. Of Valkey's events, only those of hashes must match.
        let classes = if self.excuse.is_none() { "Eg$lshztmn" } else { "Eh" };
        self.both(&Request::on("CONFIG SET notify-keyspace-events _", classes));
        self.both(&Request::new("PSUBSCRIBE *"));
        for client in [0, 1] {
            self.client = client;
            self.both(&Request::new(&format!("HELLO {}", sequence.protocol)));
        }
        for (at, step) in sequence.steps.iter().enumerate() {
            if at == sequence.steps.len() / 2 {
                self.subject.begin_rewrite();
            }
            let compared = self.step(step)?;
            if at >= sequence.fills {
                self.counts.requests[usize::from(sequence.protocol == 3)] += compared;
            }
        }
        self.compare_data()?;
        self.subject.assert_replicated();
        Ok(())
    }

    /// Runs one step on both servers. Returns the number of requests whose replies were compared.
    fn step(&mut self, step: &Step) -> Outcome<usize> {
        self.client = step.client;
        let mut queued = Vec::new();
        let mut has_failed = false;
        let mut compared = 0;
        for request in &step.requests {
            let replies = match request.method() {
                Method::Conditional if !self.is_comparable(request) => continue,
                Method::Conditional if request.has("STOREDIST") => self.store_distances(request),
                Method::Plain | Method::Conditional => self.both(request),
                Method::Sample => self.sample(request)?,
                Method::Scan => {
                    [scan(self.subject, self.client, request), scan(self.oracle, self.client, request)]
                }
                Method::StreamChoice => self.follow_stream(request),
            };
            compared += 1;
            has_failed |= is_error(&replies[1]) || items(&replies[1]).iter().any(is_error);
            match &replies[1] {
                Frame::Status(status) if status == b"QUEUED" => queued.push(request),
                reply => self.observe(request, reply),
            }
            match replies {
                [Frame::Array(ours), Frame::Array(theirs)]
                    if !queued.is_empty() && ours.len() == theirs.len() =>
                {
                    for ((request, ours), theirs) in queued.iter().zip(ours).zip(theirs) {
                        self.observe(request, &theirs);
                        self.judge(request, [ours, theirs])?;
                    }
                }
                replies => drop(self.judge(request, replies)?),
            }
        }
        if step.requests.len() > 1 {
            self.watches.forget(self.client);
        }
        self.compare_events(step, has_failed)?;
        Ok(compared)
    }

    /// Ignores repeated `keymiss` events, and those of failed commands and of `SORT`. Redis reports a miss
    /// for each lookup, even in a command that fails, and for the patterns of `SORT`.
    fn compare_events(&mut self, step: &Step, has_failed: bool) -> Outcome {
        let skips_misses =
            has_failed || step.requests.iter().any(|it| it.unwrapped().name().starts_with("sort"));
        let trims_twice = step.requests.iter().any(|request| request.has("~"));
        self.events.extend(self.oracle.receive(LISTENER));
        let [ours, theirs] =
            [self.subject.receive(LISTENER), std::mem::take(&mut self.events)].map(|frames| {
                let mut seen = BTreeSet::new();
                let mut events: Vec<_> = frames.iter().map(|frame| show_all(&items(frame)[2..])).collect();
                events.retain(|it| !it.contains(":keymiss") || !skips_misses && seen.insert(it.clone()));
                events.dedup_by(|a, b| trims_twice && a == b);
                events.join(", ")
            });
        if ours == theirs {
            return Ok(());
        }
        Err(Stop::Differs(format!("  events\n    ours:   {ours:.400}\n    theirs: {theirs:.400}")))
    }

    /// Sends a request to the oracle alone, and drops its events.
    fn call_oracle(&mut self, request: &Request) -> Frame {
        self.events.extend(self.oracle.receive(LISTENER));
        let reply = self.oracle.call(self.client, request);
        self.oracle.receive(LISTENER);
        reply
    }

    fn observe(&mut self, request: &Request, reply: &Frame) {
        self.watches.observe(self.client, request, reply);
        if !matches!(reply, Frame::Error(_) | Frame::Null | Frame::NullArray) {
            self.successes.insert(request.name());
        }
    }

    fn both(&mut self, request: &Request) -> [Frame; 2] {
        [self.subject.call(self.client, request), self.oracle.call(self.client, request)]
    }

    fn ask_oracle(&mut self, line: &str, key: &str) -> Frame {
        self.call_oracle(&Request::on(line, key))
    }

    pub fn judge(&mut self, request: &Request, [mut ours, mut theirs]: [Frame; 2]) -> Outcome<Frame> {
        if ours != theirs {
            self.counts.respelled_scores += respell_scores(request, &mut ours, &mut theirs);
        }
        let skew_ms = now_ms().abs_diff(self.began_ms);
        let Err(times) = agree(request, &mut ours, &mut theirs, skew_ms) else { return Ok(theirs) };
        let is_known = request.name() == "exec" && self.watches.excuse(self.client, &ours, &theirs)
            || is_newer_form(request, &theirs);
        let texts =
            if ours == theirs { times.map(|it| format!("times {it:?}")) } else { [&ours, &theirs].map(show) };
        let common = texts[0].chars().zip(texts[1].chars()).take_while(|(a, b)| a == b).count();
        let near = |before: usize, len: usize| -> [String; 2] {
            texts.each_ref().map(|it| it.chars().skip(common.saturating_sub(before)).take(len).collect())
        };
        let [ours, theirs] = near(20, 100);
        if is_known || self.excuse.is_some_and(|excuse| excuse(request, &ours, &theirs)) {
            return Err(Stop::Excused);
        }
        let [ours, theirs] = near(100, 240);
        Err(Stop::Differs(format!("  reply to{request}\n    ours:   {ours}\n    theirs: {theirs}")))
    }

    fn read(&mut self, line: &str, key: &str) -> Outcome<Frame> {
        let request = Request::on(line, key);
        let replies = self.both(&request);
        self.judge(&request, replies)
    }

    pub fn compare_data(&mut self) -> Outcome {
        // Generated requests use no databases other than these.
        for db in ["0", "1", "15"] {
            self.read("SELECT _", db)?;
            for key in items(&self.read("KEYS _", "*")?).iter().map(text) {
                let line = match text(&self.read("TYPE _", &key)?).as_str() {
                    "list" => "LRANGE _ 0 -1",
                    "hash" => "HGETALL _",
                    "set" => "SMEMBERS _",
                    "zset" => "ZRANGE _ 0 -1 WITHSCORES",
                    "stream" => "XINFO STREAM _ FULL COUNT 0",
                    _ => "GET _",
                };
                let value = self.read(line, &key)?;
                // Only Valkey, which has excuses, has expiring fields.
                if line == "HGETALL _" && self.excuse.is_some() {
                    let fields = items(&value).iter().step_by(2).map(text);
                    let mut request = Request::on(&format!("HPEXPIRETIME _ FIELDS {}", fields.len()), &key);
                    request.0.extend(fields);
                    let replies = self.both(&request);
                    self.judge(&request, replies)?;
                }
                self.read("PEXPIRETIME _", &key)?;
            }
        }
        Ok(())
    }

    /// Returns false if the data leave the order of the reply open, or make it very costly.
    fn is_comparable(&mut self, request: &Request) -> bool {
        let name = request.name();
        let key = request.word(if name.ends_with("store") { 2 } else { 1 });
        if name == "lcs" {
            return ![key, request.word(2)]
                .iter()
                .any(|key| matches!(self.ask_oracle("STRLEN _", key), Frame::Integer(400..)));
        }
        if request.has("BY") {
            return match request.after("BY").all(|pattern| pattern.contains('*')) {
                true => !request.has("ALPHA"),
                false => text(&self.ask_oracle("TYPE _", key)) != "set",
            };
        }
        let members = leaves(&self.ask_oracle("ZRANGE _ 0 -1 WITHSCORES", key));
        let scores: Vec<f64> = members.chunks(2).map(|pair| text(&pair[1]).parse().unwrap()).collect();
        match request.is_lexical() {
            true => scores.first() == scores.last(),
            false => {
                scores.is_sorted_by(|a, b| a < b) && scores.iter().all(|score| (1e9..5e15).contains(score))
            }
        }
    }

    /// Runs a geo search that stores distances, and then rounds the nearly equal ones on both servers,
    /// because the last digits of a sine depend on the C library.
    fn store_distances(&mut self, request: &Request) -> [Frame; 2] {
        let replies = self.both(request);
        let key = match request.name().as_str() {
            _ if !matches!(replies[1], Frame::Integer(1..)) => return replies,
            "geosearchstore" => request.word(1),
            _ => request.after("STOREDIST").last().unwrap_or_default(),
        };
        let [ours, theirs] = self.both(&Request::on("ZRANGE _ 0 -1 WITHSCORES", key)).map(|it| leaves(&it));
        // A polygon's centre is computed, too, and the last bit of a coordinate is up to 3 nanometres.
        let centre_error = if request.has("BYPOLYGON") { 1e-8 } else { 0.0 };
        let mut rounding = Request::on("ZADD _ XX", key);
        for ([member, ours], [_, theirs]) in ours.as_chunks().0.iter().zip(theirs.as_chunks().0) {
            let [a, b] = [ours, theirs].map(|score| text(score).parse::<f64>().unwrap());
            if (a - b).abs() <= a * 1e-14 + centre_error {
                rounding.0.extend([a.round().to_string(), text(member)]);
            }
        }
        self.both(&rounding);
        replies
    }

    /// Runs a command that picks random elements, and checks that the oracle could have picked ours. Returns
    /// both replies, reduced to their shapes.
    fn sample(&mut self, request: &Request) -> Outcome<[Frame; 2]> {
        let name = request.name();
        let key = request.word(1);
        let (line, width) = match (name.as_str(), request.0.len()) {
            ("randomkey", _) => ("KEYS *", 1),
            ("hrandfield", 4) => ("HGETALL _", 2),
            ("hrandfield", _) => ("HKEYS _", 1),
            ("zrandmember", 4) => ("ZRANGE _ 0 -1 WITHSCORES", 2),
            ("zrandmember", _) => ("ZRANGE _ 0 -1", 1),
            _ => ("SMEMBERS _", 1),
        };
        let population = leaves(&self.ask_oracle(line, key));
        let ours = self.subject.call(self.client, request);
        let chosen = leaves(&ours);
        let mut left: BTreeMap<_, _> = population.chunks(width).map(|it| (&it[0], it)).collect();
        let may_repeat = request.word(2).starts_with('-');
        let is_possible = chosen.chunks(width).all(|ours| {
            let theirs = if may_repeat { left.get(&ours[0]).copied() } else { left.remove(&ours[0]) };
            match (ours, theirs) {
                ([_, ours], Some([_, theirs])) if name == "zrandmember" => is_same_score(ours, theirs),
                _ => Some(ours) == theirs,
            }
        });
        if !is_possible {
            return Err(Stop::Differs(format!("  an impossible choice: {:.240}", show(&ours))));
        }
        let mut request = request.clone();
        if name == "spop" && !chosen.is_empty() {
            // Remove the elements that we popped from the oracle's set, and let the oracle pop from a copy.
            self.ask_oracle("COPY _ scratch", key);
            let mut removal = Request::on("SREM _", key);
            removal.0.extend(chosen.iter().map(text));
            self.call_oracle(&removal);
            request.0[1] = "scratch".into();
        }
        let mut replies = [ours, self.oracle.call(self.client, &request)];
        self.ask_oracle("DEL _", "scratch");
        for word in self.events.iter_mut().flat_map(items_mut).filter(|word| text(word) == "scratch") {
            *word = Frame::Bulk(key.into());
        }
        replies.iter_mut().for_each(blank);
        Ok(replies)
    }

    /// Gives the oracle the id that we chose. An approximate trim is completed by an exact one on both sides,
    /// so the data differ only if it has removed too much.
    fn follow_stream(&mut self, request: &Request) -> [Frame; 2] {
        let ours = self.subject.call(self.client, request);
        let mut explicit = request.clone();
        if let (Some(at), Frame::Bulk(_)) = (automatic_id(request), &ours) {
            explicit.0[at] = text(&ours);
        }
        let mut replies = [ours, self.oracle.call(self.client, &explicit)];
        if let Some(at) = request.position("~").filter(|_| !is_error(&replies[1])) {
            let exact = ["XTRIM", request.word(1), request.word(at - 1), request.word(at + 1)];
            self.both(&Request(exact.map(String::from).into()));
            replies.iter_mut().filter(|reply| matches!(reply, Frame::Integer(_))).for_each(blank);
        }
        replies
    }
}

/// Returns the position of the id of an `XADD`, if it is `*`. A field or a value may be `*`, too.
fn automatic_id(request: &Request) -> Option<usize> {
    let mut at = 2;
    loop {
        at += match request.word(at).to_uppercase().as_str() {
            "NOMKSTREAM" => 1,
            "MAXLEN" | "MINID" | "LIMIT" => 2 + usize::from(matches!(request.word(at + 1), "~" | "=")),
            id => return (id == "*").then_some(at),
        };
    }
}

/// Follows a cursor to its end, and returns the distinct elements in order.
fn scan(server: &mut dyn Server, client: usize, request: &Request) -> Frame {
    let (cursor_at, width) = match request.name().as_str() {
        "scan" => (1, 1),
        "sscan" => (2, 1),
        _ if request.has("NOVALUES") || request.has("NOSCORES") => (2, 1),
        _ => (2, 2),
    };
    let mut request = request.clone();
    let mut found = BTreeSet::new();
    for _ in 0..MAX_SCAN_CALLS {
        let reply = server.call(client, &request);
        let [cursor @ Frame::Bulk(_), Frame::Array(page)] = items(&reply) else { return reply };
        found.extend(page.chunks(width).map(<[Frame]>::to_vec));
        request.0[cursor_at] = text(cursor);
        if request.word(cursor_at) == "0" {
            return Frame::Array(found.into_iter().flatten().collect());
        }
    }
    panic!("the scan does not end");
}
