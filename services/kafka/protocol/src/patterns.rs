//! Regular expressions in the syntax of RE2, with the classes of ASCII. They match whole names.
//!
//! An expression becomes a deterministic automaton of bounded size, or is refused. A [`Pattern`] builds all
//! of it at first, so that matching is cheap and cannot fail. [`match_all`] builds only the states that its
//! names reach. Subscriptions need that: franz-go sends `.*(?:a.*|b.*).*`, whose whole automaton doubles
//! with each alternative.

use std::collections::HashMap;
use std::error::Error;
use std::sync::{Arc, Weak};

use quorate_kv::Auth;
use quorate_streams::{Catalog, TopicId};
use regex_automata::dfa::{Automaton, StartKind, dense};
use regex_automata::nfa::thompson;
use regex_automata::util::{start, syntax};
use regex_automata::{Anchored, MatchKind, hybrid};

use crate::rights::Rights;

/// The limit for the automaton, and for each intermediate form of it.
pub(crate) const MAX_AUTOMATON_BYTES: usize = 2 << 20;

/// How often [`match_all`] may discard a full automaton.
const MAX_RESTARTS: usize = 8;

const MAX_CACHE_BYTES: usize = 4 << 20;

pub struct Pattern(dense::DFA<Vec<u32>>);

impl Pattern {
    /// # Errors
    /// Returns why the expression is invalid or too complex.
    pub fn new(expression: &str) -> Result<Self, String> {
        let limit = Some(MAX_AUTOMATON_BYTES);
        let config = dense::Config::new().match_kind(MatchKind::All).start_kind(StartKind::Anchored);
        let built = dense::Builder::new()
            .configure(config.accelerate(false).dfa_size_limit(limit).determinize_size_limit(limit))
            .syntax(ascii())
            .thompson(thompson::Config::new().utf8(false).nfa_size_limit(limit))
            .build(&without_quotations(expression));
        built.map(Pattern).map_err(|error| explain(expression, &error))
    }

    /// Returns true if the expression matches all of `text`.
    pub fn is_match(&self, text: &str) -> bool {
        let Ok(first) = self.0.start_state(&start::Config::new().anchored(Anchored::Yes)) else {
            return false;
        };
        let last = text.bytes().fold(first, |state, byte| self.0.next_state(state, byte));
        self.0.is_match_state(self.0.next_eoi_state(last))
    }
}

/// Returns for each name whether an expression matches it.
///
/// # Errors
/// Returns why the expression is invalid, or too complex for these names.
pub fn match_all<'a>(expression: &str, names: impl Iterator<Item = &'a str>) -> Result<Vec<bool>, String> {
    let config = hybrid::dfa::Config::new().match_kind(MatchKind::All).cache_capacity(MAX_AUTOMATON_BYTES);
    let automaton = hybrid::dfa::Builder::new()
        .configure(config.minimum_cache_clear_count(Some(MAX_RESTARTS)))
        .syntax(ascii())
        .thompson(thompson::Config::new().utf8(false).nfa_size_limit(Some(MAX_AUTOMATON_BYTES / 2)))
        .build(&without_quotations(expression))
        .map_err(|error| explain(expression, &error))?;
    let mut states = automaton.create_cache();
    let is_match = |name: &str| {
        let mut state =
            automaton.start_state(&mut states, &start::Config::new().anchored(Anchored::Yes)).ok()?;
        for byte in name.bytes() {
            state = automaton.next_state(&mut states, state, byte).ok()?;
        }
        Some(automaton.next_eoi_state(&mut states, state).ok()?.is_match())
    };
    names
        .map(is_match)
        .collect::<Option<_>>()
        .ok_or_else(|| quorate_streams::Error::PatternTooComplex.to_string())
}

fn ascii() -> syntax::Config {
    syntax::Config::new().unicode(false).utf8(false).nest_limit(100)
}

fn explain(expression: &str, mut cause: &dyn Error) -> String {
    while let Some(source) = cause.source() {
        cause = source;
    }
    let text = cause.to_string();
    let why = text.lines().next_back().unwrap_or_default().trim_start_matches("error: ");
    format!("the regular expression `{expression:.200}` cannot be used: {why}")
}

/// Replaces each `\Q...\E`, which Java's `Pattern.quote` produces and the library lacks, by escapes.
fn without_quotations(expression: &str) -> String {
    let mut out = String::new();
    let mut rest = expression;
    while let Some((before, after)) = rest.split_once('\\') {
        out.push_str(before);
        let mut escaped = after.chars();
        match escaped.next() {
            Some('Q') => {
                let (quoted, after) = escaped.as_str().split_once("\\E").unwrap_or((escaped.as_str(), ""));
                out.extend(quoted.bytes().map(|byte| format!("\\x{byte:02x}")));
                rest = after;
            }
            other => {
                out.push('\\');
                out.extend(other);
                rest = escaped.as_str();
            }
        }
    }
    out + rest
}

/// The topics that each user's expressions match in one version of the catalog and of the rights, so that a
/// heartbeat compiles nothing.
#[derive(Default)]
pub(crate) struct Matches {
    /// A catalog moves to another allocation when it changes, as long as this reference exists.
    catalog: Weak<Catalog>,
    /// Likewise for the users and their rights.
    auth: Option<Weak<Auth>>,
    /// The key is a user and an expression.
    topics: HashMap<(Option<String>, String), Arc<[TopicId]>>,
    bytes: usize,
}

impl Matches {
    fn is_of(&self, catalog: &Arc<Catalog>, rights: &Rights) -> bool {
        std::ptr::eq(self.catalog.as_ptr(), Arc::as_ptr(catalog))
            && self.auth.as_ref().map(Weak::as_ptr) == rights.auth().map(Arc::as_ptr)
    }

    pub fn get(&self, expression: &str, catalog: &Arc<Catalog>, rights: &Rights) -> Option<Arc<[TopicId]>> {
        let key = (rights.user().map(String::from), expression.to_owned());
        self.topics.get(&key).filter(|_| self.is_of(catalog, rights)).cloned()
    }

    pub fn insert(
        &mut self,
        expression: &str,
        catalog: &Arc<Catalog>,
        rights: &Rights,
        topics: Arc<[TopicId]>,
    ) {
        if !self.is_of(catalog, rights) || self.bytes > MAX_CACHE_BYTES {
            let auth = rights.auth().map(Arc::downgrade);
            *self = Matches { catalog: Arc::downgrade(catalog), auth, ..Matches::default() };
        }
        self.bytes += 128 + rights.user().map_or(0, str::len) + expression.len() + size_of_val(&*topics);
        self.topics.insert((rights.user().map(String::from), expression.into()), topics);
    }
}
